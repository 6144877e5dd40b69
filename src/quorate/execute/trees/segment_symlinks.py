"""Selects the symbolic links that pass to the next segment, in the same way for every engine (docs/spec/segments.md).

The links are judged by their text alone. Nothing is followed on a disk, where a link could lead to a provider's files.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Mapping, Sequence

from quorate.files.job_paths import name_of
from quorate.model.runs.segments import can_be_state, list_folders_above
from quorate.model.runs.vote_patterns import VotePatterns
from quorate.model.runs.workspace import FILES_MAX, Symlink, is_link_target, path_problem

HOPS_MAX = 8
"""The most links that may lie between a link and its file, counting itself."""


def select_symlinks(
    targets: Mapping[str, str],
    written: Iterable[str],
    inputs: Iterable[str],
    vote_on: tuple[str, ...] = (),
    roots: Sequence[str] = (),
) -> tuple[Symlink, ...]:
    """Return those of the links that point to something which the next segment has too, sorted by path.

    `targets` has the target of each link by its path. `written` are the files of the result, and `inputs` those that
    the next segment gets again. `roots` are the absolute paths at which the program has seen its working directory.
    """
    if len(targets) > FILES_MAX:
        return ()
    patterns = VotePatterns(vote_on)

    def passes(path: str) -> bool:
        return (
            can_be_state(path)
            and not path_problem(path)
            and (not vote_on or bool(patterns.list_matching(name_of(path))))
        )

    names = {name_of(path) for path in (*filter(passes, written), *filter(can_be_state, inputs))}
    present = names.union(["."], *map(list_folders_above, names))
    waiting = {
        path: _find_destination(path, target, roots)
        for path, target in targets.items()
        if passes(path) and is_link_target(target)
    }
    selected: list[str] = []
    followed: dict[str, str] = {}
    for _ in range(HOPS_MAX):
        waiting = {path: _follow_directory_link(destination, followed) for path, destination in waiting.items()}
        for path in [path for path, destination in waiting.items() if destination in present]:
            selected.append(path)
            destination = waiting.pop(path)
            followed[name_of(path)] = followed.get(destination, destination)
            present.update((name_of(path), *list_folders_above(name_of(path))))
    return tuple(Symlink(path, targets[path]) for path in sorted(selected))


def _follow_directory_link(destination: str, followed: Mapping[str, str]) -> str:
    """Return the destination without a link among its directories. `followed` has what each selected link leads to."""
    link = next((folder for folder in list_folders_above(destination) if folder in followed), None)
    return destination if link is None else posixpath.normpath(followed[link] + destination[len(link) :])


def _find_destination(path: str, target: str, roots: Sequence[str]) -> str:
    """Return what a link points to, relative to the working directory. It stays absolute if it is below no root."""
    destination = posixpath.normpath(posixpath.join(posixpath.dirname(name_of(path)), target))
    for root in filter(None, roots):
        if f"{destination}/".startswith(f"{root}/"):
            return destination[len(root) + 1 :] or "."
    return destination
