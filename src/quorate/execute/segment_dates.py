"""Chooses the modification times of a segment's inputs, in the same way for every engine (docs/spec/segments.md).

Many programs continue from their newest checkpoint. So the carried files are dated in their order, after the user's
inputs and before anything that the segment writes. No real time is involved, because the members would not agree on it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from quorate.files.job_paths import OUTSIDE
from quorate.model.runs.segments import can_be_state, list_folders_above
from quorate.model.runs.workspace import Workspace

SECOND_NS = 10**9
"""The distance between two dates. Many programs compare whole seconds."""


def list_carried(workspace: Workspace) -> tuple[str, ...]:
    """Return the paths that earlier segments have written, the oldest first. An ordinary job has none."""
    return workspace.segment.carried if workspace.segment else ()


def list_with_folders(paths: Iterable[str]) -> set[str]:
    """Return the user's files among `paths`, and the directories that contain them."""
    found = {one for path in paths if can_be_state(path) for one in (path, *list_folders_above(path))}
    # `.outside/N` stands for a directory above the working directory, which may be the root.
    return {path for path in found if not (f"{path}/".startswith(OUTSIDE) and path.count("/") < 2)}


def choose_dates(carried: Sequence[str], usual_ns: Mapping[str, int], started_ns: int) -> dict[str, int]:
    """Return the date in nanoseconds of each carried file, each directory above one, and each path of `usual_ns`.

    `usual_ns` has the dates that an ordinary job would see. One is changed only if it would not be older than all
    carried files, and their order stays.
    """
    first_ns = (started_ns // SECOND_NS - len(carried)) * SECOND_NS
    chosen: dict[str, int] = {}
    for index, path in enumerate(carried):
        chosen |= dict.fromkeys(list_with_folders([path]), max(0, first_ns + index * SECOND_NS))
    others = {path: date_ns for path, date_ns in usual_ns.items() if path not in chosen}
    moved = {}
    limit_ns = first_ns
    for date_ns in sorted(set(others.values()), reverse=True):
        limit_ns = date_ns if date_ns < limit_ns else limit_ns - SECOND_NS
        moved[date_ns] = max(0, limit_ns)
    return dict(sorted((chosen | {path: moved[date_ns] for path, date_ns in others.items()}).items()))
