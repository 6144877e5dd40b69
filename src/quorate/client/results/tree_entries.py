"""Presents a result as the entries of a tree: files, empty directories, links and deletions (docs/spec/trees.md).

Providers wrote the tree, so each path and each link is checked again here.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import FileContent, hash_content, list_contents
from quorate.errors import Fix, InvalidField, MalformedBytes, Options
from quorate.execute.native.array_elements import move_path
from quorate.files.file_formatting import printable, some
from quorate.files.input_trees import find_destination, list_with_parents
from quorate.files.job_paths import name_of
from quorate.files.result_trees import read_result_tree
from quorate.files.undo import hash_link
from quorate.model.demands import LOST_FILES
from quorate.model.runs.workspace import require_paths


@dataclass(frozen=True)
class WithMode:
    """A file that has the executable bit, or has lost it."""

    content: FileContent
    is_executable: bool


@dataclass(frozen=True)
class Link:
    target: str


@dataclass(frozen=True)
class Folder:
    """An empty directory."""


@dataclass(frozen=True)
class Deleted:
    """An input that the program has deleted."""


Entry: TypeAlias = FileContent | WithMode | Link | Folder | Deleted


def list_entries(element: Element, *, with_deleted: bool = False) -> dict[str, Entry]:
    """Return what a run has left, by path. Raises MalformedBytes for a tree that no honest provider returns.

    The files of a run that was stopped may be half written, so they get a directory of their own.
    """
    contents = list_contents(element.files)
    tree = read_result_tree(element.record)
    if tree.is_unfinished:
        parts = (path.encode() + b"\0" + hash_content(content) for path, content in contents.items())
        folder = f"unfinished-{hashlib.sha256(b''.join(parts)).hexdigest()[:8]}"
        return {move_path(path, folder): content for path, content in contents.items()}
    _require_valid([*contents, *tree.folders, *tree.links])
    if not all(find_destination(name_of(path), target) for path, target in tree.links.items()):
        raise MalformedBytes("a link of the result leads out of its directory", field="result")
    modes = dict.fromkeys(tree.plain, False) | dict.fromkeys(tree.executables, True)
    entries: dict[str, Entry] = {
        path: WithMode(one, modes[path]) if path in modes else one for path, one in contents.items()
    }
    entries |= dict.fromkeys(tree.folders, Folder()) | {path: Link(target) for path, target in tree.links.items()}
    if with_deleted and element.ok:  # all inputs seem to be gone if a script has killed its starter
        _require_valid(tree.deleted)
        entries |= dict.fromkeys(_drop_colliding(tree.deleted, entries), Deleted())
    return entries


def hash_entry(entry: Entry) -> bytes:
    """Return the digest by which `hash_place` recognizes a saved file or link. It is empty for other entries."""
    if isinstance(entry, Folder | Deleted):
        return b""
    if isinstance(entry, Link):
        return hash_link(entry.target)
    return hash_content(entry.content if isinstance(entry, WithMode) else entry)


def list_lost(element: Element) -> list[str]:
    """Return some of what the run has left and its result cannot contain."""
    return [*map(name_of, read_result_tree(element.record).lost)]


def describe_lost(names: Sequence[str]) -> InvalidField:
    message = f"the program left {some(names)}, which a result cannot contain; the rest is saved"
    way = "let it write only files, directories and links within its working directory; if you do not need that, add "
    return InvalidField(printable(message), field="result", fix=Fix(way, Options(allow=[LOST_FILES])))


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
