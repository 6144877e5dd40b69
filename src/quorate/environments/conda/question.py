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
    """A job cannot get what conda would take from a channel. With `--nearest-versions`, conda-forge replaces it."""

    def __init__(self, cause: str, source: str, fix: str) -> None:
        super().__init__(cause, field=source, fix=Fix(f"{fix}, or add ", NEAREST, " to use only conda-forge"))


class Question(msgspec.Struct, frozen=True):
    """The input of the conda solver.

    There is one requirement for each name. `python_if_brought` is the version that Python must have if another package
    needs it. `times_s` has, by interpreter, the time whose versions are taken where nothing is pinned.

    `may_be_foreign` says that the requirements are an export of an environment that may have had Anaconda's builds.
    With `is_explicit`, they name the exact files of a working environment. `recorded_r` has the minor version of R that
    saved each notebook, by its path.

    A `buildable` package may be left out, because the job can build it. The `excluded` ones are never taken, also not
    as dependencies. Those among them that are `built` get their system libraries and the tools for building. With
    `has_compilers`, the job itself gets compilers. With `has_tools`, only its builds of Python packages get them.
    A package in `accepts_later` is taken even if conda-forge got it only long after the date.

    `channels` is unset if the project names none that conda-forge does not stand for, so it keeps its stored answers.
    So is `preferred` if there are no installed versions to keep.
    """

    requirements: tuple[Requirement, ...]
    python_if_brought: Requirement | None = None
    times_s: dict[str, int] = {}
    nearest: bool = False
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
    """A `pin` that has given way to another `version`. That is empty if the package is left out."""

    pin: Requirement
    version: str


class Answer(msgspec.Struct, frozen=True):
    """The packages that the conda solver has chosen.

    `for_python` names the packages that are for Python, and `unfitting` the optional ones that exist but were left out.
    `released_s` says when conda-forge first had the chosen version of each package that was asked for. With
    `has_other_builds`, some build that a pin names was not taken.

    `unmet` are the buildable packages that were left out, and `too_late` those of them that conda-forge got only long
    after the date. `tools` are the further packages that builds need, and `r_depends` has the R packages on which each
    chosen one depends directly.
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
