"""Chooses the package versions that were the newest on a given date.

Hiding all later files from the solver does not work: old files have no date, and old versions were often rebuilt later
against system libraries that are still available. The date therefore selects versions, and any build of a selected
version is accepted. A `Search` holds the solver's current solution, and *grants* a request if it still has one then.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import UTC, datetime

from quorate.environments.conda.channel import Build, CondaForge
from quorate.environments.conda.requirement import R_BASE, Requirement
from quorate.environments.conda.search import SUPPORTED, Search, SolverRequest

LATER_VERSIONS_MAX = 6
ROUNDS_MAX = 4
MIGRATION_S = 183 * 24 * 3600
"""conda-forge takes up to about half a year to build its packages for a new version of an interpreter."""
_END_OF_OLDEST_R_S = int(datetime(2020, 6, 1, tzinfo=UTC).timestamp())
"""Builds up to this time always count as old enough. Otherwise a project from before then would find no package for its
date, and would build all of them from source."""
_YEAR_OF_R = {"3.3": 2016, "3.4": 2017, "3.5": 2018, "3.6": 2019, "4.0": 2020, "4.1": 2021, "4.2": 2022, "4.3": 2023}
"""The year of each R release, which comes in spring. The channel's files for these have no date, or a later one."""


def release_times(builds: Sequence[Build], *, by_minor: bool = False) -> dict[str, int]:
    """Return when each version was first built, the lowest version first."""
    times: dict[str, int] = {}
    for build in builds:
        version = build.minor if by_minor else build.version
        times[version] = min(times.get(version, build.time_s), build.time_s)
    if by_minor and builds and builds[0].name == R_BASE:
        times |= {minor: _end_of_april(year) for minor, year in _YEAR_OF_R.items() if minor in times}
    return times


def _end_of_april(year: int) -> int:
    return int(datetime(year, 4, 30, tzinfo=UTC).timestamp())


def _list_in_use(channel: CondaForge, allowed: Sequence[Build], time_s: int) -> list[Build]:
    """Return a build of the interpreter's minor version at `time_s`, preceded by the previous one if it was new."""
    times = release_times(channel.builds_of(allowed[0].name), by_minor=True)
    builds = list({build.minor: build for build in allowed}.values())
    current = max((place for place, one in enumerate(builds) if times[one.minor] <= time_s), default=0)
    is_young = time_s - times[builds[current].minor] < MIGRATION_S
    return builds[max(0, current - is_young) : current + 1]


def list_too_late(channel: CondaForge, packages: Sequence[Requirement], r_spec: str, time_s: int) -> Iterator[str]:
    """Yield the packages that conda-forge has, but not in a version from about `time_s` for the R of that time.

    Using a later build would bring in another R, or newer dependencies that break the packages of that time.
    """
    allowed = [one for one in channel.builds_of(R_BASE) if one.matches(r_spec) and one.matches(SUPPORTED[R_BASE])]
    in_use = _list_in_use(channel, allowed, time_s) if allowed else []
    last_s = max(time_s + MIGRATION_S, _END_OF_OLDEST_R_S)
    for package in packages:
        builds = [one for one in channel.builds_of(package.name) if one.matches(package.spec)]
        times = release_times(builds)
        if builds and not any(times[one.version] <= last_s and any(map(one.runs_on, in_use)) for one in builds):
            yield package.name


def bound_by_pins(search: Search, pinned: Collection[str]) -> None:
    """Limit the R packages that nobody requested to the versions of the day when the newest pinned one appeared.

    A version that replaces an old pin may need packages that the lock file lacks, and fail with their newest versions.
    """
    builds = [one for one in search.solution.values() if one.name in pinned and one.interpreter == R_BASE]
    if times_s := [release_times(search.channel.builds_of(one.name))[one.version] for one in builds]:
        DatedVersions(search, max(times_s), search.roots).bound_packages(R_BASE, ())


class DatedVersions:
    """Adds the version limits for a date to a search that already satisfies the project's pinned versions."""

    def __init__(self, search: Search, time_s: int, exempt: Collection[str] = ()) -> None:
        self._search = search
        self._channel = search.channel
        self._time_s = time_s
        self._bounded = set(exempt)

    def choose_interpreter(self, allowed: Sequence[Build], packages: Collection[str]) -> None:
        """Pin the interpreter to the minor version of the date, or to the nearest that has the `packages`.

        Only the `allowed` builds are considered.
        """
        name = allowed[0].name
        last_builds = {build.minor: build for build in allowed}
        minors = list(last_builds)
        in_use = _list_in_use(self._channel, allowed, self._time_s)
        current = minors.index(in_use[-1].minor)
        is_young = len(in_use) > 1

        def rank(place: int) -> tuple[int, ...]:
            versions = [self._split_versions(package, last_builds[minors[place]], self._time_s) for package in packages]
            missing = sum(not earlier and not later for earlier, later in versions)
            if place == current or (is_young and place == current - 1):
                return missing, 0, sum(not earlier for earlier, _ in versions), current - place
            return missing, 1, abs(place - current), place

        ranked = sorted(range(len(minors)), key=rank)
        self._search.grant_what_fits([SolverRequest(name, [f"{name} {minors[place]}.*" for place in ranked])])

    def bound_packages(self, interpreter: str, named: Sequence[str]) -> None:
        """Limit the `named` packages to the versions of the date, then their dependencies for the interpreter."""
        if interpreter == R_BASE:
            self._bound_r_packages()
            self._bound_pandoc()
            return
        pending = [name for name in named if name in self._search.solution]
        for _ in range(ROUNDS_MAX + 1):
            solution = self._search.solution
            pending = [
                name for name in pending if solution[name].interpreter == interpreter and name not in self._bounded
            ]
            self._bound(dict.fromkeys(pending, self._time_s))
            pending = sorted(self._search.solution)

    def _bound_r_packages(self) -> None:
        """Limit each R package after the packages that depend on it, and to a date no earlier than theirs.

        conda-forge omits most of the version bounds that R checks when it loads a package. A package that had to be
        newer than the date would therefore not load with dependencies from that date.
        """
        while True:
            packages = [one for one in self._search.solution.values() if one.interpreter == R_BASE]
            waiting = [one for one in packages if one.name not in self._bounded]
            if not waiting:
                return
            needed = {name for one in waiting for name, _ in one.depends}
            pending = sorted(one.name for one in waiting if one.name not in needed) or [waiting[0].name]
            times_s = dict.fromkeys(pending, self._time_s)
            for one in packages:
                for name in times_s.keys() & dict(one.depends).keys():
                    times_s[name] = max(times_s[name], release_times(self._channel.builds_of(one.name))[one.version])
            self._bound(times_s)

    def _bound_pandoc(self) -> None:
        """Limit pandoc to the date, as old filters and templates break with a new one. Typst needs a recent pandoc."""
        if "pandoc" in self._search.solution and "typst" not in self._search.roots:
            times = release_times(self._channel.builds_of("pandoc"))
            count = sum(time_s <= self._time_s for time_s in times.values())
            versions = list(times)[max(0, count - 1) :][:LATER_VERSIONS_MAX]
            self._search.grant_what_fits(
                [SolverRequest("pandoc", [f"pandoc <={one}" for one in versions], installs=False)]
            )

    def _bound(self, times_s: Mapping[str, int]) -> None:
        self._channel.load(times_s)
        self._search.grant_what_fits([self._limit_for(name, time_s) for name, time_s in times_s.items()])
        self._bounded.update(times_s)

    def is_later(self, build: Build) -> bool:
        """Return whether the build's version (for an interpreter, its minor version) appeared after the date."""
        by_minor = not build.interpreter
        times = release_times(self._channel.builds_of(build.name), by_minor=by_minor)
        return times.get(build.minor if by_minor else build.version, 0) > self._time_s

    def _limit_for(self, name: str, time_s: int) -> SolverRequest:
        solution = self._search.solution
        earlier, later = self._split_versions(name, solution[solution[name].interpreter], time_s)
        versions = (*earlier[-1:], *later[:LATER_VERSIONS_MAX])
        return SolverRequest(name, [f"{name} <={version}" for version in versions], installs=False)

    def _split_versions(self, name: str, interpreter: Build, time_s: int) -> tuple[list[str], list[str]]:
        """Return the package's versions for the interpreter, split into those up to `time_s` and those after it."""
        builds = self._channel.builds_of(name)
        times = release_times(builds)
        versions = list(dict.fromkeys(build.version for build in builds if build.runs_on(interpreter)))
        count = max((place + 1 for place, version in enumerate(versions) if times[version] <= time_s), default=0)
        return versions[:count], versions[count:]
