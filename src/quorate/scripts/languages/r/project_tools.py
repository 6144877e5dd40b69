"""Knows the files that targets, knitr, Quarto, renv and packrat keep in a project."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping

_RENDERED = (".docx", ".epub", ".html", ".odt", ".pdf", ".pptx")
_RENV_PROFILE = b'source("renv/activate.R")'
_PACKRAT_PROFILE = b'source("packrat/init.R")'
_COMMENT_LINE = re.compile(rb"(?m)^[ \t]*#[^\r\n]*")
_MAKES_TARGETS = re.compile(rb"(?m)^[^#\n]*\btar_make\w*\(")


def list_caches(files: Mapping[str, bytes]) -> Iterator[str]:
    """Yield the folders in which targets, knitr and Quarto would keep what is merely up to date."""
    if any(b"tar_make" in content and _MAKES_TARGETS.search(content) for content in files.values()):
        yield "_targets"
    for stem, suffix in map(os.path.splitext, files):
        if suffix.lower() in (".qmd", ".rmd"):
            yield from (f"{stem}_cache", f"{stem}_files/libs", "_freeze")


def simplify_profile(content: bytes) -> bytes:
    """Simplify an .Rprofile that only starts a package manager."""
    code = _COMMENT_LINE.sub(b"", content).strip()
    if code == _RENV_PROFILE:
        return _RENV_PROFILE + b"\n"  # readers know this profile by its digest, and are warned of others
    return b"" if code in (b"", _PACKRAT_PROFILE) else content


def is_rendered(name: str) -> bool:
    """Return whether pandoc may write this file from a document beside it."""
    stem, suffix = os.path.splitext(name)
    return suffix in _RENDERED and any(os.path.exists(stem + one) for one in (".Rmd", ".rmd", ".qmd", ".ipynb"))
