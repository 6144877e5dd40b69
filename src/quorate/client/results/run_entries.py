"""Reads the entries of a tree from the result of a run (docs/spec/trees.md).

Providers wrote the tree, so each path and each link is checked again here.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping, Sequence
from typing import TypeVar

from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import hash_content, list_contents
from quorate.client.results.tree_entries import RUNNING_PROCESS, Deleted, Entry, Folder, Link, WithMode
from quorate.errors import InvalidField, MalformedBytes
from quorate.execute.native.array_elements import move_path
from quorate.execute.trees.input_trees import find_destination, list_with_parents
from quorate.execute.trees.result_trees import read_result_tree
from quorate.files.job_paths import name_of
from quorate.files.recorded_texts import list_recorded_texts
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import require_paths

_Moved = TypeVar("_Moved", bound=Entry)


def list_entries(element: Element, *, with_deleted: bool = False) -> dict[str, Entry]:
    """Return what a run has left, by path. Raises MalformedBytes for a tree that no honest provider returns.

    The files of a run that was stopped may be half written, so they get a directory of their own.
    """
    contents = list_contents(element.files)
    tree = read_result_tree(element.record)
    if tree.is_unfinished:
        parts = (path.encode() + b"\0" + hash_content(content) for path, content in contents.items())
        folder = f"unfinished-{hashlib.sha256(b''.join(parts)).hexdigest()[:8]}"
        return {**move_entries(contents, folder)}
    _require_valid([*contents, *tree.folders, *tree.links])
    if not all(find_destination(name_of(path), target) for path, target in tree.links.items()):
        raise MalformedBytes("a link of the result leads out of its directory", field="result")
    modes = dict.fromkeys(tree.plain, False) | dict.fromkeys(tree.executables, True)
    entries: dict[str, Entry] = {
        path: WithMode(one, modes[path]) if path in modes else one for path, one in contents.items()
    }
    entries |= dict.fromkeys(tree.folders, Folder()) | {path: Link(target) for path, target in tree.links.items()}
    written = {one for path in entries for one in list_with_parents(name_of(path))} if tree.links_to_inputs else set()
    for path in tree.links.keys() & tree.links_to_inputs:
        if (name := find_destination(name_of(path), tree.links[path])) and name not in written:
            entries[path] = Link(tree.links[path], name)
    if with_deleted and element.ok:  # all inputs seem to be gone if a script has killed its starter
        _require_valid(tree.deleted)
        entries |= dict.fromkeys(_drop_colliding(tree.deleted, entries), Deleted())
    return entries


def move_entries(entries: Mapping[str, _Moved], folder: str) -> dict[str, _Moved]:
    """Return a run's entries as paths in `folder`, which stands for its working directory."""
    moved = {move_path(path, folder): entry for path, entry in entries.items()}
    if len(moved) < len(entries):
        raise InvalidField(
            "two files of the result have the same name", field="result", fix="let the program rename one"
        )
    return moved


def is_stopped(element: Element) -> bool:
    """Return whether members have agreed that the run used up its processor time, and sent its files unchecked."""
    return element.status == RunStatus.OUT_OF_FUEL and read_result_tree(element.record).is_unchecked


def list_lost(element: Element) -> list[str]:
    """Return some of what the run has left and its result cannot contain."""
    is_cut_off = any(list_recorded_texts(element.record, "orphans"))  # without a text, it may be an idle helper
    return [*map(name_of, read_result_tree(element.record).lost), *([RUNNING_PROCESS] if is_cut_off else [])]


def _require_valid(paths: Collection[str]) -> None:
    try:
        require_paths(sorted(paths))
    except InvalidField as error:
        raise MalformedBytes(error.message, field="result") from None


def _drop_colliding(deleted: Sequence[str], entries: Mapping[str, Entry]) -> list[str]:
    """Omit a file that has become a directory, and the reverse. Saving the new entry reports that it is in the way."""
    taken = {parent for path in entries for parent in list_with_parents(path)}
    leaves = {path for path, entry in entries.items() if not isinstance(entry, Folder)}
    return [path for path in deleted if path not in taken and leaves.isdisjoint(list_with_parents(path))]
