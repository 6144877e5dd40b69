"""Defines Julia as a `Language`. A job gets the interpreter from conda-forge, with only the standard library."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING

from quorate.scripts.languages.record import Language, StepType

if TYPE_CHECKING:
    from quorate.environments.conda.interpreter_needs import InterpreterNeeds
    from quorate.environments.conda.project import CondaProject
    from quorate.environments.version_options import VersionOptions

PACKAGE = "julia"
_LAUNCHER = (
    "JULIA_LOAD_PATH=${JULIA_LOAD_PATH:-@stdlib} JULIA_DEPOT_PATH=${JULIA_DEPOT_PATH:-/tmp/.julia:} "
    "exec julia --startup-file=no --"
)
"""Without these settings, Julia would look for packages and for startup code in the user's home directory."""
_PROJECT_FILES = ("Project.toml", "JuliaProject.toml", "Manifest.toml", "JuliaManifest.toml")


def _find_needs(code: Mapping[str, bytes], project: CondaProject, options: VersionOptions) -> InterpreterNeeds:
    """Return the interpreter requirement, with a warning if the project has files for Julia's package manager."""
    from quorate.environments.conda.interpreter_needs import InterpreterNeeds  # lazy: only Julia jobs need it

    needs = InterpreterNeeds("Julia", PACKAGE, is_in_environment=project.names_any([PACKAGE]))
    if unread := [name for name in _PROJECT_FILES if project.folder and os.path.isfile(project.folder / name)]:
        needs.warnings.append(
            f"the job does not read {' or '.join(unread)}, and has only Julia's standard library; "
            "to choose the version, write julia=VERSION into environment.yml"
        )
    return needs


JULIA = Language(
    name="Julia",
    interpreter="julia",
    # JSON Lines files also end in .jl, and a script that reads such a file does not need Julia.
    step_types=(
        StepType(
            kind="julia",
            title="a Julia script",
            suffixes=(".jl",),
            must_be_named=True,
            launcher=_LAUNCHER,
            own_command="julia",
        ),
    ),
    find_needs=_find_needs,
    conda_packages=PACKAGE,
)
