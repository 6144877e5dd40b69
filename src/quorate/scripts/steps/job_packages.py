"""The input and the result of locking the packages of a native job."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from quorate.environments.projects.own_package import OwnPackage
from quorate.environments.projects.python_requests import PythonRequest
from quorate.environments.version_options import VersionOptions
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.runs.workspace import RunFile
from quorate.scripts.languages.python.script import ReadScript
from quorate.scripts.languages.record import Language

if TYPE_CHECKING:
    from quorate.environments.wheels.python_choice import PythonChoice


class JobNeeds(NamedTuple):
    """The requirements of a native job's steps, from which its packages are locked.

    The job's code:
    - `folder`: where the search for project files starts. If it is None, nothing on this machine is used.
    - `steps`: the Python programs that the user named. `helpers`: other Python files, which a step may start.
    - `modules`: modules that the job may import although no source names them. A run lacked the `missed_modules`.
    - `code`: the files, by job path, of each language whose interpreter comes from conda-forge.
    - `programs`: the programs that shell scripts and Makefiles seem to start, or None if the job has no such file.
    - `command_folders`: the local directory of each non-Python program, by job path. `step_paths` marks the steps.
    - `r_packages`: R packages that an earlier run tried to load. `own_package`: the package that a step builds.

    For a web app:
    - `packages`: its framework's packages. `unneeded`: packages to omit although the project lists them.
    - `pythons`: limits on the Python version.
    - `follows_pins`: see `choose_python`. It is false for a job, so that the job's results do not change.

    From earlier locks and runs:
    - `pins`: the versions of Python packages that were locked before. `remembers`: whether to use cached solutions.
    - `opened`: whether a run tried to use ("opened") each package of the activated environment. If `is_observed`, the
      run is repeated locally until that is known. `recalled`: those that only an earlier command opened.
    - `locked`: packages that a lock took from an environment. The job also gets those in no index, and `added`.
    - `is_of_old_batch`: the job continues a batch of a release in which no `Mismatch` stopped a job.
    """

    folder: Path | None
    options: VersionOptions = VersionOptions()
    steps: tuple[ReadScript, ...] = ()
    helpers: tuple[ReadScript, ...] = ()
    modules: tuple[str, ...] = ()
    code: Mapping[Language, Mapping[str, bytes]] = {}
    programs: frozenset[str] | None = None
    command_folders: Mapping[str, Path] = {}
    step_paths: frozenset[str] = frozenset()
    r_packages: tuple[str, ...] = ()
    own_package: OwnPackage | None = None
    packages: tuple[str, ...] = ()
    unneeded: frozenset[str] = frozenset()
    pythons: tuple[PythonRequest, ...] = ()
    follows_pins: bool = False
    pins: Mapping[str, str] = {}
    remembers: bool = True
    opened: Mapping[str, bool] = {}
    recalled: frozenset[str] = frozenset()
    missed_modules: tuple[str, ...] = ()
    is_observed: bool = False
    locked: LockedPackages | None = None
    added: tuple[str, ...] = ()
    has_latex: bool = False
    is_of_old_batch: bool = False

    @property
    def accepts_mismatches(self) -> bool:
        return self.options.nearest or self.is_of_old_batch

    def recall(self, names: Iterable[str]) -> JobNeeds:
        """Return the needs with these packages marked as opened by an earlier command."""
        recalled = frozenset(names).difference(self.opened)
        return self._replace(opened={**dict.fromkeys(sorted(recalled), True), **self.opened}, recalled=recalled)


class LockedPackages(NamedTuple):
    """The interpreters and packages that were locked for a native job.

    `files` are the user's own packages, and `dependencies` are local wheels. Both are sealed with the job.
    `versions` covers every package, and any interpreter that the job installs, under its conda-forge name. `summary`
    holds the first lines of the command's output, such as ("python", "3.8 with pandas 1.0.3 and 41 more, from
    Pipfile.lock"). `warnings` concern changed versions and secrecy, so they are always shown. `private` names the
    packages from a private index. `local_wheels` names all local wheel files, including those that are
    too large for `dependencies`.
    """

    lock: EnvironmentLock
    files: tuple[RunFile, ...] = ()
    dependencies: tuple[bytes, ...] = ()
    versions: Mapping[str, str] = {}
    named: tuple[str, ...] = ()
    summary: tuple[tuple[str, str], ...] = ()
    warnings: tuple[str, ...] = ()
    private: tuple[str, ...] = ()
    local_wheels: tuple[str, ...] = ()
    unsent: tuple[str, ...] = ()
    """The packages that may be secret, and whose wheels do not fit into `dependencies`."""
    python: PythonChoice | None = None
    left_out: tuple[str, ...] = ()
    """The requirements that `--nearest-versions` has dropped."""
    local: Mapping[str, str] = {}
    """The versions of the packages whose files come from this machine, because no public index has them."""
    own: frozenset[str] = frozenset()
    """The packages in `local` that may be private. The others were built from public sources."""
    from_source: frozenset[str] = frozenset()
    """The packages in `own` that were installed from a public source archive, which other machines can build too."""
    environment: str = ""
    """The digest of the activated environment from which the versions come."""
    is_exact: bool = False
    """Whether the job has all public packages of that environment."""
    lookups: Mapping[str, tuple[str, ...]] = {}
    """The names by which a run looks up each environment package that the job lacks, and each package in `own`."""
    spare: tuple[str, ...] = ()
    """The R packages that are added to the job if a run checks whether they are installed."""
    has_latex: bool = False
    """Whether a project's lock requires TeX Live, which is then added to these packages."""
