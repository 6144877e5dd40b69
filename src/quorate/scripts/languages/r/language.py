"""The record of R. `environments/conda/r_project_files.py` finds the files that it reads from a project."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from quorate.scripts.languages.r.files import find_files
from quorate.scripts.languages.r.known_packages import CONDA_PACKAGES
from quorate.scripts.languages.r.notebook import is_r_notebook
from quorate.scripts.languages.r.project_tools import is_rendered, list_caches, simplify_profile
from quorate.scripts.languages.record import Language, StepType

if TYPE_CHECKING:
    from quorate.environments.conda.interpreter_needs import InterpreterNeeds
    from quorate.environments.conda.project import CondaProject
    from quorate.environments.version_options import VersionOptions


def _find_needs(code: Mapping[str, bytes], project: CondaProject, options: VersionOptions) -> InterpreterNeeds:
    from quorate.scripts.languages.r.needs import RNeeds  # a job without R should not wait for this

    return RNeeds(code, project, options)


R = Language(
    name="R",
    interpreter="Rscript",
    step_types=(
        StepType(kind="r", title="an R script", suffixes=(".R",), shebang=rb"#![^\n]*[/ ]Rscript\b"),
        StepType(kind="r_markdown", title="R Markdown", suffixes=(".Rmd",)),
        StepType(kind="r_notebook", title="a notebook in R", has_kernel=is_r_notebook),
    ),
    find_files=find_files,
    find_needs=_find_needs,
    conda_packages=CONDA_PACKAGES,
    word_in_shell="Rscript",
    list_caches=list_caches,
    is_rendered=is_rendered,
    profile=".Rprofile",
    simplify_profile=simplify_profile,
)
