"""Completes a conda solution with R packages that are built from source.

conda-forge's build is used if it has the required version, unless the requested source `is_binding`. Any other package
is built from a source archive, which may name further dependencies, so the solver runs again until no new ones appear.
An unavailable package is left out, together with its dependents. A pinned version is passed to the solver only once a
solution includes its package.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from graphlib import CycleError, TopologicalSorter
from typing import NamedTuple

from msgspec.structs import replace

from quorate.environments.conda.channel import allows_version
from quorate.environments.conda.question import Answer, Question
from quorate.environments.conda.r_description import SourceRequest
from quorate.environments.conda.r_repositories import compare_with_cran
from quorate.environments.conda.r_sources import FoundSource, SourceFinder
from quorate.environments.conda.r_versions import UnmetInstalled, without_unused_pins
from quorate.environments.conda.requirement import R_BASE, Requirement, r_requirement
from quorate.environments.conda.summary import format_day
from quorate.environments.failed_builds import build_unless_failed, has_failed
from quorate.environments.version_options import NEAREST, Mismatch, UnmetPin
from quorate.errors import Fix, MissingPackage, UserError
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.install import install_root
from quorate.execute.native.package_builds import BuildFailed, BuildProgress, BuildRecipe, gather_or_cancel
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.cache import for_each
from quorate.execute.waiting import run_blocking
from quorate.files.file_formatting import some
from quorate.files.user_notes import VersionNote
from quorate.model.locks.environment_lock import CondaPackage
from quorate.model.locks.source_lock import BUILDS_MAX, ORIGIN_TITLES, PackageBuild, select_for_build

DOWNLOADS_AT_ONCE = 6
CAUSES_MAX = 2  # the most causes that one warning quotes
_BH = "r-bh"  # R's package of the Boost C++ headers


class WithSources(NamedTuple):
    """The solver's `answer` without the omitted packages, and the `builds` from source in dependency order."""

    answer: Answer
    builds: tuple[PackageBuild, ...]
    warnings: tuple[str, ...]


class _NeedsLater(Exception):
    """Raised with (names, cause) if sources from the requested date fail, but conda-forge has later versions."""


class SourcePackages:
    """Finds and builds the R packages that a solution lacks. `wishes` says, by conda name, where to get the source of
    each package that may be needed."""

    def __init__(
        self,
        question: Question,
        wishes: Mapping[str, SourceRequest],
        note: Callable[[str], None],
        solve: Callable[[Question], Answer],
    ) -> None:
        self._question = question
        self._solve = solve
        self._day = format_day(question.times_s[R_BASE]) if R_BASE in question.times_s else ""
        self._stated_sources = wishes
        self._sources = dict(wishes)
        self._too_late: set[str] = set()  # packages that conda-forge added long after the requested date
        self._asked = without_unused_pins(question)
        self._buildable = set(self._asked.buildable)
        self._requirements = {one.name: one for one in self._asked.requirements}
        self._pins = {one.name: one for one in question.requirements if one.name not in self._requirements}
        self._roots = set(self._requirements)
        self._compared: set[str] = set()
        self._note = note
        self._store = NativeStore()
        self._found: dict[str, FoundSource] = {}
        self._lacking: dict[str, UserError] = {}
        self._results: dict[str, CondaPackage] = {}

    def complete(self, answer: Answer) -> WithSources:
        """Find and build what `answer` lacks. Raises a UserError if a package that the code loads is unavailable."""
        try:
            return self._complete(answer)
        except _NeedsLater as needed:
            names, cause = needed.args
            question = replace(self._question, accepts_later=(*self._question.accepts_later, *names))
            later = SourcePackages(question, self._stated_sources, self._note, self._solve)
            done = later.complete(self._solve(without_unused_pins(question)))
            if not (taken := [one.package for one in done.answer.packages if one.package in names]):
                return done
            message = f"builds of {some(taken)} from conda-forge take the place of the sources of {self._day}"
            return done._replace(warnings=(VersionNote(f"{message}: {cause}", message), *done.warnings))

    def _complete(self, answer: Answer) -> WithSources:
        answer = self._drop_unneeded(self._settle(answer))
        needs = self._list_needs(answer)
        self._leave_out_dependents(needs)
        order = [name for name in needs if name in self._found and name not in self._lacking]
        if order:
            run_blocking(self._build_all(answer, order, needs))
            self._leave_out_dependents(needs)
        builds = tuple(
            PackageBuild(self._found[name].archive, needs[name], (), result.sha256, result.size_bytes)
            for name in order
            if (result := self._results.get(name))
        )
        packages = tuple(one for one in answer.packages if one.package not in self._lacking)
        return WithSources(replace(answer, packages=packages), builds, (*self._warn(), *self._warn_of_detours()))

    def _settle(self, answer: Answer) -> Answer:
        """Add the pins and find the sources that the solution needs, and solve again until nothing changes."""
        finder = self._make_finder(answer)
        while True:
            self._take_pins(answer)
            self._compare_repositories()
            self._too_late.update(answer.too_late)
            new = [name for name in answer.unmet if name not in self._found and name not in self._lacking]
            run_blocking(for_each(new, partial(self._find, finder), DOWNLOADS_AT_ONCE))
            for found in [self._found[name] for name in new if name in self._found]:
                self._add_dependencies(found)
            self._keep_pinned_boost(answer)
            if len(self._found) > BUILDS_MAX:
                message = "the job needs too many packages that conda-forge lacks"
                raise MissingPackage(message, field="dependencies", limit=str(BUILDS_MAX), fix=Fix("add ", NEAREST))
            question = self._next_question()
            if question == self._asked:
                return answer
            self._asked = question
            answer = self._solve(question)
            if (other := self._make_finder(answer)).release != finder.release:  # a dependency needs another R
                finder = other
                self._forget_unfit(finder)

    def _take_pins(self, answer: Answer) -> None:
        for_r = {name for names in answer.r_depends.values() for name in names}
        for name in [one.package for one in answer.packages if one.package in self._pins]:
            self._take_pin(name)
            if name not in for_r:  # a package for another language needs it
                self._roots.add(name)

    def _take_pin(self, name: str) -> None:
        self._requirements[name] = replace(self._pins.pop(name), need="declared")
        self._buildable.add(name)

    def _compare_repositories(self) -> None:
        """Compare the packages in the project's recorded repositories with CRAN's. conda-forge builds from CRAN, so its
        build can replace a package only if the two are the same."""
        groups: dict[tuple[str, bool], list[str]] = {}
        for name in sorted(self._buildable - self._compared):
            source = self._sources[name]
            for address in () if source.is_binding or source.reference else source.addresses:
                groups.setdefault((address, bool(source.recorded)), []).append(name)
        for (address, is_doubtful), names in groups.items():
            sources = {name: self._sources[name] for name in names if name not in self._compared}
            versions = {source.package: source.version for source in sources.values()}
            verdicts = compare_with_cran(address, versions, is_doubtful=is_doubtful)
            for name, source in sources.items():
                if verdicts[source.package] == "unknown":
                    continue
                self._compared.add(name)
                self._sources[name] = replace(source, addresses={}, recorded="")
                if verdicts[source.package] == "different":
                    title = source.addresses[address]
                    own = replace(source, addresses={address: title}, recorded=title)
                    self._sources[name] = replace(own, is_binding=not self._question.nearest)
        self._compared |= self._buildable

    def _drop_unneeded(self, answer: Answer) -> Answer:
        """Drop the packages that were needed only by versions that are no longer in the solution."""
        needs = self._list_needs(answer)
        unneeded = self._buildable - self._roots.union(*(needs.get(name, ()) for name in self._roots))
        self._buildable -= unneeded
        for name in unneeded:
            self._found.pop(name, None)
            self._lacking.pop(name, None)
        return replace(
            answer,
            packages=tuple(one for one in answer.packages if one.package not in unneeded),
            r_depends={name: names for name, names in answer.r_depends.items() if name not in unneeded},
            changed_pins=tuple(one for one in answer.changed_pins if one.pin.name not in unneeded),
        )

    def _forget_unfit(self, finder: SourceFinder) -> None:
        """Forget the sources that were chosen for another version of R."""
        for name, found in list(self._found.items()):
            if not finder.fits(found) or (found.archive.origin == "bioconductor" and not self._sources[name].release):
                del self._found[name]

    def _make_finder(self, answer: Answer) -> SourceFinder:
        r_version = next(one.version for one in answer.packages if one.package == R_BASE)
        return SourceFinder(self._store.files, r_version, self._day)

    async def _find(self, finder: SourceFinder, name: str) -> None:
        one, source = self._requirements[name], self._sources[name]
        if one.version.startswith("==") and not source.version:
            source = replace(source, version=one.format_version(one.version[2:]))
        try:
            found = await finder.find(source, one.version)
            if not allows_version(one.version, found.archive.version):
                message = f"the source of {one.title} has version {found.archive.version}"
                raise MissingPackage(
                    f"{message}, but {one.source} needs {one.version}", fix="pin a version that fits, as renv.lock does"
                )
            self._found[name] = found
        except UserError as error:
            self._lacking[name] = error

    def _add_dependencies(self, found: FoundSource) -> None:
        remotes = {source.package: source for source in found.remotes}
        for package, bound in found.depends.items():
            one = r_requirement(package, "optional", found.archive.package, bound)
            if one.name in self._pins:
                self._take_pin(one.name)
            known = self._requirements.get(one.name)
            if package in remotes and self._sources.get(one.name, SourceRequest(package)) == SourceRequest(package):
                self._sources[one.name] = remotes[package]
                self._found.pop(one.name, None)
            if one.name == R_BASE or (known and known.version and known.need != "constraint"):
                continue
            self._buildable.add(one.name)
            version = known.version if known and known.version else one.version
            self._requirements[one.name] = replace(known, version=version) if known else one
            self._sources.setdefault(one.name, SourceRequest(package))
            if self._requirements[one.name].need != "required":  # the solver could drop an optional one
                self._requirements[one.name] = replace(self._requirements[one.name], need="declared")

    def _keep_pinned_boost(self, answer: Answer) -> None:
        """Build the pinned BH (Boost) from source, as old C++ fails with a newer one. BH has only headers, so it cannot
        conflict with conda-forge's compiled packages."""
        is_changed = any(one.pin.name == _BH for one in answer.changed_pins)
        if is_changed and _BH in self._buildable and any("BH" in found.depends for found in self._found.values()):
            self._sources[_BH] = replace(self._sources[_BH], is_binding=True)

    def _next_question(self) -> Question:
        binding = (name for name in self._buildable if self._sources[name].is_binding)
        return replace(
            self._question,
            requirements=tuple(self._requirements[name] for name in sorted(self._requirements)),
            buildable=tuple(sorted(self._buildable)),
            excluded=tuple(sorted({*binding, *self._found, *self._lacking})),
            built=tuple(sorted(self._found)),
        )

    def _list_needs(self, answer: Answer) -> dict[str, tuple[str, ...]]:
        """Return each R package's direct and indirect R dependencies. A package's key follows those of its
        dependencies."""
        direct = {name: set(names) for name, names in answer.r_depends.items()}
        for name, found in self._found.items():
            direct[name] = {r_requirement(package, "optional", "").name for package in found.depends} - {R_BASE}
        needs: dict[str, tuple[str, ...]] = {}
        try:
            for name in TopologicalSorter({name: sorted(direct[name]) for name in sorted(direct)}).static_order():
                needs[name] = tuple(sorted({each for one in direct.get(name, ()) for each in (one, *needs[one])}))
        except CycleError as error:
            message = f"the R packages {some(sorted(set(error.args[1])))} depend on each other"
            raise MissingPackage(message, field="dependencies", fix="pin other versions of them") from None
        return needs

    def _leave_out_dependents(self, needs: Mapping[str, tuple[str, ...]]) -> None:
        """Mark the dependents of unavailable packages as unavailable. Raise a UserError if a required one is
        affected."""
        installed = [
            name for name in sorted(self._lacking.keys() & self._buildable) if self._sources[name].is_installed
        ]
        if installed:
            raise UnmetInstalled({name: self._lacking[name] for name in installed})
        for name, needed in needs.items():
            if causes := [self._lacking[one] for one in needed if one in self._lacking]:
                self._lacking.setdefault(name, causes[0])
        failed = self._too_late & self._lacking.keys()
        if first := sorted(name for name in failed if failed.isdisjoint(needs.get(name, ()))):
            raise _NeedsLater(first, self._lacking[first[0]].message)
        for name, error in sorted(self._lacking.items()):
            if (one := self._requirements.get(name)) and one.need == "required":
                sources = (self._sources[each] for each in self._buildable if self._lacking.get(each) is error)
                fix = error.advice
                if not self._question.nearest and any(source.version and not source.is_binding for source in sources):
                    fix = Fix(fix, "; or add ", NEAREST, " to take other versions from conda-forge")
                elif isinstance(error, BuildFailed) and not (self._day or one.is_exact):
                    fix = Fix(fix, "; or add --as-of commit for the R and the packages of the project's time")
                message = f"the R package {one.shown} cannot be had: {error.message}"
                raise UnmetPin(message, field=one.source or "dependencies", fix=fix)

    async def _build_all(self, answer: Answer, order: list[str], needs: Mapping[str, tuple[str, ...]]) -> None:
        await install_root(self._store, self._note)
        engine = NativeScripts(self._store, 1)
        engine.on_build = BuildProgress(self._note, self._count_missing(answer, order, needs)).add
        builder = engine.make_builder()
        running: dict[str, asyncio.Future[None]] = {}

        async def build(name: str) -> None:
            for needed in running.keys() & needs[name]:
                await running[needed]
            if self._lacking.keys().isdisjoint(needs[name]):
                recipe = self._make_recipe(answer, name, needs[name])
                try:
                    self._results[name] = await build_unless_failed(builder, recipe)
                except BuildFailed as error:
                    self._lacking[name] = error
                    self._leave_out_dependents(needs)

        try:
            running |= {name: asyncio.ensure_future(build(name)) for name in order}
            await gather_or_cancel(list(running.values()))
        finally:
            await engine.close()

    def _make_recipe(self, answer: Answer, name: str, needs: tuple[str, ...]) -> BuildRecipe:
        environment = select_for_build([*answer.packages, *answer.tools, *self._results.values()], needs)
        return BuildRecipe(NEWEST_EDITION.entry(), self._found[name].archive, environment)

    def _count_missing(self, answer: Answer, order: list[str], needs: Mapping[str, tuple[str, ...]]) -> int:
        count = 0
        for name in order:
            recipe = self._make_recipe(answer, name, needs[name])
            if result := recipe.find_result(self._store.files):
                self._results[name] = result
            else:
                count += not has_failed(recipe)
        return count

    def _warn(self) -> Iterable[str]:
        for fix in sorted({error.fix for error in self._lacking.values()}):
            errors = {name: error for name, error in sorted(self._lacking.items()) if error.fix == fix}
            names = [self._requirements.get(name, Requirement(name)).shown for name in errors]
            causes = "; ".join([*dict.fromkeys(error.message for error in errors.values())][:CAUSES_MAX])
            message = f"left out, so the job fails if it loads them: {some(names)}; {causes}; fix: {fix}"
            # The error may quote a log, a path or a mirror, so the text that a bundle records has only the names.
            yield VersionNote(message, f"R packages are left out: {some(names)}", tuple(names[5:]))
        from_git = (found for _, found in sorted(self._found.items()) if "/" in found.archive.reference)
        if partial_sources := [found.archive.package for found in from_git if found.has_submodules]:
            cause = f"the job builds {some(partial_sources)} without the submodules of its git repository"
            yield Mismatch(cause, "install a release of it from a repository, and record that")
        if day := self._day:
            unpinned = (found for name, found in sorted(self._found.items()) if not self._sources[name].version)
            if later := [f"{one.archive.package} {one.archive.version}" for one in unpinned if one.published > day]:
                message = f"no sources of {day} were found that fit, so these are later"
                yield VersionNote(f"{message}: {some(later)}", details=tuple(later[5:]))

    def _warn_of_detours(self) -> Iterable[str]:
        """Warn of the packages that do not come from their recorded repository, and name the source that was used."""
        groups: dict[tuple[str, str], list[str]] = {}
        causes: dict[str, str] = {}
        for name in sorted(self._buildable - self._lacking.keys()):
            source = self._sources[name]
            found = self._found.get(name)
            if found.detour if found else source.recorded:
                used = ORIGIN_TITLES[found.archive.place] if found else "conda-forge"
                groups.setdefault((used, source.recorded), []).append(source.package)
                causes[source.package] = found.detour if found else source.recorded
        for (used, _), names in groups.items():
            # The text that a bundle records omits the cause, which may contain an internal URL.
            public = f"{used} replaces the repository that is recorded for {some(names)}"
            fix = "if that is a mirror of CRAN, add its address to QUORATE_PUBLIC_PACKAGES"
            yield Mismatch(f"{public}: {causes[names[0]]}", fix, public, tuple(names[5:]))


def find_package_name(source: SourceRequest) -> str:
    """Return the name of the package in a git repository, which may differ from the repository's. Raises a
    UserError."""
    finder = SourceFinder(NativeStore().files, "4.0")  # the version of R matters only for Bioconductor
    return run_blocking(finder.find(replace(source, package=""))).archive.package
