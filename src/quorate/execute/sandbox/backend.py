"""Chooses the back end, which is the mechanism with which this machine builds a jail.

`store` is always the native runtime's directory, where `install.py` puts a back end if the system has none.
"""

from __future__ import annotations

import os
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.errors import InvalidField
from quorate.execute import landlock
from quorate.execute.runtimes.folder import find_runtimes_folder
from quorate.execute.sandbox.bubblewrap_program import PINNED_PROGRAM, diagnose_system_bubblewrap, find_bubblewrap
from quorate.execute.sandbox.host_requirements import (
    can_trace,
    diagnose_overlay,
    diagnose_platform,
    diagnose_user_namespaces,
)
from quorate.execute.worker_jail import NOBODY

VARIABLE = "QUORATE_SANDBOX"
NAMES = NAMESPACES, TRACER, MACHINE = "namespaces", "tracer", "virtual-machine"  # bubblewrap, ptrace and qemu
LANDLOCK_MIN = 2
"""The minimum Landlock ABI version. Version 1 forbids moving a file to another directory."""


class OwnBackend(NamedTuple):
    """The back end for the local user's own runs, and the reason if it is not the default one."""

    name: str
    reason: str = ""

    @property
    def is_unconfined(self) -> bool:
        """Whether malicious code could reach the user's files."""
        return self.name == TRACER and landlock.abi() < LANDLOCK_MIN

    def describe(self) -> str:
        return (
            self.name
            + (" without Landlock" if self.is_unconfined else "")
            + (self.reason and f", because {self.reason}")
        )


def choose_own_backend() -> OwnBackend:
    """Return the best back end that this machine allows, or the one that the user has set. Raises InvalidField."""
    if chosen := os.environ.get(VARIABLE):
        if chosen not in NAMES:
            raise InvalidField(
                f"{chosen[:40]!r} is not a sandbox", field=VARIABLE, limit=", ".join(NAMES), fix="unset it"
            )
        return OwnBackend(chosen, f"{VARIABLE} says so")
    return _choose_by_machine(os.environ.get("QUORATE_RUNTIMES"))


@cache
def _choose_by_machine(runtimes: str | None) -> OwnBackend:
    """Choose the back end from what the machine supports. `runtimes` is only the cache key."""
    if problem := diagnose_platform():
        return OwnBackend(MACHINE, problem)
    refusal = diagnose_user_namespaces()
    if not (reason := refusal.message if refusal else diagnose_overlay(find_runtimes_folder())):
        return OwnBackend(NAMESPACES)
    return OwnBackend(TRACER, reason) if can_trace() else OwnBackend(MACHINE, f"{reason}, and so is ptrace")


def find_jail_user() -> int:
    """Return the uid that must own the files of the user's jails. Root uses NOBODY, except with the tracer."""
    return os.geteuid() or (0 if choose_own_backend().name == TRACER else NOBODY)


class JailBackend(msgspec.Struct, frozen=True):
    """The chosen back end. Code outside this package only passes it on, to the process that starts the jail."""

    program: str
    """The path of bubblewrap: absolute, or relative to the base directory, which holds what the run may mount. The
    tracer needs none."""


def find_backend(store: Path | None) -> JailBackend:
    """Return the back end for jails whose base directory is `store`. Raises UnsupportedMachine if there is none. For
    any other base directory, pass None; only the system's programs are considered then."""
    return JailBackend(find_bubblewrap(store))


def diagnose_backend(store: Path) -> str:
    """Return why neither the system nor the store has a usable back end, or an empty string if one has."""
    problem = "" if os.path.exists(store / PINNED_PROGRAM) else diagnose_system_bubblewrap()
    return problem if problem and choose_own_backend().name == NAMESPACES else ""


def list_backend_files(store: Path) -> list[Path]:
    """Return the files whose change invalidates an earlier self-test. Raises UnsupportedMachine."""
    if choose_own_backend().name == TRACER:
        return [Path(__file__).with_name("tracer.bin")]
    return [store / find_bubblewrap(store)]  # the system's path is absolute, and stays as it is
