"""A run of a container, and the walls around it."""

from __future__ import annotations

from quorate.execute.engine import Task

LAYERS = ("unprivileged", "no_new_privs", "rlimits", "seccomp", "namespaces", "no_network", "read_only_root")
"""The self-test observes each from inside a container. A machine that lacks one runs no containers."""
PROCESSES_MAX = 128
"""Threads count too."""
OPEN_FILES_MAX = 256
GUEST_ID = 1000
"""The user and the group that a container sees."""


class ContainerTask(Task, frozen=True, kw_only=True):
    """`module` is the saved image. The command is the name of the workspace, followed by `args`."""
