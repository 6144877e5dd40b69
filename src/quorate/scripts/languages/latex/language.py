"""Defines the LaTeX language. Its programs come from one locked TeX Live, whatever other packages a job has."""

from __future__ import annotations

import os
from collections.abc import Collection

from quorate.guest.starter.latex import LOG_SUFFIXES
from quorate.scripts.languages.record import Language, StepType

LATEX_PROGRAMS = frozenset(
    {"latex", "pdflatex", "xelatex", "lualatex", "latexmk", "bibtex", "makeindex", "kpsewhich", "dvipng", "epstopdf"}
)
LATEX_HELPERS = frozenset({"perl"})
"""The programs that a job with LaTeX takes from conda-forge. latexmk is written in Perl."""
_PASS_SUFFIXES = (".aux", ".toc", ".lof", ".lot", ".out", ".nav", ".snm", ".vrb", ".idx", ".bcf", ".run.xml", ".xdv")
"""One pass writes these files for the next. A .bbl file counts too, unless it replaces the .bib file, as on arXiv."""
TEXT_SUFFIXES = (".aux", ".toc", ".lof", ".lot")
"""These by-products repeat parts of the typeset text."""
_MARKS = (".aux", ".fls", ".fdb_latexmk")

LATEX = Language(
    name="LaTeX",
    interpreter="",
    step_types=(
        StepType(
            kind="latex",
            title="a LaTeX document",
            suffixes=(".tex",),
            must_be_named=True,
            launcher="exec latexmk -cd -e '$pdf_mode ||= 1'",  # a latexmkrc may choose another engine
            own_command="latexmk -cd -e '$pdf_mode ||= 1'",
            list_commands=lambda text: "latexmk",
        ),
    ),
)


def list_by_products(paths: Collection[str]) -> set[str]:
    """Return what an earlier run of TeX has left among these files. With them, latexmk would find nothing to do."""
    stems = {stem for stem, suffix in map(os.path.splitext, paths) if suffix in _MARKS}
    stems = {stem for stem in stems if _has_document(stem, paths) or {f"{stem}.fls", f"{stem}.aux"} <= {*paths}}
    has_references = any(path.endswith(".bib") for path in paths)
    suffixes = (*LOG_SUFFIXES, *_PASS_SUFFIXES, *([".bbl"] if has_references else []))
    return {stem + suffix for stem in stems for suffix in suffixes if stem + suffix in paths}


def _has_document(stem: str, paths: Collection[str]) -> bool:
    return any(stem + suffix in paths for suffix in (".tex", ".Rnw", ".Rmd", ".qmd"))
