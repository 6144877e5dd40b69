"""Messages between the user's side and the host of a detached run. Both run one release, so the format may change.

Each `path` is relative to the run's file tree on the host, and begins with one of the four directories below.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Literal, TypeAlias

import msgspec

from quorate.execute.slurm.commands import Options

PROJECT, GIVEN, MADE, OUT = "project", "given", "made", "out"
"""The directories for: the project's copy, other inputs, outputs for the user to sign or merge, and a rerun's --out."""
BUNDLE, SIGNATURE, OWN_FILES = f"{MADE}/bundle.zip", f"{MADE}/signature", f"{MADE}/own-files"
REPORT = f"{MADE}/report.html"
TREE = f"{MADE}/tree"
"""The record entry of a `ResultTree` with the links, empty directories and deletions in `PROJECT` or `OUT`."""
PIECE_BYTES = 2**21
State: TypeAlias = Literal["absent", "running", "ended", "cancelled", "lost"]


class FileEntry(msgspec.Struct, frozen=True, array_like=True):
    sha256: str
    size_bytes: int
    modified_ns: int
    changed_ns: int
    is_executable: bool


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """A `run` or `rerun` command to execute in `folder` on the host. `options` holds its two option groups as dicts."""

    is_rerun: bool
    folder: str
    words: tuple[str, ...]  # the script and its arguments, or the path of the bundle to rerun
    options: tuple[dict[str, object], dict[str, object]]
    slurm: Options | None
    is_json: bool
    typed: tuple[str, ...] = ()  # the command line as the user typed it
    clock_ms: int | None = None
    own_files: bytes = b""  # the project's record of which files are saved results
    variables: tuple[str, ...] = ()  # the names, but not the values, of the user's variables that may change a result


class Listing(msgspec.Struct, frozen=True):
    files: dict[str, FileEntry] = {}
    folders: list[str] = []
    links: dict[str, str] = {}  # the target of each symbolic link, by its path


class Piece(msgspec.Struct, frozen=True, array_like=True):
    path: str
    offset: int
    size_bytes: int
    content: bytes = b""


class Pieces(msgspec.Struct, frozen=True):
    pieces: list[Piece]


class Status(msgspec.Struct, frozen=True):
    """A run's state and newly requested output. `key` is the digest of its command and files."""

    state: State
    key: str = ""
    exit_code: int | None = None
    elapsed_s: int = 0
    last_line: str = ""
    stdout: bytes = b""
    stderr: bytes = b""


def describe_files(places: Mapping[str, Path], known: Mapping[str, FileEntry]) -> dict[str, FileEntry]:
    """Return an entry for each file. Hash only files whose metadata differs from `known`. May raise OSError."""
    entries = {}
    for path, place in places.items():
        status = os.stat(place)
        stamp = (status.st_size, status.st_mtime_ns, status.st_ctime_ns, bool(status.st_mode & 0o100))
        if path in known and known[path] == FileEntry(known[path].sha256, *stamp):
            entries[path] = known[path]
        else:
            with place.open("rb") as file:
                entries[path] = FileEntry(hashlib.file_digest(file, "sha256").hexdigest(), *stamp)
    return entries


def list_changed(files: Mapping[str, FileEntry], others: Mapping[str, FileEntry]) -> dict[str, FileEntry]:
    """Return the `files` that are missing from `others` or have different content there."""
    return {path: one for path, one in files.items() if path not in others or others[path].sha256 != one.sha256}


def read_piece(place: Path, piece: Piece) -> Piece:
    with place.open("rb") as file:
        file.seek(piece.offset)
        return msgspec.structs.replace(piece, content=file.read(piece.size_bytes))


def write_piece(place: Path, piece: Piece) -> None:
    """Append a piece to a file, or overwrite the file at offset 0. A new file is readable only by its owner."""
    place.parent.mkdir(parents=True, exist_ok=True)
    with open(place, "ab" if piece.offset else "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
        file.write(piece.content)
