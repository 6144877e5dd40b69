"""Defines the input and the output of the conda solver."""

from __future__ import annotations

import msgspec

from quorate.environments.conda.requirement import Requirement
from quorate.environments.version_options import NEAREST, UnmetPin
from quorate.errors import Fix
from quorate.model.locks.environment_lock import CondaPackage


class NamedChannels(msgspec.Struct, frozen=True):
    """The channels of the environment file `source`, in the `order` of their priority. conda-forge is among them.

    `listed` are the file's requirements. `bound` has the channel of each package for which the file names one.
    """

    source: str
    order: tuple[str, ...]
    listed: tuple[Requirement, ...]
    bound: dict[str, str]


class UnusableChannel(UnmetPin):
    """A package is unavailable from the channel that conda would use. `--nearest-versions` uses conda-forge."""

    def __init__(self, cause: str, source: str, fix: str) -> None:
        super().__init__(cause, field=source, fix=Fix(f"{fix}, or add ", NEAREST, " to use only conda-forge"))


class Question(msgspec.Struct, frozen=True):
    """The input of the conda solver, with one requirement for each package name.

    - `python_if_brought`: the version that Python must have if another package depends on it.
    - `times_s`: for each interpreter, the date whose versions are used for unpinned packages.
    - `may_be_foreign`: the requirements were exported from an environment that may have had Anaconda's builds.
    - `is_explicit`: the requirements name the exact files of a working environment.
    - `recorded_r`: the minor version of R that saved each notebook, by path.
    - `buildable`: packages that may be left out, because the job can build them from source.
    - `excluded`: packages that are never taken from a channel, not even as dependencies.
    - `built`: the excluded packages whose system libraries and build tools are needed.
    - `has_compilers`: the job itself gets compilers. `has_tools`: only its builds of Python packages get them.
    - `accepts_later`: packages that are taken even if conda-forge added them long after the date.
    - `channels`, `preferred`: unset if there is only conda-forge, or no installed version, to keep old cache keys.
    """

    requirements: tuple[Requirement, ...]
    python_if_brought: Requirement | None = None
    times_s: dict[str, int] = {}
    nearest: bool = False  # `--nearest-versions`
    may_be_foreign: bool = False
    is_explicit: bool = False
    recorded_r: dict[str, str] = {}
    buildable: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()
    built: tuple[str, ...] = ()
    has_compilers: bool = False
    has_tools: bool = False
    has_python_2: bool = False
    accepts_later: tuple[str, ...] = ()
    channels: NamedChannels | msgspec.UnsetType = msgspec.UNSET
    preferred: dict[str, str] | msgspec.UnsetType = msgspec.UNSET


class ChangedPin(msgspec.Struct, frozen=True):
    """A `pin` that was replaced by another `version`. `version` is empty if the package was left out."""

    pin: Requirement
    version: str


class Answer(msgspec.Struct, frozen=True):
    """The packages that the conda solver has chosen.

    `for_python` names the Python packages, and `unfitting` the optional packages that exist but were left out.
    `released_s` is the time when conda-forge first had the chosen version of each requested package. `has_other_builds`
    means that a build that a pin names was replaced by another.

    `unmet` are the buildable packages that were left out, and `too_late` those among them that conda-forge added long
    after the date. `tools` are the additional packages that builds from source need. `r_depends` maps each chosen R
    package to its direct R dependencies.
    """

    packages: tuple[CondaPackage, ...]
    for_python: tuple[str, ...] = ()
    unfitting: tuple[str, ...] = ()
    released_s: dict[str, int] = {}
    has_other_builds: bool = False
    warnings: tuple[str, ...] = ()
    changed_pins: tuple[ChangedPin, ...] = ()
    unmet: tuple[str, ...] = ()
    too_late: tuple[str, ...] = ()
    tools: tuple[CondaPackage, ...] = ()
    r_depends: dict[str, tuple[str, ...]] = {}
