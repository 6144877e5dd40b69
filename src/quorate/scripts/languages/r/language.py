"""Defines R as a `Language`. `environments/conda/project.py` finds the project files that declare R packages."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from quorate.scripts.languages.r.files import find_files
from quorate.scripts.languages.r.known_packages import CONDA_PACKAGES
from quorate.scripts.languages.r.notebook import is_r_notebook
from quorate.scripts.languages.record import Language, StepType

if TYPE_CHECKING:
    from quorate.environments.conda.interpreter_needs import InterpreterNeeds
    from quorate.environments.conda.project import CondaProject
    from quorate.environments.version_options import VersionOptions

_RENDERED = (".docx", ".epub", ".html", ".odt", ".pdf", ".pptx")  # the suffixes of rendered documents
_RENV_PROFILE = b'source("renv/activate.R")'
_PACKRAT_PROFILE = b'source("packrat/init.R")'
_COMMENT_LINE = re.compile(rb"(?m)^[ \t]*#[^\r\n]*")
_MAKES_TARGETS = re.compile(rb"(?m)^[^#\n]*\btar_make\w*\(")


def _find_needs(code: Mapping[str, bytes], project: CondaProject, options: VersionOptions) -> InterpreterNeeds:
    from quorate.scripts.languages.r.needs import RNeeds  # lazy: only R jobs need it

    return RNeeds(code, project, options)


def list_caches(files: Mapping[str, bytes]) -> Iterator[str]:
    """Yield the cache directories from which targets, knitr and Quarto would reuse results instead of computing
    them."""
    if any(b"tar_make" in content and _MAKES_TARGETS.search(content) for content in files.values()):
        yield "_targets"
    for stem, suffix in map(os.path.splitext, files):
        if suffix.lower() in (".qmd", ".rmd"):
            yield from (f"{stem}_cache", f"{stem}_files/libs", "_freeze")


def simplify_profile(content: bytes) -> bytes:
    """Return the .Rprofile for a job: a canonical line if it only starts renv, and nothing if it only starts
    packrat."""
    code = _COMMENT_LINE.sub(b"", content).strip()
    if code == _RENV_PROFILE:
        return _RENV_PROFILE + b"\n"  # readers of a bundle are warned of any profile with an unknown digest
    return b"" if code in (b"", _PACKRAT_PROFILE) else content


def is_rendered(name: str) -> bool:
    """Return whether pandoc may write this file from a document beside it."""
    stem, suffix = os.path.splitext(name)
    return suffix in _RENDERED and any(os.path.exists(stem + one) for one in (".Rmd", ".rmd", ".qmd", ".ipynb"))


R = Language(
    name="R",
    interpreter="Rscript",
    step_types=(
        StepType(
            kind="r", title="an R script", suffixes=(".R",), shebang=rb"#![^\n]*[/ ]Rscript\b", own_command="Rscript"
        ),
        StepType(
            kind="r_markdown",
            title="R Markdown",
            suffixes=(".Rmd",),
            own_command="Rscript -e 'rmarkdown::render(commandArgs(TRUE)[1], quiet = TRUE)'",
        ),
        StepType(kind="r_notebook", title="a notebook in R", has_kernel=is_r_notebook),
    ),
    find_files=find_files,
    find_needs=_find_needs,
    conda_packages=CONDA_PACKAGES,
    program="Rscript",
    start_in_shell=r"Rscript|(?<![\w$./-])R +(CMD |-[ef] |--(vanilla|no-save|slave|no-echo|file))",
    list_caches=list_caches,
    is_rendered=is_rendered,
    profile=".Rprofile",
    simplify_profile=simplify_profile,
)
