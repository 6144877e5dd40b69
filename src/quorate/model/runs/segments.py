"""How one segment of a chain leads to the next (docs/spec/segments.md).

The members vote on a digest of what `next_input` returns, and the client must build the same bytes. So these rules
never change within a protocol.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from hashlib import sha256

from msgspec.structs import replace

from quorate.errors import InvalidField, MalformedBytes, TooLarge
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.job_parts.dataset import DATA_FILES_MAX, HIDDEN_PATH, JOB_SETS_MAX, DataFile, DataSet
from quorate.model.runs.large_files import read_large_files
from quorate.model.runs.output import Output
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import FILES_MAX, PACKAGES, RunInput, Segment
from quorate.model.serialization.codec import encode
from quorate.model.units import MIB


def asks_for_next(segment: Segment, status: str, exit_code: int) -> bool:
    """Return whether a run that ended with this status and exit code asks for another segment."""
    return status == RunStatus.NONZERO_EXIT and exit_code == segment.exit_code


def can_be_state(path: str) -> bool:
    """Return whether a file can pass to the next segment. Quorate's own files, such as a script's record, cannot."""
    return not f"{path}/".startswith(PACKAGES)


def list_state(output: Output) -> tuple[str, ...]:
    """Return the sorted paths of the small and large files that pass to the next segment. Raises MalformedBytes."""
    paths = [*(file.path for file in output.files), *(file.path for file in read_large_files(output.files))]
    return tuple(sorted(filter(can_be_state, paths)))


def is_state(data: DataSet, segment: Segment | None) -> bool:
    """Return whether a job's data set is the result of the segment before it."""
    return segment is not None and not set(segment.carried).isdisjoint(file.path for file in data.files)


def build_input_filter(segment: Segment, output: Output) -> Callable[[str], bool]:
    """Return a function that tells whether an input of this segment, given by its path, stays as it is in the next."""
    state = {*list_state(output), *(link.path for link in output.symlinks)}
    # An input can be in the way without being listed as removed, if the vote's patterns do not match it.
    folders = {folder for path in state for folder in list_folders_above(path)}
    gone = state.union(folders, segment.carried, filter(can_be_state, output.removed))
    return lambda path: path not in gone and state.isdisjoint(list_folders_above(path))


def next_input(given: RunInput, output: Output, state: DataSet | None) -> RunInput:
    """Return the input of the segment that follows the one with the input `given` and the result `output`.

    `state` is the data set of the result's large files. It is None if there are none, or if a local run supplies them
    as local files. Raises TooLarge if no job can have that input, and MalformedBytes for an invalid result.
    """
    workspace = given.workspace
    segment = workspace.segment
    assert segment is not None, "only a segment has a next input"
    stays = build_input_filter(segment, output)
    files = [file for file in workspace.files if stays(file.path)]
    files += [file for file in output.files if can_be_state(file.path)]
    sets = [_hide_files(data, stays) for data in workspace.data]
    if state is not None:
        _require_listed(state, output)
        sets.insert(0, _hide_files(state, can_be_state))  # first, because a container's image must be the last
    sets = [data for data in sets if data.visible_files]
    carried = _order_state(segment, output)
    data_files = sum(len(data.visible_files) for data in sets)
    if max(len(files), len(carried)) > FILES_MAX or data_files > DATA_FILES_MAX or len(sets) > JOB_SETS_MAX:
        raise TooLarge(
            f"the inputs and the state after segment {segment.number} have too many files or data sets for one job",
            field="files",
            limit=f"{FILES_MAX:,} files and {JOB_SETS_MAX} data sets, one of which is the state",
            fix="have the program remove old checkpoints, or pack its files into an archive",
        )
    try:
        following = replace(segment, number=segment.number + 1, carried=tuple(carried), digests=tuple(carried.values()))
        following = replace(following, symlinks=output.symlinks)
        ordered = tuple(sorted(files, key=lambda file: file.path))
        result = replace(given, workspace=replace(workspace, files=ordered, data=tuple(sets), segment=following))
    except InvalidField as error:
        raise MalformedBytes(error.message, field="result") from None
    _require_room(result, segment.number)
    return result


def list_folders_above(path: str) -> Iterable[str]:
    """Yield the directories above a path."""
    while path := path.rpartition("/")[0]:
        yield path


def _order_state(segment: Segment, output: Output) -> dict[str, bytes]:
    """Return the digest of each file of the state by its path, with the files that this segment has changed last."""
    digests = {file.path: sha256(file.content).digest() for file in output.files}
    digests |= {file.path: file.sha256 for file in read_large_files(output.files)}
    before = zip(segment.carried, segment.digests, strict=True)
    unchanged = {path: digest for path, digest in before if digests.get(path) == digest}
    # The order of writing may differ between members, but checkpoints are usually numbered in that order.
    changed = sorted((path for path in list_state(output) if path not in unchanged), key=_split_numbers)
    return unchanged | {path: digests[path] for path in changed}


def _split_numbers(path: str) -> list[str | int]:
    """Return a key that sorts `step9` before `step10`. Text and numbers alternate in it."""
    return [int(part) if index % 2 else part for index, part in enumerate(re.split("([0-9]+)", path))]


def _hide_files(data: DataSet, stays: Callable[[str], bool]) -> DataSet:
    """Hide the files that do not stay. The sizes are kept, so the set has the same chunks and the same digest."""
    files = (file if stays(file.path) else DataFile(HIDDEN_PATH, file.size_bytes) for file in data.files)
    return replace(data, files=tuple(files))


def _require_listed(state: DataSet, output: Output) -> None:
    if state.files != tuple(DataFile(file.path, file.size_bytes) for file in read_large_files(output.files)):
        raise MalformedBytes("the data set of the state has other files than the segment's result", field="result")


def _require_room(following: RunInput, number: int) -> None:
    try:
        encode(following)
    except MalformedBytes:
        raise TooLarge(
            f"the inputs and the state after segment {number} are too large for the input of one job",
            field="files",
            limit=f"{INPUT_BYTES_MAX // MIB} MiB",
            fix="pass large inputs with --data; a larger state needs a container or a native script, without --public "
            "and --output-kib",
        ) from None
