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
    """What a job needs from conda-forge.

    `python` is a version such as `3.8` or `3.8.5`, or a range such as `>=3.8,<3.11`, and `python_from` is the file that
    asks for it. Unless `is_python_required`, it only constrains a Python that another package brings.

    Python packages have their names on PyPI. The `python_packages` are added if an environment file governs Python and
    conda-forge has them. `python_pins` are exact versions that must come from conda-forge, because they have no wheel.
    With `has_tools`, the lock gets the compilers for building others.
    `python_constraints` are exact versions that hold if conda brings the package.

    `interpreters` has the needs of the job's other languages, such as R. Shell scripts and Makefiles seem to start the
    `programs`; that is None if the job has no such file. Unless the job `remembers`, stored answers do not count.
    The `preferred` versions, by their names on conda-forge, hold wherever they fit the project's pins.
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
    `distributions` has the version of each Python package among them by its normalised name on PyPI.

    `summary` has lines for the start of the command's output: one for `python` if an environment file governs it, one
    for each other language, and one for further `programs`. The `warnings` must never be left out.

    The job also gets the results of the `builds`, which need the `tools`. The `spare` R packages are pinned by a lock
    or installed by the user, but nothing is known to load them.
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
