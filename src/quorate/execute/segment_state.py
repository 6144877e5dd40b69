"""Completes the result of a segment, in the same way for every engine (docs/spec/segments.md).

An engine returns the whole state, and names every input that is missing at the end. This module decides which of those
the run has removed, and which files of the state are large.
"""

from __future__ import annotations

import re

from msgspec.structs import replace

from quorate.execute.engine import DividedExecution, Execution
from quorate.execute.named_votes import store_as_large
from quorate.files.job_paths import OUTSIDE, name_of
from quorate.guest.starter import SENT_DOWNLOADS
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.runs.large_files import (
    INLINE_REST_BYTES_MAX,
    INLINE_TOTAL_BYTES_MAX,
    LARGE_RESULTS_FILE,
    LargeFiles,
    read_large_files,
)
from quorate.model.runs.segments import asks_for_next, can_be_state
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.vote_patterns import VotePatterns
from quorate.model.runs.workspace import RunFile, RunInput, Workspace, files_bytes
from quorate.model.serialization.codec import encode
from quorate.model.units import MIB

SPARE_INPUT_BYTES = MIB
"""The room that stays free in the next input, for its headers, its arguments and the lists of chunks."""
_KEPT_BY_STARTER = re.compile(
    rf"{re.escape(SENT_DOWNLOADS)}/|{re.escape(OUTSIDE)}\d+/(usr|bin|lib|lib64|proc|sys|etc)/"
)
"""A script's starter moves these inputs away for good, so their absence does not mean that the script removed them."""


def complete_segment(execution: Execution, given: RunInput, folder: str, *, is_private: bool) -> Execution:
    """Return the result of a segment with the input `given`, after any division by the job's patterns.

    `folder` holds the run's large files, or is "" if it can have none. The function blocks, and raises OSError.
    """
    workspace = given.workspace
    assert workspace.segment is not None
    removed = _select_removed(execution.removed, workspace)
    listed = (*removed, *(link.path + link.target for link in execution.symlinks))
    listed_bytes = sum(len(text.encode()) for text in listed)
    if len(execution.output) + files_bytes(execution.files) + listed_bytes > INLINE_TOTAL_BYTES_MAX:
        emptied = replace(execution, output=b"", files=(), removed=(), symlinks=())
        return replace(emptied, status=RunStatus.OUTPUT_LIMIT, exit_code=0)
    execution = replace(execution, removed=removed)
    if not asks_for_next(workspace.segment, execution.status, execution.exit_code):
        return execution
    if isinstance(execution, DividedExecution) and execution.incomplete_patterns:
        # The next segment would silently lack something that the user has named, such as a link.
        unmatched = tuple(pattern for pattern in workspace.vote_on if pattern in execution.incomplete_patterns)
        return replace(execution, status=RunStatus.ABORTED, unmatched=unmatched)
    if not (folder and is_private):  # a public job cannot read a data set
        return execution
    return replace(execution, files=_move_to_large(execution.files, _measure_room(given), folder))


def _select_removed(missing: tuple[str, ...], workspace: Workspace) -> tuple[str, ...]:
    """Return the missing inputs that the result lists. What no pattern matches must not influence the vote."""
    assert workspace.segment is not None
    paths = set(filter(can_be_state, missing)).difference(workspace.segment.carried)
    paths = {path for path in paths if not _KEPT_BY_STARTER.match(path)}
    if workspace.vote_on:
        patterns = VotePatterns(workspace.vote_on)
        paths = {path for path in paths if patterns.list_matching(name_of(path))}
    return tuple(sorted(paths))


def _measure_room(given: RunInput) -> int:
    """Return how many bytes of state may be sent inside the next input. Members keep a data set, so it is cheaper."""
    assert given.workspace.segment is not None
    carried = set(given.workspace.segment.carried)
    fixed_bytes = files_bytes([file for file in given.workspace.files if file.path not in carried])
    free_bytes = INPUT_BYTES_MAX - SPARE_INPUT_BYTES - fixed_bytes - sum(map(len, given.inputs))
    return min(INLINE_REST_BYTES_MAX, free_bytes)


def _move_to_large(files: tuple[RunFile, ...], room_bytes: int, folder: str) -> tuple[RunFile, ...]:
    """Return the files of a result, with the largest ones made large until the others fit into `room_bytes`."""
    candidates = [file for file in files if file.content and can_be_state(file.path)]
    rest_bytes = sum(len(file.content) for file in candidates)
    moved = {}
    for file in sorted(candidates, key=lambda file: (-len(file.content), file.path)):
        if rest_bytes <= room_bytes:
            break
        moved[file.path] = store_as_large(file.path, file.content, folder)
        rest_bytes -= len(file.content)
    if not moved:
        return files
    large = sorted((*read_large_files(files), *moved.values()), key=lambda file: file.path)
    kept = [file for file in files if file.path not in moved and file.path != LARGE_RESULTS_FILE]
    kept.append(RunFile(LARGE_RESULTS_FILE, encode(LargeFiles(files=tuple(large)))))
    return tuple(sorted(kept, key=lambda file: file.path))
