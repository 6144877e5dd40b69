"""The entries of a result that is a tree: files, empty directories, links and deletions (docs/spec/trees.md)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TypeAlias

from quorate.client.results.large_files import FileContent, hash_content
from quorate.errors import Fix, InvalidField, Options
from quorate.files.file_formatting import printable, some
from quorate.files.undo import hash_link
from quorate.model.demands import LOST_FILES

RUNNING_PROCESS = "a running process"
"""Stands among the names of what is lost for the output of a process that a script has not waited for."""


@dataclass(frozen=True)
class WithMode:
    """A file that has the executable bit, or has lost it."""

    content: FileContent
    is_executable: bool


@dataclass(frozen=True)
class Link:
    """`input_name` is the name in the job of the input to which the link leads, if the result does not have that."""

    target: str
    input_name: str = ""


@dataclass(frozen=True)
class Folder:
    """An empty directory."""


@dataclass(frozen=True)
class Deleted:
    """An input that the program has deleted."""


Entry: TypeAlias = FileContent | WithMode | Link | Folder | Deleted


def hash_entry(entry: Entry) -> bytes:
    """Return the digest by which `hash_place` recognizes a saved file or link. It is empty for other entries."""
    if isinstance(entry, Folder | Deleted):
        return b""
    if isinstance(entry, Link):
        return hash_link(entry.target)
    return hash_content(entry.content if isinstance(entry, WithMode) else entry)


def describe_lost(names: Sequence[str]) -> InvalidField:
    if RUNNING_PROCESS in names:
        message = "the script left a process running, which was ended 5 s later; what it had written by then is saved"
        way = "wait for it in the script, as a shell does with `wait`, or end it there; if it does not matter, add "
        return InvalidField(message, field="result", fix=Fix(way, Options(allow=[LOST_FILES])))
    message = f"the program left {some(names)}, which a result cannot contain; the rest is saved"
    way = "let it write only files, directories and links within its working directory; if you do not need that, add "
    return InvalidField(printable(message), field="result", fix=Fix(way, Options(allow=[LOST_FILES])))
