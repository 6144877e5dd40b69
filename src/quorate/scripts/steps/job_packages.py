"""What the steps of a native job need, and what was locked for them."""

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
    """What the steps of a native job need, as the input for locking its packages.

    The search for the project's environment files starts in `folder`. Without it, nothing on this machine counts.

    `steps` are the Python programs that the user has named, and `helpers` are other Python files of the job, which a
    step may start. The job may import `modules` although no source names them. `code` has the files, by their paths in
    the job, of each language that takes its interpreter from conda-forge. Shell scripts and Makefiles of the job seem
    to start the `programs`; that is None if the job has no such file. `command_folders` has the folder on this machine
    of each program that is not written in Python, by its path in the job, and `step_paths` names those of them that
    are steps. An earlier run has tried to load the `r_packages`. A step builds `own_package`.

    A web app also gets the `packages` that its framework is known by, does without the `unneeded` ones although its
    project lists them, and runs only on a version that the `pythons` allow. Its Python `follows_pins`, as
    `choose_python` describes; that of a job does not, so that the job keeps its results.

    `pins` are the versions of Python packages that were locked before. Unless the job `remembers`, the stored answers
    of the solvers do not count.

    `opened` says of packages in the activated environment whether an earlier run has asked for them. If the run
    `is_observed`, it is repeated here until that is known. The `missed_modules` are those of `modules` that a run has
    really lacked. `locked` has the packages that a lock took from an environment; the job then also gets those that no
    index has, and the `added` ones. The `recalled` ones among `opened` were opened by an earlier command, and not yet
    by this one.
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

    def recall(self, names: Iterable[str]) -> JobNeeds:
        """Return the needs with packages that an earlier command has opened."""
        recalled = frozenset(names).difference(self.opened)
        return self._replace(opened={**dict.fromkeys(sorted(recalled), True), **self.opened}, recalled=recalled)


class LockedPackages(NamedTuple):
    """The interpreters and packages that were locked for a native job.

    `files` are the user's own packages, and are sealed with the job. `dependencies` are local wheels, and are not.
    `versions` has every package, and the interpreters under their names on conda-forge if the job brings them.

    `summary` has the first lines of the command's output, as in ("python", "3.8 with pandas 1.0.3 and 41 more, from
    Pipfile.lock"). The `warnings` are about changed versions and about secrecy, so they are never left out. `private`
    names the packages from a private index, whether they are sealed or not. `local_wheels` has the file names of all
    local wheels, also of those that are too large for `dependencies`.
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
    python: PythonChoice | None = None
    left_out: tuple[str, ...] = ()
    """The requirements that `--nearest-versions` has dropped."""
    local: Mapping[str, str] = {}
    """The versions of the packages whose files come from this machine, because no public index has them."""
    own: frozenset[str] = frozenset()
    """Those of the local packages that may be private. The others were built from public sources."""
    from_source: frozenset[str] = frozenset()
    """Those of `own` that were installed from a public source archive, which another machine can build too."""
    environment: str = ""
    """The digest of the activated environment from which the versions come."""
    is_exact: bool = False
    """Whether the job has all public packages of that environment."""
    lookups: Mapping[str, tuple[str, ...]] = {}
    """How a run asks for each package of that environment that the job lacks, and for each of `own`."""
    spare: tuple[str, ...] = ()
    """The R packages that the job gets if its run probes for them."""
    has_latex: bool = False
    """Whether a project's lock asks for TeX Live, which is then added to these packages."""
