"""A run of a container.

A *revised* entry gives the run a user name and a scratch /var/tmp, and allows a large image. Members of one vote must
behave alike, so the other entries run as in release 0.5.0, and only providers that offer the revised one get its jobs.
"""

from __future__ import annotations

import msgspec

from quorate.execute.engine import Task
from quorate.model.job_parts.dataset import DataBytes
from quorate.model.units import MIB, Hash

IN_WORKDIR = "workdir"
REVISED = "v2"
START_VARIABLE = "PWD"
"""Offers have no room for more entries. So a revised run starts in the image's WORKDIR if this variable names it."""
PINNED_PROCESSOR = "amd64"
INLINE_BYTES_MAX, INLINE_UNPACKED_BYTES_MAX, INLINE_ENTRIES_MAX = 128 * MIB, 1024 * MIB, 200_000
"""An image within these limits of release 0.5.0 is the job's program. Any other is large, and travels as a data set."""
NEEDS_NEWER_PROVIDERS = (
    "an image above 128 MiB, or above 1 GiB unpacked, needs providers of release 0.6.0 that run containers for its "
    "processor; have such providers start with --containers, pass --here, or use a smaller image"
)
UNPACKED_BYTES_PER_MS = 1_000
"""The slowest unpacking that the timeouts allow for."""


class LargeImage(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """In JSON, the program of a job whose image is its only data set. `digest` is the BLAKE3 of the saved image, so
    the signed job and its receipt still say which image ran."""

    digest: Hash
    disk_bytes: DataBytes


class ContainerTask(Task, frozen=True, kw_only=True):
    """`module` is the saved image, or a `LargeImage`. The command is the name of the workspace, followed by `args`."""

    is_pinned: bool = False

    @property
    def is_revised(self) -> bool:
        return REVISED in self.entry.split()


def container_entry(processor: str, *, in_workdir: bool = False, is_revised: bool = False, pins: bytes = b"") -> str:
    """A provider offers each entry that it can run, so an older one gets no job that it would misunderstand. `pins` is
    their digest."""
    words = (processor, IN_WORKDIR if in_workdir else "", REVISED if is_revised else "", pins.hex()[:16])
    return " ".join(filter(None, words))
