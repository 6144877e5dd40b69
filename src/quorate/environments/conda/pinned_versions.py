"""Satisfies a project's pinned versions, or with `--nearest-versions` replaces each unavailable one by the nearest. A
`Search` holds the solver's current solution. To *grant* a request is to add it there, if a solution still exists."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from itertools import zip_longest

from quorate.environments.conda.channel import Build
from quorate.environments.conda.requirement import PYTHON, R_BASE, UNAVAILABLE_FIX, Requirement
from quorate.environments.conda.search import OLDEST_R, Search, SolverRequest
from quorate.environments.conda.system_packages import is_system_package
from quorate.environments.version_options import NEAREST, UnmetPin
from quorate.errors import Fix, MissingPackage
from quorate.files.file_formatting import some
from quorate.model.locks.environment_lock import PYTHON_VERSIONS

ALTERNATIVES_MAX = 12


class PinnedVersions:
    """Adds the non-optional requirements to a search. `nearest` is `--nearest-versions`.

    A `buildable` requirement is skipped if it conflicts, because the job can build that package from source.
    """

    def __init__(
        self, search: Search, requirements: Sequence[Requirement], nearest: bool, buildable: Collection[str] = ()
    ) -> None:
        self._buildable = buildable
        self._search = search
        self._title = search.channel.title
        self._requirements = {one.name: one for one in requirements}
        self._nearest = nearest

    def grant(self) -> None:
        """Add all requirements to the search. Raises UnmetPin, or MissingPackage if no version of a package fits."""
        requirements = list(self._requirements.values())
        for one in requirements:
            if one.need == "required" and one.name not in self._buildable and not self.usable_builds(one.name):
                message = one.if_missing or f"{self._title} has no package {one.name}"
                error = UnmetPin if one.version else MissingPackage
                raise error(message, field=one.source or "dependencies", fix=UNAVAILABLE_FIX)
        if self._search.grant_all([self._exact_request(one) for one in requirements]):
            return
        if self._nearest:  # add required packages first, so that no pin can exclude one
            required = [SolverRequest(one.name, [one.name]) for one in requirements if one.need == "required"]
            self._grant_or_raise([want for want in required if want.name not in self._buildable])
            self._search.grant_what_fits([want for want in required if self.usable_builds(want.name)])
        self._grant_stage([one for one in requirements if one.name in (PYTHON, R_BASE)])
        packages = [one for one in requirements if one.name not in (PYTHON, R_BASE)]
        self._grant_stage(sorted(packages, key=lambda one: (is_system_package(one.name), one.need != "required")))

    def usable_builds(self, name: str) -> list[Build]:
        builds = self._search.channel.builds_of(name)
        if name in self._requirements and self._requirements[name].is_from_pypi:
            return [build for build in builds if build.interpreter == PYTHON]
        supported = self._search.supported
        return [build for build in builds if name not in supported or build.matches(supported[name])]

    def _grant_stage(self, requirements: Sequence[Requirement]) -> None:
        wants = [self._flexible_request(one) for one in requirements]
        firm = [want for want in wants if not self._nearest and want.name not in self._buildable]
        if lacking := [self._requirements[want.name] for want in firm if not want.specs and want.installs]:
            raise self._explain(lacking[0], lacking[1:])
        self._grant_or_raise(firm)
        self._search.grant_what_fits([want for want in wants if want not in firm])

    def _grant_or_raise(self, wants: Sequence[SolverRequest]) -> None:
        for want in self._search.grant_each(wants):
            raise self._explain(self._requirements[want.name], ())

    def _exact_request(self, one: Requirement) -> SolverRequest:
        exists = one.need == "constraint" or any(build.matches(one.spec) for build in self.usable_builds(one.name))
        return SolverRequest(one.name, [one.spec] if exists else [], one.need != "constraint")

    def _flexible_request(self, one: Requirement) -> SolverRequest:
        """Return a request for the pinned version that accepts another build if the named one is unavailable.

        With `--nearest-versions`, it also accepts other versions.
        """
        builds = self._fitting_builds(one.name)
        specs = [one.spec] if "*" in one.build else list(dict.fromkeys([one.spec, one.version_spec]))
        if one.need != "constraint" or self._nearest:
            specs = [spec for spec in specs if any(build.matches(spec) for build in builds)]
        # The solver chooses the version of a system library that is not required, to fit the other packages.
        if self._nearest and one.version and not (is_system_package(one.name) and one.need != "required"):
            specs += [f"{one.name} =={version}" for version in nearest_versions(one, builds)[:ALTERNATIVES_MAX]]
        if self._nearest and builds and not is_system_package(one.name):
            specs.append(one.name)
        return SolverRequest(one.name, list(dict.fromkeys(specs)), one.need != "constraint")

    def _pinned_interpreter(self, name: str) -> Build | None:
        """Return the interpreter for which `name` is a package, if the project has fixed its minor version."""
        builds = self._search.channel.builds_of(name)
        pin = self._requirements.get(builds[-1].interpreter) if builds else None
        is_fixed = pin and re.fullmatch(r"==[\w.]+|\d+\.\d+[\d.]*\*", pin.version)
        return self._search.solution.get(pin.name) if pin and is_fixed else None

    def _fitting_builds(self, name: str) -> list[Build]:
        interpreter = self._pinned_interpreter(name)
        if not interpreter:
            return self.usable_builds(name)
        allowed = self._requirements[interpreter.name].version_spec
        same_minor = [one for one in self.usable_builds(interpreter.name) if one.minor == interpreter.minor]
        choices = {one.version: one for one in same_minor if one.matches(allowed)} or {"": interpreter}
        ends = [next(iter(choices.values())), next(reversed(choices.values()))]
        return [build for build in self.usable_builds(name) if any(map(build.runs_on, ends))]

    def _explain(self, one: Requirement, others: Sequence[Requirement]) -> MissingPackage:
        builds = self._fitting_builds(one.name)
        interpreter = self._pinned_interpreter(one.name)
        target = f" for {self._requirements[interpreter.name].title} {interpreter.minor}" if interpreter else ""
        minors = {build.minor for build in builds}
        fix = Fix("add ", NEAREST, " to accept the nearest available versions, or change the pins")
        if any(build.matches(one.spec if "*" in one.build else one.version_spec) for build in builds):
            message = f"{self._title} has {one.shown}, but no build of it fits the other packages and a job's machine"
        elif one.name == PYTHON and not any(minor in one.version for minor in (*PYTHON_VERSIONS, *minors)):
            message = f"a job cannot run {one.shown}, only {PYTHON_VERSIONS[0]} to {PYTHON_VERSIONS[-1]}"
        elif one.name == R_BASE and one.is_exact and _numbers_of(one.version) < _numbers_of(OLDEST_R):
            message = f"a job cannot run {one.shown}, only {OLDEST_R} and later"
        elif builds:
            wanted = f"{one.shown} {one.build}" if "*" in one.build else one.shown
            nearest = ", ".join(map(one.format_version, nearest_versions(one, builds)[:3]))
            message = f"{self._title} has no {wanted}{target}; it has {nearest}"
        else:
            message = f"{self._title} has no version of {one.title}{target}"
            if one.need != "required" and not others:
                fix = Fix("add ", NEAREST, " to run without it, or remove it from the file")
        if others:
            message += f"; it also lacks {some([other.shown for other in others], 3)}"
        if self._nearest or not any(other.version or other.need == "declared" for other in self._requirements.values()):
            return MissingPackage(message, field=one.source or "dependencies", fix=UNAVAILABLE_FIX)
        return UnmetPin(message, field=one.source or "dependencies", fix=fix)


def nearest_versions(pin: Requirement, builds: Sequence[Build]) -> list[str]:
    """Return the versions of `builds`, ordered by distance from the pin.

    A version is nearer if it shares more leading components with the pin, and then if the next differs less. The newer
    version wins a tie, because it has all features of the pinned one. For an interpreter, only the three nearest
    versions and the nearest of each minor version are listed.
    """
    first_version = re.search(r"\d[\w.]*", pin.version)
    wanted = _numbers_of(first_version[0] if first_version else "")

    def distance(version: str) -> tuple[int, ...]:
        numbers = _numbers_of(version)
        for place, (have, want) in enumerate(zip_longest(numbers, wanted, fillvalue=0)):
            if have != want:
                rest = [number if have > want else -number for number in (*numbers[place + 1 :], 0, 0, 0)]
                return -place, abs(have - want), have < want, *rest
        return (-len(version),)

    versions = sorted(dict.fromkeys(build.version for build in builds), key=distance)
    if pin.name not in (PYTHON, R_BASE):
        return versions
    nearest_of_minor = {tuple(_numbers_of(version)[:2]): version for version in reversed(versions)}
    return [version for place, version in enumerate(versions) if place < 3 or version in nearest_of_minor.values()]


def _numbers_of(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]
