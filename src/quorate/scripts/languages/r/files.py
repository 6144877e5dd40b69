"""Finds the files that R code seems to read, and those that R and its package `here` look for automatically."""

from __future__ import annotations

import glob
import os
import re
from itertools import islice
from pathlib import Path

from quorate.files.operating_system import relative_path
from quorate.scripts.languages.text_search import (
    QUOTED,
    NamedFiles,
    find_named_files,
    list_quoted_names,
    list_start_folders,
)

_PASTED = re.compile(r"\b(?:paste0|str_c)\(([^()\n]{1,400})\)")


_PLACEHOLDER = re.compile(r"%\d{0,2}[sd]|\{\w{1,80}\}")


_PROJECT_ROOT = re.compile(r"\bhere\b|rprojroot")
_SHARED_FORMATS = ("_output.yml", "_output.yaml", "_site.yml")  # output settings for a directory's documents


def find_files(source: Path, text: str, kind: str | None) -> NamedFiles:
    """Return the files that the text names, R's startup files, and the files that mark the project root."""
    bases = list_start_folders(source)
    working_folder = bases[-1] if kind == "r_notebook" else Path()
    seeks_root = bool(_PROJECT_ROOT.search(text))
    if kind == "r_notebook" and not seeks_root:
        bases = [working_folder]
    found = find_named_files(list_quoted_names(text, _composed_patterns), bases)
    found.stated.extend(filter(os.path.isfile, [working_folder / ".Rprofile"]))
    if kind == "r_markdown":
        found.stated.extend(filter(os.path.isfile, (source.parent / name for name in _SHARED_FORMATS)))
    if seeks_root:
        roots = [*glob.glob("*.Rproj"), *glob.glob(".here")] or filter(os.path.isfile, ("renv.lock", "DESCRIPTION"))
        found.stated.extend(map(Path, roots))
        markers = (Path(relative_path(folder / ".git")) for folder in (Path.cwd(), *Path.cwd().parents))
        found.folders.extend(islice(filter(os.path.isdir, markers), 1))  # the job gets an empty .git as a marker
    return found


def _composed_patterns(line: str, quoted: list[str]) -> list[str]:
    """Return patterns for the names that R builds, as in `paste0("in/", month, ".csv")` or with `sprintf` and `glue`.

    Otherwise a loop over such files would need one run for each of them.
    """
    patterns = [_PLACEHOLDER.sub("*", text) for text in quoted]
    for arguments in _PASTED.findall(line):
        literals = (QUOTED.fullmatch(argument.strip()) for argument in arguments.split(","))
        patterns.append("".join(found[1] or found[2] if found else "*" for found in literals))
    return [pattern for pattern in patterns if "*" in pattern and re.search(r"\.\w+$", pattern)]
