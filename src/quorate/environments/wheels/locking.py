"""Resolves the packages that a job needs into wheels and conda packages.

uv chooses among wheels only, so it never builds. If it finds no solution, the missing package is supplied in another
way, and uv runs again. A version that the user has specified changes only with `--nearest-versions`. Each `_try_...`
method may change uv's next input (the question), and returns whether it did. To "carry" a package is to send the user's
installed copy as files. A "namesake" is an unrelated package of the same name on another index.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import NamedTuple

from msgspec.structs import replace
from packaging.specifiers import InvalidSpecifier, SpecifierSet
from packaging.version import InvalidVersion, Version

from quorate.environments.conda.needs import CondaLock
from quorate.environments.conda.python_names import pypi_name
from quorate.environments.downloads import host_of, is_declared_open
from quorate.environments.projects.known_packages import HEADLESS, ONLY_FASTER, WELL_KNOWN
from quorate.environments.projects.lock_files import hashes_in
from quorate.environments.projects.public_packages import VARIABLE as PUBLIC_VARIABLE
from quorate.environments.projects.uv_settings import is_public_index
from quorate.environments.version_options import NEAREST, UnmetPin
from quorate.environments.wheels.catalog import PAGES_AT_ONCE, Catalog, Release
from quorate.environments.wheels.compiled_sources import CompiledSource, SourceCompiler
from quorate.environments.wheels.declared_packages import DeclaredPackages, Hashes
from quorate.environments.wheels.imported_packages import WantedPackages, is_wheel
from quorate.environments.wheels.index_pages import IndexFile
from quorate.environments.wheels.linked_packages import explain_absence
from quorate.environments.wheels.namesakes import Choice, NamesakeCheck
from quorate.environments.wheels.pinned_files import PinnedFiles, hash_mismatch, is_compiled
from quorate.environments.wheels.refusals import Refusal
from quorate.environments.wheels.source_archives import (
    SourceBuild,
    has_unconfirmed_needs,
    made_wheel_path,
    make_wheel,
    needs_of,
)
from quorate.environments.wheels.uv import (
    Described,
    FoundWheel,
    Uv,
    UvAnswer,
    UvQuestion,
    local_wheel,
    minor_of,
    root_python,
)
from quorate.errors import Fix, MissingPackage
from quorate.files.file_formatting import some
from quorate.files.user_notes import VersionNote

VERSIONS_MAX = 3
"""The most versions of one package that are built or repaired for uv."""
INSTALLERS = ("pip", "setuptools", "wheel")
"""Packages that virtual environments include, and that lock files omit."""
_BUILT_WITH_NUMPY = "pandas scipy scikit-learn scikit-image matplotlib statsmodels h5py tables pyarrow netcdf4 shapely"
_WITHOUT_COMPILED_PARTS = "the job builds {} from source, without the optional compiled parts"
_NUMPY_LIMITS = (("2021-01-30", "<1.24"), ("2024-03-30", "<2"))
"""Pairs of (date, numpy limit). Wheels uploaded before the date break with a newer numpy, without declaring it."""

_CLEAR_STATUSES = (HTTPStatus.OK, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND, HTTPStatus.GONE)


class PackageSources(NamedTuple):
    """The solvers, indexes and options that `Locking` uses.

    `lock_conda` takes the versions that must come from conda-forge, those that apply if conda installs the package, and
    whether builds need compilers. `in_charge` means that a conda environment file determines the packages, and
    `pip_runs_last` that it has a `pip:` section. Unpinned packages are older than `as_of`, an ISO 8601 time. If
    `compares_installed` is false, the caller reports the versions that differ from the installed ones.
    """

    uv: Uv
    catalog: Catalog
    lock_conda: Callable[[Mapping[str, str], Mapping[str, str], bool], CondaLock]
    note: Callable[[str], None]
    in_charge: bool = False
    as_of: str = ""
    nearest: bool = False  # `--nearest-versions`
    pip_runs_last: bool = False
    compares_installed: bool = True


class Locking:
    """Locks the wanted packages of one job.

    After `wheels` returns, `conda` has the conda packages, and `made` the packages whose wheels were built from source.
    """

    def __init__(self, wanted: WantedPackages, sources: PackageSources) -> None:
        self._wanted = wanted
        self._declared = wanted.declared
        self._sources = sources
        self._files = PinnedFiles(wanted.declared, sources.catalog)
        self._namesakes = NamesakeCheck(sources.uv, sources.catalog, wanted.declared.options)
        self._platform = f"Python {minor_of(wanted.declared.python)} on Linux x86-64"
        self._excluded = {"quorate", *wanted.unopened}
        self._fixed: dict[str, Described] = {}  # packages for which uv gets only this version
        self._offered: list[Described] = []  # versions built here, which uv may choose
        self._repaired: list[Described] = []  # corrected metadata for wheels that uv rejects
        self._supplied: dict[tuple[str, Version], FoundWheel] = {}
        self._made_paths: set[str] = set()
        self._remarks: dict[str, str] = {}
        self._tried: dict[str, list[str]] = {}
        self._conda_pins: dict[str, str] = {}
        self._replaced: dict[str, str] = {}
        self._follows_pip_pins = True
        self._own_dates: dict[str, str] = {}  # exceptions to `as_of`, by package
        self._overridden: list[str] = []
        self._changed: dict[str, str] = {}
        self._constraints: list[str] = []
        self._is_loose = False
        self._compiled: dict[str, CompiledSource] = {}
        self._build_errors: dict[str, MissingPackage] = {}
        self.conda = CondaLock()
        self.made: set[str] = set()
        self.left_out: list[str] = []
        self.notes: list[str] = []
        self.warnings: list[str] = []

    def wheels(self) -> dict[str, FoundWheel]:
        """Lock the packages, and return the wheel of each. Raise a UserError, or a WorldError if an index fails."""
        if self._sources.in_charge:
            self._lock_environment_file()
        self._settle_pins()
        if not self.conda.packages:
            self._lock_conda()
        answer = self._sources.uv.answer(self._question())
        while self._try_improving_question(answer):
            answer = self._sources.uv.answer(self._question())
        if answer.refusal:
            self._check_indexes(answer)
            self._explain_hidden_versions()
            refusal = Refusal(answer.refusal)
            errors = (self._build_errors[name] for name in refusal.without_wheel if name in self._build_errors)
            error = next(errors, refusal.error(self._declared))
            if linked := next(filter(self._sources.catalog.is_linked, sorted(refusal.words)), ""):
                error.fix = Fix.join("; or ", (explain_absence(linked), error.advice))
            raise error
        self._add_builds(answer)
        self._check_indexes(answer)
        found = {name: files for name, files in sorted(answer.packages.items()) if name not in self.conda.distributions}
        wheels = {name: self._choose_file(name, files) for name, files in found.items()}
        self.made = {name for name, one in wheels.items() if one.path in self._made_paths}
        self._drop_cuda(wheels)
        self._require_hashes(wheels)
        self._check_namesakes(wheels)
        self._report(wheels)
        self._sources.uv.keep()
        return wheels

    def _check_indexes(self, answer: UvAnswer) -> None:
        uv = self._sources.uv
        if not uv.new:  # all results were cached, so they have passed this check, which needs the network
            return
        names = {*answer.packages, *self._wanted.extras, *Refusal(answer.refusal).absent}
        names.update(*(each.packages for each in uv.new.values()))  # includes build tools
        names -= self._excluded | (self.conda.distributions.keys() - self._conda_pins.keys())
        self.warnings += check_skipped_by_uv(
            sorted(names), not answer.refusal, self._declared, uv, self._sources.catalog
        )

    def _has_free_source(self, name: str) -> bool:
        """Return whether no index, URL or hash ties the package to one source."""
        declared = self._declared
        return not declared.index_of(name) and name not in declared.addresses and name not in declared.hashes

    def _explain_hidden_versions(self) -> None:
        for name in sorted(self._wanted.extras):
            if self._has_free_source(name) and self._declared.limits(name):
                self._namesakes.require_unhidden(name, partial(self._declared.allows, name))

    def _check_namesakes(self, wheels: Mapping[str, FoundWheel]) -> None:
        choices = {name: Choice(version) for name, version in self._conda_pins.items()}
        choices |= {name: Choice(source.version) for name, source in self._compiled.items()}
        choices |= {name: Choice(one.wheel.version, one.wheel.sha256.hex()) for name, one in wheels.items()}
        free = {name: choice for name, choice in choices.items() if self._has_free_source(name)}
        self.warnings += self._namesakes.check(free, partial(self._could_take, choices))

    def _could_take(self, choices: Mapping[str, Choice], name: str, release: Release) -> bool:
        """Return whether pip could choose this release instead of the chosen one, keeping the other choices."""
        declared = self._declared
        if self._wanted.preferred.get(name) == choices[name].version != release.version:  # pip keeps what is installed
            return False
        bounds = SpecifierSet(declared.limits(name))
        if not bounds.contains(release.version, prereleases=bool(bounds.prereleases)):
            return False
        if not declared.pin(name):
            as_of = self._sources.as_of
            files = (file for file in release.files if not file.yanked and not (as_of and file.uploaded > as_of))
            release = Release(release.version, tuple(files))
        if not (self._files.wheel_in(name, release) or self._files.source_in(name, release)):
            return False
        # Only uv knows the bounds that the other packages put on this one.
        question = self._question()
        pins = [f"{other}=={choice.version}" for other, choice in choices.items() if other != name]
        fixed = [*(one for one in question.fixed if one.name != name), Described(name, release.version)]
        question = replace(question, constraints=question.constraints + pins, fixed=fixed)
        return not self._sources.uv.answer(question).refusal

    def _lock_environment_file(self) -> None:
        """Lock a conda environment file. Take the versions that pip pins from conda-forge too, or else from wheels."""
        if self._sources.pip_runs_last:
            with suppress(MissingPackage):
                self._lock_conda()
                if not any(map(self._declared.pin, self._contradicted())):
                    self._replace_conda_packages(self._contradicted())
                    return
            self._follows_pip_pins = False
        self._lock_conda()
        self._replace_conda_packages(self._contradicted() if self._sources.pip_runs_last else [])

    def _contradicted(self) -> list[str]:
        return [name for name, version in self.conda.distributions.items() if not self._declared.allows(name, version)]

    def _replace_conda_packages(self, names: list[str]) -> None:
        self._replaced |= {name: self.conda.distributions[name] for name in names}
        self._leave_to_wheels(set(names))

    def _leave_to_wheels(self, names: set[str]) -> None:
        conda = self.conda
        self._wanted.extras |= {name: set() for name in names - self._wanted.extras.keys()}
        self.conda = conda._replace(
            packages=tuple(package for package in conda.packages if pypi_name(package.package) not in names),
            distributions={name: version for name, version in conda.distributions.items() if name not in names},
        )

    def _lock_conda(self, *, is_loose: bool = False) -> None:
        """Lock the conda packages, and store the result in `conda`.

        conda-forge lacks some patch releases. With `is_loose`, it may choose others, which wheels then replace.
        """
        declared = self._declared
        names = declared.bounds.keys() - self._conda_pins.keys() if self._conda_pins or self._sources.in_charge else ()
        pins = {name: pin for name in sorted(names) if self._follows_pip_pins and (pin := declared.pin(name))}
        pins = {name: f"{minor_of(pin)}.*" for name, pin in pins.items()} if is_loose else pins
        conda = self._sources.lock_conda(self._conda_pins, pins, bool(self._compiled))
        if not all(_contains(f"=={pin}", conda.distributions.get(name, pin)) for name, pin in self._conda_pins.items()):
            raise MissingPackage(
                "conda-forge has only other versions of the Python packages than those that the project pins"
            )  # so the caller tries the index, which may have a nearer version
        others = {
            name
            for name in names
            if not declared.allows(name, conda.distributions.get(name, "")) and name in conda.distributions
        }
        others = set() if self._sources.in_charge and not is_loose else others
        self.conda, self._is_loose = conda, is_loose
        self._leave_to_wheels(others | self._replaced.keys())

    def _settle_pins(self) -> None:
        """Find a file for each pinned package before uv runs, and limit numpy for old pins.

        uv would stop at the first pin without a wheel, and would not look at the origins that a lock names.
        """
        declared = self._declared
        wanted = self._wanted
        wanted.add_locked_needs()
        names = [name for name in sorted(wanted.extras) if name not in declared.addresses]
        names = [name for name in names if declared.has_upper_bound(name)]
        self._files.list_ahead(name for name in names if name not in self.conda.distributions)
        for name in names:
            if name not in self.conda.distributions and declared.pin(name):
                self._settle_pin(name)
        limits = {self._numpy_limit(name) for name in names if name in _BUILT_WITH_NUMPY.split()} - {""}
        if limits and not (declared.pin("numpy") or "numpy" in self.conda.distributions):
            self._constraints.append(f"numpy{min(limits)}")
            if not self._sources.as_of:
                self.notes.append(
                    f"the job keeps numpy{min(limits)}, because the pinned packages were built before that"
                )

    def _settle_pin(self, name: str) -> None:
        declared = self._declared
        has_locked_needs = declared.has_locked_needs(name)
        releases = self._files.releases(name)
        if not releases and not has_locked_needs:  # uv knows more sources, such as torch's own indexes
            return
        for release in releases[:1]:
            self._files.require_known_hashes(name, release)
        newest = self._files.newest(name, "")
        file = newest and self._files.wheel_in(name, newest)
        if newest and file and has_locked_needs:
            self._fixed[name] = Described(name, newest.version)
            self._supplied[name, Version(newest.version)] = self._files.locked_wheel(name, file)
        elif file and not file.is_shared and declared.index_of(name):
            declared.addresses[name] = file.address + (f"#sha256={file.sha256}" if file.sha256 else "")
        elif not (file or self._try_without_wheel(name)):
            raise self._unmet(name, releases)

    def _try_without_wheel(self, name: str) -> bool:
        is_exact = self._try_carrying(name) or self._try_supplying(name, "") or self._try_compiling(name, "")
        return is_exact or self._try_relaxing(name)

    def _numpy_limit(self, name: str) -> str:
        newest = None if name in self.conda.distributions else self._files.newest(name, "")
        uploaded = min((file.uploaded for file in newest.files if file.uploaded), default="") if newest else ""
        return next((limit for day, limit in _NUMPY_LIMITS if uploaded and uploaded < day), "")

    def _unmet(self, name: str, releases: list[Release]) -> UnmetPin:
        declared = self._declared
        asked = f"{name}{declared.limits(name)}"
        fix = Fix("accept the nearest version that can run with ", NEAREST)
        if not releases:
            what = f"the package index has no {asked}"
        elif error := self._build_errors.get(name):
            what = error.message
            fix = Fix(error.advice, "; or ", fix)
        elif name in declared.hashes and self._files.has_wheel_without_hash(releases[0]):
            what = f"the file has no hash for the wheel of {asked} for {self._platform}"
            fix = Fix("lock the project again for that platform, or accept the index's hash with ", NEAREST)
        elif self._tried.get(name) and name in declared.hashes:
            what = f"{asked} has no wheel for {self._platform}, and a job cannot build the file that its hash names"
            fix = Fix("accept the build of conda-forge, or else the nearest version, with ", NEAREST)
        elif self._tried.get(name):
            what = (
                f"{asked} has no wheel for {self._platform}, a job cannot build it, and conda-forge has none that fits"
            )
        else:
            what = f"{asked} has no wheel for {self._platform}"
        return UnmetPin(what, field=declared.places.get(name, "dependencies"), fix=fix)

    def _question(self) -> UvQuestion:
        declared = self._declared
        fixed = self._fixed | dict(self._conda_packages())
        addresses = {name: f" @ {address}" for name, address in declared.addresses.items() if is_wheel(address)}
        excludes = self._excluded | (declared.addresses.keys() - addresses.keys())
        excludes |= self.conda.distributions.keys() - fixed.keys()
        addresses = {name: address for name, address in addresses.items() if name not in fixed}
        requirements = [
            f"{name}[{','.join(sorted(extras))}]{addresses.get(name, declared.limits(name))}"
            for name, extras in sorted(self._wanted.extras.items())
        ]
        limits = {name: declared.limits(name) for name in declared.bounds} | addresses
        preferred = self._wanted.preferred
        if preferred.get("numpy", "").startswith("1.") and Version(declared.python) >= Version("3.13"):
            # numpy 1 has no wheel for this Python, and the installed library versions may not work with numpy 2.
            preferred = {name: version for name, version in preferred.items() if name not in WELL_KNOWN}
        undated = [name for name in (*declared.bounds, *preferred) if declared.pin(name) or name in preferred]
        python = self.conda.python or declared.python
        return UvQuestion(
            requirements=requirements,
            constraints=[name + limit for name, limit in sorted(limits.items()) if limit] + self._constraints,
            excludes=sorted(excludes),
            preferred=preferred,
            options=declared.options,
            overrides=declared.overrides + [name + declared.limits(name) for name in self._overridden],
            own_indexes={
                name: index for name, index in declared.own_indexes.items() if name not in {*fixed, *addresses}
            },
            python="" if python == root_python() else python,
            fixed=[fixed[name] for name in sorted(fixed)],
            offered=list(self._offered),
            repaired=list(self._repaired),
            as_of=self._sources.as_of,
            own_dates=dict.fromkeys(undated, "") | self._own_dates if self._sources.as_of else {},
        )

    def _conda_packages(self) -> Iterator[tuple[str, Described]]:
        for name, version in self.conda.distributions.items():
            with suppress(InvalidVersion):
                if re.fullmatch(r"[a-z0-9]([\w-]*[a-z0-9])?", name):
                    yield name, Described(name, str(Version(version)))

    def _try_improving_question(self, answer: UvAnswer) -> bool:
        refusal = Refusal(answer.refusal)
        needed = {*answer.packages, *refusal.absent}
        if unbound := (needed & self._declared.own_indexes.keys()) - self._wanted.extras.keys() - self._excluded:
            self._wanted.extras |= {name: set() for name in unbound}  # or uv would take them from another index
            return True
        if answer.refusal:
            return (
                self._try_replacing(refusal)
                or self._try_fixing(refusal)
                or self._try_keeping_both_pins(refusal)
                or any(self._try_compiling(name, refusal.bounds_on(name)) for name in refusal.without_wheel)
                or self._try_relaxing_any(refusal)
            )
        return (
            self._try_locked_entries(answer) or self._try_headless_editions(answer) or self._try_newer_versions(answer)
        )

    def _try_locked_entries(self, answer: UvAnswer) -> bool:
        """Add the packages of uv's solution that a lock file has but that were not yet wanted.

        A package outside the lock may depend on a locked one, whose origin and hashes must then apply.
        """
        names = sorted(answer.packages.keys() & self._declared.entries.keys() - self._wanted.extras.keys())
        for name in names:
            self._wanted.extras[name] = set()
            if name not in self._declared.addresses and name not in self.conda.distributions:
                self._settle_pin(name)
        return bool(names)

    def _try_replacing(self, refusal: Refusal) -> bool:
        """Replace a conda package with a wheel if another wheel rejects its version, as pip does when it runs last."""
        versions = self.conda.distributions if self._sources.pip_runs_last else {}
        for _, name, bounds in refusal.needs:
            if name in versions and not (self._declared.pin(name) or _contains(bounds, versions[name])):
                self._replace_conda_packages([name])
                return True
        return False

    def _try_fixing(self, refusal: Refusal, *, may_use_conda: bool = True) -> bool:
        """Supply a package version that uv cannot use as the index has it. Return whether one was supplied."""
        return (
            any(map(self._try_carrying, (*refusal.without_wheel, *refusal.absent)))
            or any(self._try_repairing(name, refusal.bounds_on(name)) for name in refusal.invalid)
            or any(self._try_supplying(name, refusal.bounds_on(name), may_use_conda) for name in refusal.without_wheel)
            or any(self._try_later_date(name, refusal.bounds_on(name)) for name in refusal.too_new)
        )

    def _try_carrying(self, name: str) -> bool:
        if name in self._excluded or not (name in self._wanted.carried or self._wanted.carry(name)):
            return False
        self._excluded.add(name)
        return True

    def _next_release(self, name: str, bounds: str) -> Release | None:
        """Return the newest release within the bounds that has not been tried yet, or None."""
        tried = self._tried.get(name, [])
        if len(tried) >= VERSIONS_MAX or name in self._declared.addresses or name in self.conda.distributions:
            return None
        others = [] if self._declared.pin(name) else [bounds]
        others += [f"!={version}" for version in tried]
        try:
            date = self._own_dates.get(name, self._sources.as_of)
            return self._files.newest(name, date, ",".join(filter(None, others)))
        except InvalidSpecifier:
            return None

    def _try_repairing(self, name: str, bounds: str) -> bool:
        release = self._next_release(name, bounds)
        if not (release and (file := self._files.wheel_in(name, release))):
            return False
        self._tried.setdefault(name, []).append(release.version)
        self._repaired.append(Described(name, release.version, needs_of(self._files.fetch(name, file))))
        return True

    def _try_supplying(self, name: str, bounds: str, may_use_conda: bool = True) -> bool:
        """Supply a release without a wheel: build one from source, or else take the same version from conda-forge. A
        build without the optional compiled parts comes last, because it may compute different results."""
        release = self._next_release(name, bounds)
        source = release and self._files.source_in(name, release)
        if not (release and source) or self._files.wheel_in(name, release):
            return False
        self._tried.setdefault(name, []).append(release.version)
        if (name in ONLY_FASTER or not is_compiled(release)) and self._try_making_wheel(name, release.version, source):
            return True
        # conda-forge's file cannot match a locked hash, and may be a stranger's package if the index is private.
        is_named = source.address.startswith("http") or self._declared.index_of(name) or self._declared.options
        is_private = not source.is_shared and bool(is_named)
        is_bound = is_private or (name in self._declared.hashes and not self._sources.nearest)
        if not may_use_conda or name in self._wanted.optional:
            return False
        if not is_bound and self._try_conda_forge(name, release.version):
            return True
        if name not in ONLY_FASTER and self._try_making_wheel(name, release.version, source, is_fallback=True):
            return True
        return not is_bound and self._try_supplying(name, bounds)

    def _try_conda_forge(self, name: str, version: str) -> bool:
        catalog = self._sources.catalog
        declared = self._declared
        limits = sorted(name + declared.limits(name) for name in declared.bounds)
        self._conda_pins[name] = version
        for is_loose in (False, True):
            attempt = f"conda {self._conda_pins} {declared.python} {limits} {self._sources.as_of} {is_loose}"
            if not catalog.has_failed(attempt):
                with suppress(MissingPackage):
                    self._lock_conda(is_loose=is_loose)
                    catalog.record_outcome(attempt, has_failed=False)
                    return True
                catalog.record_outcome(attempt, has_failed=True)
        del self._conda_pins[name]
        return False

    def _try_making_wheel(self, name: str, version: str, source: IndexFile, *, is_fallback: bool = False) -> bool:
        build = SourceBuild(name, version, minor_of(self._declared.python), is_fallback)
        path = made_wheel_path(build, source.sha256)
        catalog = self._sources.catalog
        attempt = f"build {source.address} {source.sha256} {build}"
        if not path.is_file():
            if catalog.has_failed(attempt):
                return False
            made = make_wheel(self._files.fetch(name, source), build, catalog, self._sources.note)
            catalog.record_outcome(attempt, has_failed=made is None)
            if made is None:
                return False
            path = made
        has_locked_needs = self._declared.has_locked_needs(name)
        described = Described(name, version, () if has_locked_needs else needs_of(path))
        if self._declared.pin(name):
            self._fixed[name] = described
        else:
            self._offered.append(described)
        self._supplied[name, Version(version)] = wheel = local_wheel(path)
        self._made_paths.add(wheel.path)
        if is_fallback:
            self._remarks[wheel.path] = _WITHOUT_COMPILED_PARTS.format(f"{name} {version}")
        elif has_unconfirmed_needs(path) and not has_locked_needs:
            self._remarks[wheel.path] = (
                f"the setup.py of {name} {version} computes what it needs, but could not run in a jail, so the job has "
                "only the needs that its archive lists; fix: add any others to the project's requirements"
            )
        return True

    def _try_compiling(self, name: str, bounds: str) -> bool:
        """Build the newest release within the bounds with compilers. This is the last resort, because everyone who
        reruns the job must repeat the build. Well-known libraries are excluded: they take too long and need more
        tools."""
        sources = self._sources
        if (
            name in (*WELL_KNOWN, *self._compiled, *self._build_errors, *self._wanted.optional)
            or name not in self._tried
        ):
            return False
        release = self._files.newest(
            name, self._own_dates.get(name, sources.as_of), "" if self._declared.pin(name) else bounds
        )
        file = release and not self._files.wheel_in(name, release) and self._files.source_in(name, release)
        if not (release and file) or (sources.nearest and self._files.nearest(name)):
            return False
        if not file.is_shared:
            if file.address.startswith("http"):
                what = f"{name} needs a compiler, and others would have to fetch its source from a private index"
                fix = "install it and activate that environment; or, if the index mirrors the public one, "
                fix += f"add its address to {PUBLIC_VARIABLE}"
                self._build_errors[name] = MissingPackage(what, field="dependencies", fix=fix)
            return False
        before = self.conda
        self._compiled[name] = source = CompiledSource(name, release.version, file, self._files.fetch(name, file))
        try:
            self._lock_conda(is_loose=self._is_loose)
            compiler = SourceCompiler(sources.uv, sources.note)
            needs = compiler.read_needs(compiler.build(source, self.conda, self._guess_numpy()))
        except MissingPackage as error:
            self.conda, self._build_errors[name] = before, error
            del self._compiled[name]
            return False
        self._fixed[name] = Described(name, release.version, () if self._declared.has_locked_needs(name) else needs)
        return True

    def _guess_numpy(self) -> str:
        """Return bounds on the numpy that the job will probably get, so that `_add_builds` need not build again."""
        question = replace(self._question(), requirements=["numpy"], follows_needs=False)
        found = self._sources.uv.answer(question).packages.get("numpy")
        return f"=={found[0].wheel.version}" if found else ""

    def _add_builds(self, answer: UvAnswer) -> None:
        """Add the compiled packages to `conda`. They are built again if numpy or conda's packages have changed."""
        if not self._compiled:
            return
        numpy = f"=={found[0].wheel.version}" if (found := answer.packages.get("numpy")) else self._guess_numpy()
        compiler = SourceCompiler(self._sources.uv, self._sources.note)
        sources = [source for name, source in sorted(self._compiled.items()) if name in answer.packages]
        self.conda = self.conda._replace(
            builds=(*self.conda.builds, *(compiler.build(source, self.conda, numpy) for source in sources)),
            distributions={**self.conda.distributions, **{source.name: source.version for source in sources}},
        )

    def _try_later_date(self, name: str, bounds: str) -> bool:
        """Allow a package to use its first wheel from after `--as-of`.

        A pinned package or the runner of a notebook may need a package that was published after the date. The project's
        own lower bound may require that too, and like a pin it takes precedence over the date.
        """
        limits = self._declared.limits(name)
        is_listed = name in (*self._wanted.named, *self._declared.required)
        if name in self._own_dates or (is_listed and (not limits or self._files.newest(name, self._sources.as_of))):
            return False
        try:
            releases = self._files.releases(name, bounds)
        except InvalidSpecifier:
            return False
        files = (self._files.wheel_in(name, release) for release in reversed(releases))
        first = next((file for file in files if file and file.uploaded > self._sources.as_of), None)
        if first:
            self._own_dates[name] = f"{first.uploaded[:10]}T23:59:59Z"
        return first is not None

    def _try_keeping_both_pins(self, refusal: Refusal) -> bool:
        """Override a package's bound on a dependency if it contradicts the user's pin, with a warning.

        Until 2020, pip installed conflicting versions, and `pip freeze` recorded them.
        """
        declared = self._declared
        for user, name, bounds in refusal.needs:
            is_frozen = all(declared.pin(each) and each not in declared.block for each in (user, name))
            is_accepted = self._sources.nearest and declared.pin(name)
            if (
                (is_frozen or is_accepted)
                and name not in self._overridden
                and not _contains(bounds, declared.pin(name))
            ):
                self._overridden.append(name)
                self.warnings.append(f"{user} asks for {name}{bounds}, but gets your pin {declared.pin(name)}")
                return True
        return False

    def _try_relaxing_any(self, refusal: Refusal) -> bool:
        wanted = self._wanted
        declared = self._declared
        for name in sorted(wanted.optional & wanted.extras.keys() & refusal.words):
            del wanted.extras[name]
            if name not in INSTALLERS:
                self.notes.append(f"{name} is left out: {refusal.error(declared).message}")
            return True
        blamed = [
            *refusal.absent,
            *refusal.without_wheel,
            *(name for _, name, _ in refusal.needs),
            *sorted(refusal.words),
        ]
        written = [name for name in dict.fromkeys(blamed) if declared.limits(name) or name in declared.required]
        return any(map(self._try_relaxing, written))

    def _try_relaxing(self, name: str) -> bool:
        """Drop the package if it is optional. Otherwise, with `--nearest-versions`, relax it by one step in each call:
        to the nearest version with a wheel, then to any version, then to leaving it out if no step imports it."""
        declared = self._declared
        wanted = self._wanted
        if name in wanted.optional and wanted.extras.pop(name, None) is not None:
            self.notes.append(
                f"{name}{declared.limits(name)} is left out, because it has no wheel for {self._platform}"
            )
            return True
        if not self._sources.nearest:
            return False
        is_first = name not in self._changed
        self._changed.setdefault(name, declared.limits(name))
        self._fixed.pop(name, None)
        if is_first and (version := self._files.nearest(name)):
            declared.set_pin(name, version)
        elif not is_first and declared.limits(name):
            declared.set_pin(name, "")
        elif name in wanted.named or wanted.extras.pop(name, None) is None:
            return False
        else:
            self._excluded.add(name)
        return True

    def _try_newer_versions(self, answer: UvAnswer) -> bool:
        """Supply the newest version of a package for which uv chose an older one, or else note the reason.

        uv silently falls back to versions that are years old if the newer ones, or their dependencies, have no wheel.
        """
        question = self._question()
        for name, newest in self._newest_versions(question, answer).items():
            version = answer.packages[name][0].wheel.version if name in answer.packages else newest
            if Version(version) >= Version(newest):
                continue
            probe = replace(question, requirements=[f"{name}=={newest}"])
            refusal = Refusal(self._sources.uv.answer(probe).refusal)
            is_listed = name in (*self._wanted.named, *self._declared.required)
            if self._try_fixing(refusal, may_use_conda=is_listed and bool(question.as_of or question.python)):
                return True
            is_reported = is_listed or not question.as_of
            if refusal.text and is_reported and (refusal.without_wheel or not self._declared.required):
                line = f"the job uses {name} {version}, not {newest}: {refusal.error(self._declared).message}"
                self.notes += [] if line in self.notes else [line]
        return False

    def _newest_versions(self, question: UvQuestion, answer: UvAnswer) -> dict[str, str]:
        """Return the newest version of each unpinned package for which uv may have chosen an older one.

        Without a date, well-known packages are skipped, as they and their dependencies have wheels today. At an earlier
        date, any package may lack a wheel.
        """
        settled = {*self._declared.addresses, *self.conda.distributions, *filter(self._declared.pin, answer.packages)}
        if not question.as_of:
            settled |= WELL_KNOWN.union(INSTALLERS)
            rare = [line for line in question.requirements if line.partition("[")[0] not in settled]
            alone = self._sources.uv.answer(replace(question, requirements=rare, follows_needs=False))
            return {name: files[0].wheel.version for name, files in alone.packages.items()}
        names = sorted(answer.packages.keys() - settled - question.own_dates.keys())
        self._files.list_ahead(names)
        return {name: release.version for name in names if (release := self._files.newest(name, question.as_of))}

    def _try_headless_editions(self, answer: UvAnswer) -> bool:
        """Replace OpenCV with its headless edition, if another package has asked for the desktop one."""
        names = HEADLESS.keys() & answer.packages.keys() - self._excluded - self.conda.distributions.keys()
        for name in names:
            self._excluded.add(name)
            self._wanted.add(HEADLESS[name])
        return bool(names)

    def _choose_file(self, name: str, found: list[FoundWheel]) -> FoundWheel:
        best = found[0].wheel
        if found[0].is_stand_in:
            return self._supplied[name, Version(best.version)]
        hashes = self._declared.hashes.get(name)
        if "#sha256=" in (address := self._declared.addresses.get(name, "")):
            hashes = Hashes(hashes_in(address), "its address", address)
        for one in found:
            if not hashes or one.wheel.sha256.hex() in hashes.allowed:
                return one
        assert hashes is not None
        raise hash_mismatch(best.file_name, best.sha256.hex(), hashes)

    def _require_hashes(self, wheels: dict[str, FoundWheel]) -> None:
        """Raise UnmetPin if the project lists hashes, but none for a package that it needs.

        A file with hashes is meant to be complete. A package that only the job's runner needs gets a warning instead,
        as does every package with `--nearest-versions`.
        """
        declared = self._declared
        wanted = self._wanted
        if not declared.hashes:
            return
        place = next(iter(declared.hashes.values())).place
        others = sorted({*wheels, *self._compiled} - declared.hashes.keys() - declared.addresses.keys() - {*INSTALLERS})
        if others and not self._sources.nearest:
            question = self._question()
            # pip refuses a line without a hash in a list that has hashes.
            listed = {name for name in others if declared.places.get(name) == place and name not in declared.entries}
            listed -= set(HEADLESS.values())
            roots = {*declared.hashes, *listed, *(set(wanted.named) - declared.bounds.keys())} - wanted.for_runner
            lines = [line for line in question.requirements if line.partition("[")[0] in roots]
            needed = self._sources.uv.answer(replace(question, requirements=lines)).packages
            if lacking := some(
                [name for name in others if name in needed and (name in listed or name not in declared.bounds)]
            ):
                what = f"the file has hashes, but none for {lacking}, which the job needs"
                raise UnmetPin(
                    what, field=place, fix=Fix("lock the project again, or accept the index's files with ", NEAREST)
                )
        if others:
            self.warnings.append(f"{place} has no hashes for {some(others)}, so their hashes are those of the index")

    def _drop_cuda(self, wheels: dict[str, FoundWheel]) -> None:
        """Remove xgboost's NCCL from `wheels`, or else add a note about the size of the CUDA libraries.

        xgboost loads NCCL only for several GPUs. torch does not start without its CUDA libraries.
        """
        cuda = [name for name in wheels if name.startswith("nvidia-") and name not in self._wanted.named]
        size = f"{sum(wheels[name].wheel.size_bytes for name in cuda) / 1e6:,.0f} MB"
        if "xgboost" in wheels and len(cuda) == 1 and "nccl" in cuda[0]:
            del wheels[cuda[0]]
            if self._sources.uv.new:
                self.notes.append(f"xgboost's {cuda[0]} ({size}) is left out, because a job has no GPU")
        elif cuda:
            fix = "specify a build for CPUs; for torch, set UV_TORCH_BACKEND=cpu"
            self.notes.append(f"each provider fetches {size} for CUDA, though a job has no GPU; fix: {fix}")

    def _report(self, wheels: dict[str, FoundWheel]) -> None:
        versions = {**{name: found.wheel.version for name, found in wheels.items()}, **self.conda.distributions}
        changed = self._changed.items()
        changes = [
            f"{name} {versions[name]} (not {asked or 'as listed'})" for name, asked in changed if name in versions
        ]
        self.left_out = left_out = [name + asked for name, asked in changed if name not in versions]
        from_conda = [f"{name} {version}" for name, version in self._conda_pins.items()]
        slower = [f"{name} {versions[name]}" for name in sorted(self.made & ONLY_FASTER)]
        later = [f"{name} {versions[name]}" for name in self._own_dates if name in versions]
        usable = {(one.name, one.version) for one in (*self._offered, *self._repaired)} | self._conda_pins.items()
        older = [
            f"{name} {versions[name]} (not {tried[0]})"
            for name, tried in self._tried.items()
            if name in versions.keys() - {*self._changed, *self._fixed} and (name, tried[0]) not in usable
        ]
        others = list(self._other_versions(wheels)) if self._sources.compares_installed else []
        replaced = {
            f"{name} {old}": f"{name} {versions[name]}" for name, old in self._replaced.items() if name in wheels
        }
        for old, new in replaced.items():
            self.warnings.append(f"pip runs after conda, so {new} replaces {old}")
            summary = tuple((title, line.replace(old, new)) for title, line in self.conda.summary)
            self.conda = self.conda._replace(summary=summary)
        for form, names in (
            ("with --nearest-versions, the job uses {}", changes),
            ("with --nearest-versions, the job leaves out {}, because no version can run in a job", left_out),
            (f"the job takes {{}} from conda-forge, because the index has no wheel for {self._platform}", from_conda),
            (f"newer versions have no wheel for {self._platform} and cannot be built, so the job uses {{}}", older),
            ("the job needs {}, although --as-of is earlier", later),
            (
                f"your versions have no wheels that fit {self._platform}, so the job uses {{}}",
                some(others).splitlines(),
            ),
        ):
            self.warnings += [VersionNote(form.format(", ".join(names)))] if names else []
        self.warnings += [self._remarks[found.path] for found in wheels.values() if found.path in self._remarks]
        if slower:
            self.notes.append(_WITHOUT_COMPILED_PARTS.format(some(slower)))
        if self._sources.compares_installed and (ruled_out := some(list(self._ruled_out(wheels)))):
            self.notes.append(f"the job uses what the project asks for, not what your Python has: {ruled_out}")

    def _other_versions(self, wheels: dict[str, FoundWheel]) -> Iterator[str]:
        for name, found in sorted(wheels.items(), key=lambda item: item[0] not in self._wanted.named):
            version = found.wheel.version.partition("+")[0]
            own = self._wanted.preferred.get(name, version)
            is_free = name not in (*self._declared.addresses, *INSTALLERS)
            if own != version and is_free and self._declared.allows(name, own):
                yield f"{name} {version} (not {own})"

    def _ruled_out(self, wheels: dict[str, FoundWheel]) -> Iterator[str]:
        for name in dict.fromkeys(self._wanted.named):
            own = self._wanted.preferred.get(name)
            if own and name in wheels and name not in self._changed and not self._declared.allows(name, own):
                yield f"{name} {wheels[name].wheel.version} (not {own})"


def _contains(bounds: str, version: str) -> bool:
    try:
        return SpecifierSet(bounds).contains(version, prereleases=True)
    except (InvalidSpecifier, InvalidVersion):
        return False


# This check keeps a public package from replacing a private one whose index has denied access. uv ignores status 401
# and 403 when it compares several indexes, as it does for pip's --extra-index-url. Some open indexes return 403 for
# every name that they lack, so for an index from pip's settings that status alone is not an error.


def check_skipped_by_uv(
    names: Sequence[str], is_solved: bool, declared: DeclaredPackages, uv: Uv, catalog: Catalog
) -> list[str]:
    """Raise WorldError if an index that uv has skipped may have one of these packages. Otherwise return warnings.

    In a doubtful case uv's results are not cached, because the next run may have a password.
    """
    names = [name for name in names if not declared.index_of(name) and name not in declared.addresses]
    names = [name for name in names if not catalog.is_linked(name)]
    downloads = catalog.downloads()
    indexes = catalog.list_indexes() if names else []
    options = declared.options
    warnings = []
    for index in indexes:
        if len(indexes) < 2 or not index.startswith("http"):
            continue
        with ThreadPoolExecutor(PAGES_AT_ONCE) as threads:
            statuses = dict(zip(names, threads.map(partial(downloads.ask_status, index), names), strict=True))
        ignored = downloads.list_ignored_statuses(index)
        if unclear := [name for name in names if statuses[name] not in (*_CLEAR_STATUSES, *ignored)]:
            uv.require_access(index, unclear, options)  # uv may have access through a keyring or a SOCKS proxy
        forbidden = [name for name in names if statuses[name] == HTTPStatus.FORBIDDEN]
        is_of_uv = not uv.follows_pip(index, options)
        if not uv.compares_indexes(options):
            names = [name for name in names if statuses[name] != HTTPStatus.OK]
            if is_of_uv:  # uv has applied its own rules
                continue
        if not forbidden or HTTPStatus.FORBIDDEN in ignored or (is_solved and is_public_index(index)):
            continue
        rare = [name for name in forbidden if name not in WELL_KNOWN]
        is_absent = uv.treats_as_absent(index, forbidden[0], options)
        if not is_absent and not is_of_uv:
            downloads.require_skippable(index, forbidden)
            is_absent = is_declared_open(index)
        if is_absent:
            if rare and not is_of_uv:
                warnings.append(f"the index at {host_of(index)} is skipped for {some(rare)} after status 403")
            continue
        # A firewall may block the default index, while private ones serve all packages.
        is_open = is_solved and index == indexes[-1] and catalog.is_shared(index) and not downloads.has_password(index)
        is_open = is_open and not any(map(is_public_index, indexes))
        if is_of_uv:
            may_continue = uv.skips_all_refusals(options)
        else:
            is_open = is_open or HTTPStatus.OK in statuses.values() or downloads.is_open(index)
            may_continue = all(map(declared.pin, rare))
        error = downloads.describe_forbidden(index, rare or forbidden, is_of_uv=is_of_uv)
        if not is_open and not (is_solved and may_continue):
            raise error
        if rare or not is_open:
            warnings.append(f"{error.message}. The job uses another index; {error.fix}")
            uv.new.clear()
    return warnings
