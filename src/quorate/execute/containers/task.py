"""The task that runs a container, and its entry: a string of flags that selects the run's behaviour.

An entry has a version. Version 1 has no flag, and runs as in release 0.5.0. Version 2 (flag `v2`) gives the run a user
name and a scratch /var/tmp, and allows a large image. Version 3 (flag `v3`) adds a writable root, large inputs, data
sets and large results, and has a newer shim. An entry of version 2 or later is called *revised*. Members of a vote must
behave alike, so a released version never changes, and a job needs providers that offer its entry.
"""

from __future__ import annotations

import msgspec

from quorate.execute.determinism.pinning import pins_digest
from quorate.execute.engine import Task
from quorate.model.job_parts.dataset import DataBytes, DataSet
from quorate.model.program import CONTAINER_V3
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.workspace import PACKAGES
from quorate.model.units import MIB, Hash

IN_WORKDIR = "workdir"  # the flag for a run in the image's WORKDIR
VERSION_FLAGS = {1: "", 2: "v2", 3: CONTAINER_V3}
SHIM_EDITIONS = {1: 1, 2: 1, 3: 5}
"""The shim with which each version was released, and by which stored keys name a job. The first shim misreads the dates
of files on a disk or in an overlay."""
MEASURING_EDITION = 6
"""The shim of a new job, which notices measured durations. Its entry has version 3, and differs only in the digest."""
IMAGE_PATH = PACKAGES + "image"
"""The name of a large image in its data set. The program does not see it."""
START_VARIABLE = "PWD"
"""A revised run starts in the image's WORKDIR if this variable names it. One more flag would not fit in an offer."""
PINNED_PROCESSOR = "amd64"  # the processor on which the determinism shim is offered
INLINE_BYTES_MAX, INLINE_UNPACKED_BYTES_MAX, INLINE_ENTRIES_MAX = 128 * MIB, 1024 * MIB, 200_000
"""An image within these limits (from release 0.5.0) is sent as the job's program, and a larger one as a data set."""
UNPACKED_BYTES_PER_MS = 1_000
"""The slowest unpacking rate that the timeouts allow for."""


class LargeImage(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The program, as JSON, of a job whose image is sent as its last data set. `digest` is the BLAKE3 of the saved
    image, so that the signed job and its receipt still identify the image."""

    digest: Hash
    disk_bytes: DataBytes


class ContainerTask(Task, frozen=True, kw_only=True):
    """A container run. `module` is the saved image or a `LargeImage`. The command is `workspace.name` plus `args`."""

    is_pinned: bool = False  # whether the determinism shim makes the run repeatable

    @property
    def processor(self) -> str:
        return self.entry.partition(" ")[0]

    @property
    def version(self) -> int:
        return entry_version(self.entry)

    @property
    def shim_edition(self) -> int:
        is_newest = self.version >= 3 and self.entry.endswith(pins_digest(MEASURING_EDITION).hex()[:16])
        return MEASURING_EDITION if is_newest else SHIM_EDITIONS[self.version]

    @property
    def is_revised(self) -> bool:
        return self.version >= 2

    @property
    def image_set(self) -> DataSet | None:
        """The data set with a large image, which is the job's last one. Before version 3, a job has no other."""
        if not self.workspace.data:
            return None
        last = self.workspace.data[-1]
        return last if self.version < 3 or [file.path for file in last.files] == [IMAGE_PATH] else None


def entry_version(entry: str) -> int:
    """Return the version of a container's entry: 1, 2 or 3."""
    return max((version for version, flag in VERSION_FLAGS.items() if flag in entry.split()), default=1)


def container_entry(processor: str, *, in_workdir: bool = False, version: int = 1, pins: bytes = b"") -> str:
    """Build an entry string. `pins` is the digest of the determinism shim, if the run uses it. Providers offer each
    entry that they support, so an older provider never gets a job that it would misinterpret."""
    words = (processor, IN_WORKDIR if in_workdir else "", VERSION_FLAGS[version], pins.hex()[:16])
    return " ".join(filter(None, words))


def split_off_image(files: tuple[LocalFile, ...]) -> tuple[tuple[LocalFile, ...], tuple[LocalFile, ...]]:
    """Split a draft's local files into the user's inputs and a container's large image. The image is a data set of its
    own, so that other inputs do not send it again, and it must be the job's last."""
    inputs = tuple(file for file in files if file.path != IMAGE_PATH)
    return inputs, tuple(file for file in files if file.path == IMAGE_PATH)
