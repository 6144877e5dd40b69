"""Makes a solution satisfy the version bounds that conda-forge's index omits, by reading them from the packages. A
`Search` holds the solver's current solution. Its `grant_all` adds requests if they all fit, and says whether they
did."""

from __future__ import annotations

import os
import re
import tarfile
import zipfile
from collections.abc import Collection, Iterator
from contextlib import suppress

from quorate.environments.conda.channel import Build
from quorate.environments.conda.dated_versions import LATER_VERSIONS_MAX
from quorate.environments.conda.r_description import list_dependencies, read_fields
from quorate.environments.conda.requirement import R_BASE, Requirement, r_requirement
from quorate.environments.conda.search import Search, SolverRequest
from quorate.errors import InvalidField, QuorateError
from quorate.execute.native.conda_unpack import read_file
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.cache import for_each
from quorate.execute.packages.file_store import NotFetched
from quorate.execute.waiting import run_blocking
from quorate.model.units import MIB

CHANGES_MAX = 40
DOWNLOADS_AT_ONCE = 6
_RCPP_1_0_7_S = 1_625_700_000
"""The release time of Rcpp 1.0.7 (July 2021). Packages compiled since then call functions that older Rcpp lacks."""
LIBRARY_BYTES_MAX = 64 * MIB
_LOADABLE = {"libgfortran >=3.0": "libgfortran 3.*", "icu": "icu 58.*"}
"""Old builds declare that any version of these libraries works, but can load only the version given here."""
ARCHIVE_ERRORS = (OSError, EOFError, ValueError, tarfile.TarError, zipfile.BadZipFile)


class RBounds:
    """Enforces the minimum versions of dependencies that R checks when it loads a package.

    It does not change `pinned` packages, and ignores `excluded` ones.
    """

    def __init__(self, search: Search, pinned: Collection[str], excluded: Collection[str]) -> None:
        self._search = search
        self._pinned = pinned
        self._excluded = excluded
        self._bounds: dict[tuple[str, str, int], list[Requirement]] = {}

    def meet(self) -> None:
        """Upgrade each too-old dependency, or else downgrade its dependent. If both fail, R reports it in the run."""
        for _ in range(CHANGES_MAX):
            if not any(self._repair(build, needed) for build, needed in self._list_unmet()):
                return

    def _repair(self, build: Build, needed: Requirement) -> bool:
        search = self._search
        r_base = search.solution[R_BASE]
        same_r = SolverRequest(R_BASE, [f"{R_BASE} {r_base.minor}.*"], installs=False)
        builds = (one for one in search.channel.builds_of(needed.name) if one.runs_on(r_base))
        for version in [*dict.fromkeys(one.version for one in builds if one.matches(needed.spec))][:LATER_VERSIONS_MAX]:
            later = [
                SolverRequest(needed.name, [spec], installs=False)
                for spec in (needed.spec, f"{needed.name} <={version}")
            ]
            if search.grant_all([same_r, *later], unbounded=needed.name):
                return True
        return search.grant_all([same_r, SolverRequest(build.name, [f"{build.name} <{build.version}"], installs=False)])

    def _list_unmet(self) -> Iterator[tuple[Build, Requirement]]:
        """Yield each build with a bound that it misses. Only builds with outdated dependencies are downloaded."""
        channel = self._search.channel
        solution = sorted(self._search.solution.items())
        builds = {name: one for name, one in solution if one.interpreter == R_BASE and name not in self._excluded}
        channel.load(builds)
        outdated = {name for name, one in builds.items() if one.order < channel.builds_of(name)[-1].order}
        suspects = [
            one
            for one in builds.values()
            if any(name in outdated and {name, one.name}.difference(self._pinned) for name, _ in one.depends)
        ]
        if unread := [one for one in suspects if (one.name, one.version, one.time_s) not in self._bounds]:
            self._read_bounds(unread)
        for one in suspects:
            for needed in self._bounds[one.name, one.version, one.time_s]:
                if needed.name in builds and not builds[needed.name].matches(needed.spec):
                    yield one, needed

    def _read_bounds(self, builds: list[Build]) -> None:
        async def read(build: Build) -> None:
            bounds = self._bounds[build.name, build.version, build.time_s] = []
            content = await _read_file(self._search, build, "DESCRIPTION", MIB)
            fields = read_fields(content.decode(errors="replace"))
            with suppress(InvalidField):
                if build.time_s > _RCPP_1_0_7_S and "Rcpp" in list_dependencies(fields, ["LinkingTo"], build.name):
                    bounds.append(r_requirement("Rcpp", "optional", "", ">=1.0.7"))
                stated = list_dependencies(fields, ("Depends", "Imports"), build.name)
                bounds += (r_requirement(name, "optional", "", one) for name, one in stated.items() if ">" in one)

        run_blocking(for_each(builds, read, DOWNLOADS_AT_ONCE))


def add_linked_libraries(search: Search, name: str) -> None:
    """Limit an old build's libraries to the versions that it was linked with, or else upgrade it if it is for R."""
    build = search.solution.get(name)
    if not build or search.grant_all(_library_requests(search, build)) or build.interpreter != R_BASE:
        return
    for later in search.channel.builds_of(name):
        if later.order > build.order and later.runs_on(search.solution[R_BASE]):
            request = SolverRequest(name, [f"{name} =={later.version}"], installs=False)
            if search.grant_all([request, *_library_requests(search, later)], unbounded=name):
                return


def _library_requests(search: Search, build: Build) -> list[SolverRequest]:
    specs = {name: _LOADABLE[spec] for name, spec in build.depends if spec in _LOADABLE}
    if "icu" in specs and build.interpreter == R_BASE:  # builds of the same day may link different versions
        library = run_blocking(_read_file(search, build, r"libs/[^/]+\.so", LIBRARY_BYTES_MAX))
        if linked := re.search(rb"libicuuc\.so\.(\d{2})", library):
            specs["icu"] = f"icu {linked[1].decode()}.*"
    return [SolverRequest(name, [spec], installs=False) for name, spec in specs.items()]


async def _read_file(search: Search, build: Build, pattern: str, bytes_max: int) -> bytes:
    """Return a file from an R package, or b"" if the package is missing or damaged, which is reported later.

    Any other download error is raised, because a temporary failure must not change the chosen versions.
    """
    try:
        path = await NativeStore().files.fetch(search.channel.describe(build))
    except NotFetched as error:
        if not error.is_missing:
            raise
        return b""
    with suppress(QuorateError, *ARCHIVE_ERRORS):
        return read_file(os.fspath(path), f"lib/R/library/[^/]+/{pattern}", bytes_max)
    return b""
