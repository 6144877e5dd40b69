"""Hashes the files of a function that a provider sells, for its *build* digest, and quickly notices changes to them."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path

from blake3 import blake3

from quorate.model.units import MIB


def files_below(path: Path) -> dict[str, Path]:
    """Return a directory's files by relative path, without `__pycache__`. A single file gets the key ""."""
    if not path.is_dir():
        return {"": path}
    found = {str(file.relative_to(path)): file for file in path.rglob("*") if file.is_file()}
    return {name: file for name, file in found.items() if "__pycache__" not in name}


def named_digests(files: Mapping[str, Path]) -> list[bytes]:
    return [_digest_of(path) + os.fsencode(name) for name, path in sorted(files.items())]


def stamps_of(paths: Iterable[Path | bytes]) -> dict[bytes, str]:
    """Return for each path a stamp that changes when the file is written, replaced or removed ("" if missing)."""
    return {os.fsencode(path): _stamp_of(path) for path in paths}


def _stamp_of(path: Path | bytes) -> str:
    try:
        status = os.stat(path)
    except OSError:
        return ""
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _digest_of(path: Path) -> bytes:
    hasher = blake3()
    with path.open("rb") as file:
        while piece := file.read(MIB):
            hasher.update(piece)
    return hasher.digest()
