"""Reads the modules and inputs that a user gives: bytes, files, or WebAssembly text."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import TypeAlias

from quorate.client.wasm_text import module_from_text
from quorate.errors import InvalidField, TooLarge, UnreadableFile
from quorate.execute.wasm.compile_limits import DEFAULT as GUARD

Source: TypeAlias = bytes | bytearray | str | os.PathLike[str]
INPUTS = ("input", "array", "table")
"""Fields that hold data. The others hold modules."""
_IMPORTS_LANGUAGE = re.compile(rb"^from\s+mhr\s+import\b", re.MULTILINE)


def is_contract(path: Path) -> bool:
    """Whether the file is bytecode or its source. A source is told from a script by its import of the language."""
    if path.suffix != ".py":
        return path.suffix in (".mhb", ".mha")
    if not path.is_file() or (path.parent / "mhr.py").exists() or (path.parent / "mhr").is_dir():
        return False
    return bool(_IMPORTS_LANGUAGE.search(_read(path, "program", GUARD.module_bytes)[0]))


def module_of(source: Source, name: str) -> bytes:
    """The module's bytes. WebAssembly text (WAT) is translated first."""
    text = isinstance(source, str) and source.lstrip().startswith(("(", ";;"))
    given = source.encode() if text and isinstance(source, str) else _path(source)
    data = content_of(given, name, GUARD.module_bytes)
    return module_from_text(data, name) if data.lstrip()[:1] in (b"(", b";") else data


def _path(source: Source) -> bytes | bytearray | os.PathLike[str]:
    return Path(source) if isinstance(source, str) else source


def content_of(source: bytes | bytearray | os.PathLike[str], name: str, bytes_max: int) -> bytes:
    """The bytes given or those of the file, never more than `bytes_max`."""
    if isinstance(source, (bytes, bytearray)):
        data, size = bytes(source), len(source)
    elif isinstance(source, os.PathLike):
        data, size = _read(Path(source), name, bytes_max)
    else:
        raise InvalidField(
            f"a {type(source).__name__}", field=name, limit="bytes or a path", fix="encode text, or give a Path"
        )
    if len(data) > bytes_max:
        smaller = "split it into several jobs" if name in INPUTS else "strip it, or build it for size"
        raise TooLarge(f"{size:,} bytes are too many", field=name, limit=f"{bytes_max:,} bytes", fix=smaller)
    return data


def _read(path: Path, name: str, bytes_max: int) -> tuple[bytes, int]:
    """The start of the file, at most one byte more than allowed, and the size of the whole file."""
    try:
        with path.open("rb") as file:
            data = file.read(bytes_max + 1)
            return data, max(len(data), os.fstat(file.fileno()).st_size)
    except OSError as fault:
        raise UnreadableFile(f"{path}: {fault.strerror}", field=name, fix="name a file that you can read") from None
