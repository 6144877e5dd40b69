"""Finds the files that a shell script or a Makefile seems to read, whether or not their names are quoted."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from quorate.scripts.languages.text_search import (
    NamedFiles,
    Use,
    find_matches,
    find_named_files,
    keep_relative,
    list_start_folders,
    split_lines,
)

VARIABLE = re.compile(r"\$\(\w+\)|\$\{[^}\n]{0,80}\}|\$\w+|%")


WORD = re.compile(r"""[^\s"'`=<>|;&():,]+""")


_REDIRECTION = re.compile(r"(?<!>)>(?!>) *\S+")


def find_files(source: Path, text: str, kind: str | None) -> NamedFiles:
    """Return the files that the words of the text name, and for a Makefile all files beside it."""
    bases = list_start_folders(source)
    found = find_named_files(_list_names(text), bases)
    if kind == "make":  # make lists its directory before it looks for any file there
        found.matched.extend(find_matches(bases[-1], "*"))
    return found


def _list_names(text: str) -> Iterator[tuple[str, Use]]:
    for line, quoted in split_lines(text):
        written = [name.lstrip("> ").strip("\"'") for name in _REDIRECTION.findall(line)]
        yield from ((name, "write") for name in keep_relative(written))
        words = WORD.findall(VARIABLE.sub("*", _REDIRECTION.sub("", line)))
        # In "$HERE/clean.py", the variable probably holds a directory that is searched anyway, so drop it.
        words = [re.sub(r"^\*?/(?=.)", "", word) if word.startswith("*/") else word for word in words]
        yield from ((name, "read") for name in keep_relative((*quoted, *words)))
