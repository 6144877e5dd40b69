"""Reads users' scripts, and parses those that are written in Python."""

from __future__ import annotations

import ast
import re
import sys
import warnings
from codecs import BOM_UTF8
from importlib.util import decode_source
from pathlib import Path
from typing import NamedTuple

from quorate.errors import BadScript
from quorate.files.newer_syntax import OLDEST, OlderText
from quorate.files.saved_text import read_bytes
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.text_encodings import as_utf8, plain_bytes


def python_source(source: bytes | Path) -> bytes:
    """Read a Python script, converting only UTF-16 and UTF-32. Python handles the rest, and any `coding` comment."""
    data = read_bytes(source, "program", INPUT_BYTES_MAX, "move its data into files, or clear a notebook's outputs")
    return data if data.startswith(BOM_UTF8) else as_utf8(data)


PYTHON_2_FIX = "put --python-version 2.7 before the program's name in quorate run, or port it to Python 3"


class Syntax(NamedTuple):
    """A parsed script. `needs` is the Python version that it requires, if this interpreter or a runtime is older."""

    tree: ast.Module
    needs: tuple[int, ...] = ()


def parsed(path: str, source: bytes) -> ast.Module:
    """Return a script's syntax tree. Raises BadScript with the line of a syntax error."""
    return syntax_of(path, source).tree


def syntax_of(path: str, source: bytes | str, flags: int = 0) -> Syntax:
    """Parse a script, even one in newer syntax. `flags` go to `compile`. Raises BadScript with the error's line."""
    try:
        with warnings.catch_warnings(action="ignore"):
            try:
                return _parse(path, source, flags)
            except SyntaxError as error:
                return _parse_newer(path, source, flags, error)
    except SyntaxError as error:
        place = f"{path}, line {error.lineno or 1}"
        is_old = re.search("Missing parentheses in call|use of tabs|exception types must be|leading zeros", error.msg)
        fix = "correct that line" + (f"; or if this is Python 2, {PYTHON_2_FIX}" if is_old else "")
        raise BadScript(f"syntax error: {error.msg}", field=place, fix=fix) from None
    except (ValueError, RecursionError, MemoryError) as error:
        raise BadScript(
            f"the file is binary, or too large or too deeply nested for Python to parse: {error}",
            field=path,
            fix="pass a file of Python source code",
        ) from None


def _parse(path: str, source: bytes | str, flags: int) -> Syntax:
    compile(source, path, "exec", flags, dont_inherit=True)  # finds more errors than `ast`, such as a stray `return`
    tree = ast.parse(source, path)
    for minor in range(sys.version_info.minor, OLDEST[1], -1):  # this interpreter may accept more than a runtime does
        try:
            ast.parse(source, feature_version=(3, minor - 1))
        except SyntaxError:
            return Syntax(tree, (3, minor))
    return Syntax(tree)


def _parse_newer(path: str, source: bytes | str, flags: int, error: SyntaxError) -> Syntax:
    """Retry a failed parse with support for newer syntax. Re-raise `error` if newer syntax was not its cause."""
    try:
        older = OlderText(source if isinstance(source, str) else decode_source(source))
        tree = _parse(path, older.text, flags).tree
    except SyntaxError as other:
        raise error if other.lineno == error.lineno else other from None
    except (ValueError, LookupError):  # a `coding` comment may name a codec that is not a text encoding
        raise error from None
    if older.needs <= sys.version_info[:2]:
        raise error
    older.fill(tree)
    return Syntax(tree, older.needs)


def command_source(source: bytes | Path) -> bytes:
    """Return the text as UTF-8 with LF line ends, because bash and make read a BOM or a CR as part of a word."""
    return plain_bytes(read_bytes(source, "program", INPUT_BYTES_MAX, "move its data into files"))
