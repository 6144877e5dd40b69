"""Packs the inputs and unpacks the results of an array job, which runs a program once for each input ("element"). An
array of one input is an ordinary job, whose input is not packed."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple

from msgspec.structs import replace

from quorate.client.results.large_files import NO_SOURCE, LargeContent, LargeSource, ResultFiles, list_large_files
from quorate.client.results.leg_trees import join_trees
from quorate.client.results.unchecked import Unchecked
from quorate.errors import InvalidField, JobFailed, MalformedBytes, TooLarge
from quorate.execute.trees.result_trees import EMPTY_ENTRY, read_result_tree
from quorate.guest.starter import RECORD
from quorate.model.job import ELEMENTS_MAX, INPUT_BYTES_MAX
from quorate.model.runs.large_files import LARGE_RESULTS_FILE
from quorate.model.runs.output import ArrayInput, ArrayOutcome, ElementOutcome, Output
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import (
    FILES_MAX,
    RESUME_FILE,
    TEXT_MAX,
    TEXTS_MAX,
    RunFile,
    RunInput,
    Workspace,
    files_bytes,
    require_paths,
)
from quorate.model.serialization.codec import decode, encode
from quorate.model.text_encodings import plain_bytes


class Given(NamedTuple):
    """A job's input: the bytes to send, the number of elements, and whether any element is non-empty."""

    private: bool
    content: bytes
    elements: int
    has_bytes: bool

    @property
    def items(self) -> tuple[bytes, ...]:
        """The input of each element."""
        return decode(self.content, ArrayInput).items if self.elements > 1 else (self.content,)


@dataclass(frozen=True)
class Element:
    """How the run of one element ended. `place` is its index, and `status` a name from `quorate.model.runs.trap`.
    `exit_code` is 0 if the program set none. `files` has the files that it created or changed, by path; a large file is
    read when it is looked up. `record` logs what a script did, such as the files that it did not find.

    If the job has `vote_on`, `files` has only the voted files, `written` is empty, and `unchecked` has everything else.
    `unmatched` then lists the patterns for which the run has left no file, or one that cannot be returned.

    For a segment of a chain, `files` has the whole state, and `removed` names the user's inputs that the run deleted.
    """

    place: int
    status: str
    exit_code: int
    written: bytes = field(repr=False)
    files: Mapping[str, bytes] = field(repr=False, default_factory=dict)
    record: bytes = field(repr=False, default=b"")
    unchecked: Unchecked | None = field(repr=False, default=None)
    unmatched: tuple[str, ...] = field(repr=False, default=())
    removed: tuple[str, ...] = field(repr=False, default=())
    cpu_ms: int = field(repr=False, compare=False, default=0)
    """The processor time of the whole job that this run is a part of, or 0 if that is not known."""

    @property
    def ok(self) -> bool:
        return self.status == "success"

    @property
    def error(self) -> JobFailed | None:
        """The error of a failed run; None if it succeeded."""
        if self.ok:
            return None
        ended = self.status.replace("_", " ") + (f" (exit code {self.exit_code})" if self.exit_code else "")
        return JobFailed(f"element {self.place} ended with {ended}", field="elements")

    @property
    def output(self) -> bytes:
        """The run's standard output or return value. Raises JobFailed if it failed; `written` is readable even then."""
        if self.error is not None:
            raise self.error
        if self.unchecked is not None:
            raise unchecked_output_error()
        return self.written


def unchecked_output_error() -> InvalidField:
    return InvalidField(
        "the providers have voted only on named files, and not on what the program printed",
        field="result",
        fix="use files(), or read one provider's report in unchecked.output",
    )


def elements_of(
    opened: Output | ArrayOutcome, source: LargeSource = NO_SOURCE, unchecked: Unchecked | None = None
) -> tuple[Element, ...]:
    """Return the elements in the order of their inputs. An ordinary job has one, whose large files are at `source`."""
    if isinstance(opened, Output):
        element = element_of(0, opened.status, opened.exit_code, opened.stdout, opened.files, source)
        return (dataclasses.replace(element, unchecked=unchecked, unmatched=opened.unmatched, removed=opened.removed),)
    outcomes = enumerate(opened.outcomes)
    return tuple(element_of(place, end.status, end.exit_code, end.output, end.files) for place, end in outcomes)


def element_of(
    place: int, status: str, exit_code: int, written: bytes, files: Sequence[RunFile], source: LargeSource = NO_SOURCE
) -> Element:
    record = next((file.content for file in files if file.path == RECORD), b"")
    return Element(place, status, exit_code, written, by_path(files, source), record)


def joined_legs(stopped: Output | ArrayOutcome, later: Output | ArrayOutcome) -> Output | ArrayOutcome:
    """Join the outcomes of a stopped job and of its continuation. Raises MalformedBytes if they do not match."""
    if isinstance(stopped, Output) and isinstance(later, Output):
        records = [b"".join(file.content for file in leg.files if file.path == RECORD) for leg in (stopped, later)]
        first, last = map(read_result_tree, records)
        gone = {RESUME_FILE, *last.deleted, *last.links, *last.folders}
        files = {file.path: file for file in stopped.files if file.path not in gone}
        # Only the first tree of a record counts, so an empty one must be there too.
        joined = join_trees(first, last, [file.path for file in later.files]).encode_entry()
        record = (joined or (EMPTY_ENTRY if first != last else b"")) + b"".join(records)
        files |= {file.path: file for file in later.files} | ({RECORD: RunFile(RECORD, record)} if record else {})
        return replace(later, stdout=stopped.stdout + later.stdout, files=tuple(files[path] for path in sorted(files)))
    if isinstance(later, Output):
        later = ArrayOutcome(outcomes=(ElementOutcome(later.status, later.exit_code, later.stdout, later.files),))
    ends = stopped.outcomes if isinstance(stopped, ArrayOutcome) else ()
    rest = iter(later.outcomes)
    if sum(end.status == RunStatus.STOPPED for end in ends) != len(later.outcomes):
        raise MalformedBytes(
            "the result of the resumed job does not match the elements that the stopped job left unfinished",
            field="result",
        )
    return ArrayOutcome(outcomes=tuple(next(rest) if end.status == RunStatus.STOPPED else end for end in ends))


def by_path(files: Sequence[RunFile], source: LargeSource = NO_SOURCE) -> Mapping[str, bytes]:
    """Return the contents of result files: a dict, or `ResultFiles` if `source` has large ones. Raises MalformedBytes
    for paths that no honest provider returns."""
    try:
        require_paths([file.path for file in files])
    except InvalidField as error:
        raise MalformedBytes(error.message, field="result") from None
    inline = {file.path: file.content for file in files if file.path not in (RECORD, LARGE_RESULTS_FILE)}
    large = {file.path: LargeContent(file, source) for file in list_large_files(files)}
    return ResultFiles(dict(sorted((inline | large).items()))) if large else inline


def with_workspace(given: Given, workspace: Workspace, arguments: tuple[str, ...]) -> bytes:
    """Encode the input of a job with its workspace and arguments. Raises TooLarge."""
    for name, texts in (("arguments", arguments), ("environment", workspace.environment)):
        if len(texts) > TEXTS_MAX or sum(len(text.encode(errors="replace")) for text in texts) > TEXT_MAX:
            limit = f"{TEXTS_MAX:,} entries, {TEXT_MAX:,} bytes"
            raise TooLarge(
                f"the job's {name} are too many or too long", field=name, limit=limit, fix="put them into a file"
            )
    if any("\0" in text for text in arguments):
        raise InvalidField(
            "an argument contains a NUL byte", field="arguments", fix="pass binary data as the job's input"
        )
    if len(workspace.files) > FILES_MAX:
        raise TooLarge(
            f"the job has {len(workspace.files):,} files, which is too many",
            field="files",
            limit=f"{FILES_MAX:,}",
            fix="pack the files into one archive, and send that",
        )
    try:
        return encode(RunInput(workspace=workspace, arguments=arguments, inputs=given.items))
    except MalformedBytes:
        size = files_bytes(workspace.files) + len(given.content)
        raise TooLarge(
            f"the job's files and input have {size:,} bytes, which is too large",
            field="files",
            limit=f"{INPUT_BYTES_MAX:,} bytes with headers",
            fix="pass large files with --data PATH",
        ) from None


def packed(private: bool, inputs: Iterable[bytes | bytearray]) -> Given:
    """Pack several inputs into one. Raises InvalidField for none or too many, and TooLarge for too many bytes."""
    items: list[bytes] = []
    if isinstance(inputs, (bytes, bytearray, str)):
        raise _no_array(f"the array must be a list, not a single {type(inputs).__name__}")
    for item in islice(inputs, ELEMENTS_MAX + 1):
        if not isinstance(item, (bytes, bytearray)):
            raise _no_array(f"the array contains an item of type {type(item).__name__}")
        items.append(bytes(item))
    if not 1 <= len(items) <= ELEMENTS_MAX:
        many = f"more than {ELEMENTS_MAX}" if items else "no"
        raise InvalidField(
            f"an array job, which runs the program once for each input, cannot have {many} elements",
            field="array",
            limit=f"1 to {ELEMENTS_MAX} elements",
            fix="split the inputs over several jobs",
        )
    try:
        content = items[0] if len(items) == 1 else encode(ArrayInput(items=tuple(items)))
    except MalformedBytes:
        content = b""
    size = sum(map(len, items))
    if size > INPUT_BYTES_MAX or (not content and size):
        raise TooLarge(
            f"the array's inputs have {size} bytes, which is too large for one job once headers are added",
            field="array",
            limit=f"{INPUT_BYTES_MAX} bytes",
            fix="split the inputs over several jobs",
        )
    return Given(private, content, len(items), bool(size))


def _no_array(what: str) -> InvalidField:
    return InvalidField(
        what, field="array", limit="a list of bytes", fix="pass a list with one bytes value for each element"
    )


def lines_of(data: bytes) -> list[bytes]:
    """Split a file into inputs, one for each line, without line endings. Only trailing blank lines are dropped. Raises
    InvalidField for too many inputs and TooLarge for too many bytes, before the list fills the memory."""
    text = plain_bytes(data)
    count = _count_lines(text)
    size = len(text) - text.count(b"\n") - text.count(b"\r")
    if count > ELEMENTS_MAX:
        fix = "split the file over several jobs, or let each run work on several lines"
        raise InvalidField(
            f"the array's input has {count:,} lines, which is too many for one job",
            field="array",
            limit=f"1 to {ELEMENTS_MAX} elements",
            fix=fix,
        )
    if size > INPUT_BYTES_MAX:
        raise TooLarge(
            f"the array's input has {size:,} bytes as UTF-8, which is too large for one job",
            field="array",
            limit=f"{INPUT_BYTES_MAX:,} bytes",
            fix="split the file over several jobs",
        )
    return text.split(b"\n", count)[:count]


def _count_lines(text: bytes) -> int:
    """Count the lines. Trailing blank lines count only if all lines are blank."""
    end = len(text.rstrip()) or len(text) - 1
    return text.count(b"\n", 0, end) + 1 if text else 0
