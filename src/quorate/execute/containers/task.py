"""The task that runs a container, and its entry: a string of flags that selects the run's behaviour.

A *revised* entry (flag `v2`) gives the run a user name and a scratch /var/tmp, and allows a large image. Members of a
vote must behave alike, so other entries run as in release 0.5.0, and revised jobs need providers that offer them.
"""

from __future__ import annotations

import msgspec

from quorate.execute.engine import Task
from quorate.model.job_parts.dataset import DataBytes
from quorate.model.units import MIB, Hash

IN_WORKDIR = "workdir"  # the flag for a run in the image's WORKDIR
REVISED = "v2"
START_VARIABLE = "PWD"
"""A revised run starts in the image's WORKDIR if this variable names it. One more flag would not fit in an offer."""
PINNED_PROCESSOR = "amd64"  # the processor on which the determinism shim is offered
INLINE_BYTES_MAX, INLINE_UNPACKED_BYTES_MAX, INLINE_ENTRIES_MAX = 128 * MIB, 1024 * MIB, 200_000
"""An image within these limits (from release 0.5.0) is sent as the job's program, and a larger one as a data set."""
NEEDS_NEWER_PROVIDERS = (
    "an image above 128 MiB, or above 1 GiB unpacked, needs providers of release 0.6.0 that run containers for its "
    "processor; have such providers start with --containers, pass --here, or use a smaller image"
)
UNPACKED_BYTES_PER_MS = 1_000
"""The slowest unpacking rate that the timeouts allow for."""


class LargeImage(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The program, as JSON, of a job whose image is sent as its only data set. `digest` is the BLAKE3 of the saved
    image, so that the signed job and its receipt still identify the image."""

    digest: Hash
    disk_bytes: DataBytes


class ContainerTask(Task, frozen=True, kw_only=True):
    """A container run. `module` is the saved image or a `LargeImage`. The command is `workspace.name` plus `args`."""

    is_pinned: bool = False  # whether the determinism shim makes the run repeatable

    @property
    def is_revised(self) -> bool:
        return REVISED in self.entry.split()


def container_entry(processor: str, *, in_workdir: bool = False, is_revised: bool = False, pins: bytes = b"") -> str:
    """Build an entry string. `pins` is the digest of the determinism shim, if the run uses it. Providers offer each
    entry that they support, so an older provider never gets a job that it would misinterpret."""
    words = (processor, IN_WORKDIR if in_workdir else "", REVISED if is_revised else "", pins.hex()[:16])
    return " ".join(filter(None, words))
