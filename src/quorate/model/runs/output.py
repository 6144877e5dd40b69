"""The output and log of a guest. Their bytes are hashed, sealed and voted on, so honest members must produce the same
bytes. The forms for arrays join the inputs, outcomes or logs of all elements in order."""

from typing import Annotated

import msgspec

from quorate.model.job import ELEMENTS_MAX, INPUT_BYTES_MAX
from quorate.model.job_parts.dataset import DATA_FILES_MAX, DataFile
from quorate.model.protocols import Since
from quorate.model.runs.vote_patterns import NAMED_VOTE_PROTOCOL
from quorate.model.runs.workspace import (
    FILES_MAX,
    SEGMENT_PROTOCOL,
    SYMLINK_PROTOCOL,
    FilePath,
    RunFiles,
    Symlinks,
    VoteOn,
)
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import MIB, Word

STRAY_REMARK = b"not returned, because only the working directory is: "
"""Begins the last line of a container's log if the run has written files outside its working directory."""
INCOMPLETE_REMARK = b"named by --vote-on, but left out: "
"""Begins a line of the unchecked log if a pattern names something that a result cannot contain, such as a link."""
LIMIT_REMARK = b"quorate: the program was stopped at the limit of its %s; its files may be half written\n"
"""The last line of a sandbox's log if a segment returns its files at the limit of its time or its processor time."""
ExitCode = Annotated[int, msgspec.Meta(ge=-(1 << 31), lt=1 << 32)]
"""The exit code of a guest: any 32 bits, read as a signed or unsigned number."""
RemovedPaths = Annotated[tuple[FilePath, ...], msgspec.Meta(max_length=FILES_MAX + DATA_FILES_MAX)]


class Output(Value, frozen=True, tag="output"):
    """How the guest ended and what it wrote to standard output (or returned, in the pure profile). `files` are the new
    or changed files in its working directory, sorted by path.

    If the job has patterns, `vote_on` repeats them, `files` has only their matches, and `stdout` is empty. The status
    is `no_match` if the guest has succeeded, but has left no file for the patterns in `unmatched`.

    For a segment of a chain, `files` also has the unchanged files of earlier segments, and `removed` has the sorted
    paths of the other inputs that the run has deleted. `symlinks` are the links that pass to the next segment.
    """

    size_max = 66 * MIB

    status: Word
    exit_code: ExitCode
    stdout: bytes
    files: RunFiles
    vote_on: Annotated[VoteOn, Since(NAMED_VOTE_PROTOCOL)] = ()
    unmatched: Annotated[VoteOn, Since(NAMED_VOTE_PROTOCOL)] = ()
    removed: Annotated[RemovedPaths, Since(SEGMENT_PROTOCOL)] = ()
    symlinks: Annotated[Symlinks, Since(SYMLINK_PROTOCOL)] = ()


class Log(Value, frozen=True, tag="log"):
    """What the guest wrote to standard error, up to the log limit."""

    size_max = 2 * MIB

    stderr: bytes


class UncheckedOutput(Value, frozen=True, tag="unchecked_output"):
    """What a member sends in place of the log if the job votes on named files. No vote covers it. `files` are the other
    new or changed files, sorted by path, and `omitted` names those for which there was no room."""

    first_protocol = NAMED_VOTE_PROTOCOL
    size_max = 88 * MIB  # 64 MiB of content, the log, and the longest paths

    stdout: bytes
    stderr: bytes
    files: RunFiles
    omitted: Annotated[tuple[DataFile, ...], msgspec.Meta(max_length=FILES_MAX)]


Each = msgspec.Meta(max_length=ELEMENTS_MAX)


class ArrayInput(Value, frozen=True, tag="array_input"):
    """The inputs of an array. They are committed to and sealed as a whole."""

    size_max = INPUT_BYTES_MAX

    items: Annotated[tuple[bytes, ...], Each]


class ElementOutcome(Part, frozen=True):
    """How one element ended, what it wrote to standard output (or returned), and its new or changed files."""

    status: Word
    exit_code: ExitCode
    output: bytes
    files: RunFiles


class ArrayOutcome(Value, frozen=True, tag="array_outcome"):
    """The outcomes of all elements. An array that failed as a whole has an `Output` instead."""

    size_max = 65 * MIB

    outcomes: Annotated[tuple[ElementOutcome, ...], Each]


class ArrayLog(Value, frozen=True, tag="array_log"):
    """What each element wrote to standard error, up to its share of the log limit."""

    size_max = 5 * MIB

    logs: Annotated[tuple[bytes, ...], Each]
