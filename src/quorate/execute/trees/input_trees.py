"""Decides which links and empty directories a run gets, in the same way for every engine (docs/spec/trees.md).

A job has a copy for each link, so whatever reads a job's files, such as the reader of a bundle, sees what the program
reads. Links are judged by their text alone, because on a disk they could lead to a provider's own files.
"""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import dropwhile
from typing import NamedTuple

from quorate.files.job_paths import OUTSIDE
from quorate.model.runs.segments import list_folders_above
from quorate.model.runs.workspace import (
    PACKAGES,
    InputTree,
    RunFile,
    RunFiles,
    Symlinks,
    Workspace,
    is_link_target,
    path_problem,
)


class ArrangedInputs(NamedTuple):
    """The `files` to write, without the copies for links, and the entries of the `tree` that take effect."""

    files: RunFiles
    tree: InputTree


def find_tree(workspace: Workspace) -> InputTree | None:
    """Return the tree of a job whose inputs and result are trees. A chain has rules of its own for its state."""
    return None if workspace.segment else workspace.tree


def find_destination(path: str, target: str) -> str | None:
    """Return the path to which a link leads, or None if it is not relative or may leave the working directory.

    A `..` after a name is refused, because it leads elsewhere if that name is a link.
    """
    names = [name for name in target.split("/") if name not in ("", ".")]
    if not is_link_target(target) or target.startswith("/") or ".." in dropwhile("..".__eq__, names):
        return None
    destination = posixpath.normpath(posixpath.join(posixpath.dirname(path), *names))
    return None if destination.partition("/")[0] == ".." else destination


def list_with_parents(path: str) -> tuple[str, ...]:
    return (path, *list_folders_above(path))


def list_link_copies(links: Mapping[str, str], paths: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield the path of each copy that the links need among these files, and that of its original."""
    sources: dict[str | None, list[str]] = {}
    for link, target in sorted(links.items()):
        sources.setdefault(find_destination(link, target), []).append(link)
    for path in paths if links else ():
        for destination in list_with_parents(path):
            for link in sources.get(destination, ()):
                yield link + path[len(destination) :], path


def list_empty_folders(folders: Collection[str], paths: Iterable[str]) -> list[str]:
    filled = {parent for path in paths for parent in list_with_parents(path)}
    filled.update(parent for path in folders for parent in list_folders_above(path))
    return sorted(set(folders) - filled - {""})


def arrange_inputs(tree: InputTree, files: Collection[RunFile], large_paths: Iterable[str]) -> ArrangedInputs:
    """Return what a run gets. No file or directory lies at or below a link, so none is written through one."""
    contents: dict[str, bytes | None] = {file.path: file.content for file in files} | dict.fromkeys(large_paths)
    symlinks = _select_links(tree.symlinks, contents) if tree.symlinks else ()
    linked = {link.path for link in symlinks}
    kept = tuple(file for file in files if not linked or linked.isdisjoint(list_with_parents(file.path)))
    taken = contents.keys() | linked
    folders = (path for path in tree.folders if _is_ordinary(path) and taken.isdisjoint(list_with_parents(path)))
    return ArrangedInputs(kept, InputTree(tree.executables, tuple(folders), symlinks))


def _is_ordinary(path: str) -> bool:
    """Return whether the path is valid, and is none that a script's starter moves elsewhere."""
    return not path_problem(path) and not f"{path}/".startswith((PACKAGES, OUTSIDE))


def _select_links(symlinks: Symlinks, contents: dict[str, bytes | None]) -> Symlinks:
    """Return the links whose copies are small files, and are exactly what is at their destinations."""
    links = {link.path: link for link in symlinks if _is_ordinary(link.path)}
    destinations = {
        path: destination
        for path, link in links.items()
        if (destination := find_destination(path, link.target))
        and _is_ordinary(destination)
        and links.keys().isdisjoint((*list_folders_above(path), *list_with_parents(destination)))
    }
    counts = Counter(parent for path in contents for parent in list_with_parents(path))
    unequal = {
        link
        for path, content in contents.items()
        for link in destinations.keys() & list_with_parents(path)
        if content is None or content != contents.get(destinations[link] + path[len(link) :])
    }
    selected = (path for path in destinations.keys() - unequal if 0 < counts[path] == counts[destinations[path]])
    return tuple(links[path] for path in sorted(selected))
