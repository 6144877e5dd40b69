"""Divides the outcome of a run into the part that members vote on, and the unchecked rest (docs/spec/named-votes.md).

Nothing in the rest may influence the voted part. The sandbox has chosen the large files by the sizes of all files, so
that choice is made again here, among the voted files alone. Of a run that was stopped at a limit, all is in the rest.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from hashlib import sha256
from pathlib import Path
from typing import Any

import msgspec

from quorate.execute.engine import DividedExecution, Execution
from quorate.execute.kinds import kind_of
from quorate.execute.trees.result_trees import ResultTree, read_result_tree
from quorate.files.job_paths import name_of
from quorate.guest.starter import RECORD
from quorate.model.job import JobCore
from quorate.model.job_parts.dataset import DataFile
from quorate.model.runs.large_files import (
    INLINE_TOTAL_BYTES_MAX,
    LARGE_RESULTS_FILE,
    LargeFile,
    LargeFiles,
    select_large_paths,
)
from quorate.model.runs.output import UncheckedOutput
from quorate.model.runs.trap import LATE, RunStatus
from quorate.model.runs.vote_patterns import VotePatterns
from quorate.model.runs.workspace import RunFile, Workspace, files_bytes
from quorate.model.serialization.codec import decode, encode

_Content = bytes | LargeFile


def is_stopped_sandbox(execution: Execution, core: JobCore, workspace: Workspace) -> bool:
    """Return whether the run has ended at a limit with files that differ between members."""
    is_at_limit = execution.status in (RunStatus.OUT_OF_FUEL, *LATE)
    return is_at_limit and workspace.tree is not None and kind_of(core.program).has_unchecked_ending(core)


def complete_stopped(execution: Execution, vote_on: tuple[str, ...], folder: str, *, is_bought: bool) -> Execution:
    """Return the result of a stopped sandbox. The function blocks, and raises OSError.

    A provider keeps its status, and delivers all that the run has left outside the vote. A run that is not bought has
    no vote, so its files stay in its result, which needs a status that is no failure.
    """
    if not is_bought:
        record = next((file.content for file in execution.files if file.path == RECORD), b"")
        has_files = read_result_tree(record).is_unfinished
        return msgspec.structs.replace(execution, status=RunStatus.OUT_OF_FUEL) if has_files else execution
    contents = _list_contents(execution.files, has_large_files=bool(folder))
    mark = RunFile(RECORD, ResultTree(is_unchecked=True).encode_entry())
    voted = msgspec.structs.replace(execution, output=b"", log=b"", files=(mark,))
    return DividedExecution(
        **msgspec.structs.asdict(voted),
        vote_on=vote_on,
        unmatched=(),
        unchecked=_pack_unchecked(execution, contents, INLINE_TOTAL_BYTES_MAX - len(execution.output), folder),
    )


def divide_execution(execution: Execution, vote_on: tuple[str, ...], folder: str) -> DividedExecution:
    """Divide a run by the job's patterns. `folder` holds the run's large files, and afterwards those of the voted part.
    The function blocks, and raises OSError."""
    contents = _list_contents(execution.files, has_large_files=bool(folder))
    # The client decides from a script's record whether to accept the result, or to send more files. So a single
    # provider must not be able to forge it.
    record = [file for file in execution.files if file.path == RECORD]
    patterns = VotePatterns(vote_on)
    matching = {path: patterns.list_matching(name_of(path)) for path in contents}
    voted = _arrange_voted({path: contents[path] for path in contents if matching[path]}, record, folder)
    others = (*(link.path for link in execution.symlinks), *execution.tree_paths)
    of_others = (patterns.list_matching(name_of(path)) for path in others)
    matched = {pattern for found in (*matching.values(), *of_others) for pattern in found}
    matched -= set(execution.incomplete_patterns)
    has_succeeded = execution.status == RunStatus.SUCCESS
    unmatched = tuple(pattern for pattern in vote_on if has_succeeded and pattern not in matched)
    rest = {path: contents[path] for path in contents if not matching[path]}
    room_bytes = INLINE_TOTAL_BYTES_MAX - files_bytes(voted) - len(execution.output)
    changes: dict[str, Any] = {
        # A new status would change which votes the ledger counts, also in the blocks of earlier protocols.
        "status": RunStatus.ABORTED if unmatched else execution.status,
        "output": b"",
        "log": b"",
        "files": voted,
    }
    return DividedExecution(
        **msgspec.structs.asdict(execution) | changes,
        vote_on=vote_on,
        unmatched=unmatched,
        unchecked=_pack_unchecked(execution, rest, room_bytes, folder),
    )


def _list_contents(files: Sequence[RunFile], *, has_large_files: bool) -> dict[str, _Content]:
    """Return the content of each file by its path. If the run cannot have large files, the guest itself may have
    written their list, to make this process read the provider's own files. That list is ignored."""
    contents: dict[str, _Content] = {}
    for file in files:
        if file.path == LARGE_RESULTS_FILE and has_large_files:
            contents |= {large.path: large for large in decode(file.content, LargeFiles).files}
        elif file.path not in (RECORD, LARGE_RESULTS_FILE):
            contents[file.path] = file.content
    return contents


def _arrange_voted(contents: Mapping[str, _Content], record: Sequence[RunFile], folder: str) -> tuple[RunFile, ...]:
    """Return the files of a result that has only these contents and this record."""
    sizes = {path: _measure(content) for path, content in contents.items()}
    large = select_large_paths(sizes, INLINE_TOTAL_BYTES_MAX - files_bytes(record)) if sizes else []
    files = [RunFile(path, _read(contents[path], folder)) for path in contents.keys() - set(large)]
    if large:
        listed = tuple(store_as_large(path, contents[path], folder) for path in large)
        files.append(RunFile(LARGE_RESULTS_FILE, encode(LargeFiles(files=listed))))
    return _sort((*files, *record))


def _pack_unchecked(
    execution: Execution, contents: Mapping[str, _Content], room_bytes: int, folder: str
) -> UncheckedOutput:
    """Return the output, the log, and the smallest files that fit into `room_bytes`. The others are only named."""
    files = []
    omitted = []
    for path in sorted(contents, key=lambda path: (_measure(contents[path]), path)):
        size_bytes = _measure(contents[path])
        room_bytes -= size_bytes
        if room_bytes >= 0:
            files.append(RunFile(path, _read(contents[path], folder)))
        else:
            omitted.append(DataFile(path, size_bytes))
    return UncheckedOutput(stdout=execution.output, stderr=execution.log, files=_sort(files), omitted=tuple(omitted))


def _sort(files: Iterable[RunFile]) -> tuple[RunFile, ...]:
    return tuple(sorted(files, key=lambda file: file.path))


def _measure(content: _Content) -> int:
    return content.size_bytes if isinstance(content, LargeFile) else len(content)


def _read(content: _Content, folder: str) -> bytes:
    return Path(folder, content.path).read_bytes() if isinstance(content, LargeFile) else content


def store_as_large(path: str, content: _Content, folder: str) -> LargeFile:
    """Write a file into the directory of a run's large files, unless it is large already, and describe it."""
    if isinstance(content, LargeFile):
        return content
    assert folder, "a result that exceeds the inline limit has a directory"
    place = Path(folder, path)
    place.parent.mkdir(parents=True, exist_ok=True)
    place.unlink(missing_ok=True)  # an earlier choice of large files may have included it
    with place.open("xb") as file:
        file.write(content)
    return LargeFile(path, len(content), sha256(content).digest())
