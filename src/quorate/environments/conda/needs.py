"""Defines what a job needs from conda-forge, and what was locked for it."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from quorate.execute.native.editions import NEWEST_EDITION
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.locks.source_lock import PackageBuild, SourceLock
from quorate.model.locks.wheel_lock import Wheel

if TYPE_CHECKING:
    from quorate.environments.conda.interpreter_needs import InterpreterNeeds


class CondaNeeds(NamedTuple):
    """What a job needs from conda-forge. Python packages are given by their PyPI names.

    - `python` is a version such as `3.8` or `3.8.5`, or a range such as `>=3.8,<3.11`, from the file `python_from`.
      Unless `is_python_required`, it only constrains a Python that another package depends on.
    - `python_packages` are added if an environment file defines the Python environment and conda-forge has them.
    - `python_pins` are exact versions that must come from conda-forge, because they have no wheel.
    - `python_constraints` are exact versions that apply only if conda installs the package anyway.
    - `interpreters` has the needs of the job's other languages, such as R.
    - `programs` are those that its shell scripts and Makefiles seem to call, or None if it has no such file.
    - `has_tools` adds the compilers for building packages from source. `remembers` allows cached solutions.
    - `preferred` versions, by conda name, are used wherever they are compatible with the project's pins.
    """

    python: str = ""
    is_python_required: bool = False
    python_packages: Collection[str] = ()
    interpreters: Sequence[InterpreterNeeds] = ()
    programs: Collection[str] | None = None
    python_pins: Mapping[str, str] = {}
    python_constraints: Mapping[str, str] = {}
    python_from: str = ""
    has_tools: bool = False
    remembers: bool = True
    preferred: Mapping[str, str] = {}


class CondaLock(NamedTuple):
    """The conda packages that were locked for a job.

    `packages` are sorted by name. `python` is the full version of the Python among them, if there is one.
    `distributions` has the version of each Python package among them by its normalised name on PyPI. `summary` has
    lines for the start of the command's output: one for `python` if an environment file defines it, one for each other
    language, and one for further `programs`. The `warnings` must always be shown. `builds` are the packages to build
    from source with the `tools`. The `spare` R packages are in the project's lock file or installed by the user, but no
    code is known to load them.
    """

    packages: tuple[CondaPackage, ...] = ()
    python: str = ""
    distributions: Mapping[str, str] = {}
    summary: tuple[tuple[str, str], ...] = ()
    warnings: tuple[str, ...] = ()
    tools: tuple[CondaPackage, ...] = ()
    builds: tuple[PackageBuild, ...] = ()
    spare: tuple[str, ...] = ()

    @property
    def versions(self) -> dict[str, str]:
        return {one.package: one.version for one in (*self.packages, *(build.result for build in self.builds))}

    def with_wheels(self, wheels: tuple[Wheel, ...]) -> EnvironmentLock:
        """Return the lock of a job that has these packages and the wheels."""
        if not self.builds:
            return EnvironmentLock(conda=self.packages, wheels=wheels)
        return SourceLock(self.packages, wheels, NEWEST_EDITION.entry(), self.tools, self.builds)
