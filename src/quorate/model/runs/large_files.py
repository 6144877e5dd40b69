"""Files that are too large to be part of a job's input or result, in the second native edition.

A large input is a file of a data set, or a `LocalFile` if the job runs on its owner's machine. A large result is named
by its digest in a `LargeFiles` list. That list is an ordinary file of the result, so the vote, the receipt and a bundle
all cover it (docs/adr/jobs.md). `PACKAGES` is the job's hidden directory `.packages/`.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, NamedTuple

import msgspec

from quorate.model.job_parts.dataset import DataBytes
from quorate.model.runs.workspace import FILES_MAX, PACKAGES, FilePath, RunFile, require_paths
from quorate.model.serialization.codec import Part, Value, decode
from quorate.model.units import MIB, Bytes32

LARGE_RESULTS_FILE = PACKAGES + "large-results"
"""The path of the encoded `LargeFiles` among the files of a result. Only the jail's supervisor can create it."""
INLINE_TOTAL_BYTES_MAX = 64 * MIB
"""If all files together fit into this size, none is large, so such jobs keep the format that all releases read."""
INLINE_REST_BYTES_MAX = 4 * MIB
"""If some files are large, the others take at most this size together, because each party copies them in memory."""


class LocalFile(NamedTuple):
    """A large input on the user's machine. `path` is its path in the job, and `source` is its absolute path. Size and
    modification time are recorded when the job is drafted, so that a later change can be detected."""

    path: str
    source: str
    size_bytes: int
    modified_ns: int


class LargeFile(Part, frozen=True):
    """A file of a result that is stored and transferred separately."""

    path: FilePath
    size_bytes: DataBytes
    sha256: Bytes32


class LargeFiles(Value, frozen=True, tag="large_files"):
    """The large files of one result."""

    size_max = 24 * MIB

    files: Annotated[tuple[LargeFile, ...], msgspec.Meta(min_length=1, max_length=FILES_MAX)]

    def __post_init__(self) -> None:
        """The paths are relative, sorted and different."""
        require_paths([file.path for file in self.files])

    @property
    def size_bytes(self) -> int:
        return sum(file.size_bytes for file in self.files)


def read_large_files(files: Sequence[RunFile]) -> tuple[LargeFile, ...]:
    """Return the large files that are listed among a result's ordinary `files`. Raises MalformedBytes."""
    listing = next((file.content for file in files if file.path == LARGE_RESULTS_FILE), None)
    return () if listing is None else decode(listing, LargeFiles).files


def select_large_paths(sizes: Mapping[str, int], room_bytes: int = INLINE_TOTAL_BYTES_MAX) -> list[str]:
    """Return the sorted paths of the files to treat as large: none if all files and paths fit into `room_bytes`. The
    largest files are taken first. Members vote on the outcome, so this rule must not change within an edition."""
    rest_bytes = sum(sizes.values())
    if rest_bytes + sum(len(path.encode()) for path in sizes) <= room_bytes:
        return []
    large = []
    for path in sorted(sizes, key=lambda path: (-sizes[path], path)):
        large.append(path)
        rest_bytes -= sizes[path]
        if rest_bytes <= INLINE_REST_BYTES_MAX:
            break
    return sorted(large)
