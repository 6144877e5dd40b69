"""Chooses conda packages. The priorities are: pinned versions, the R that saved a notebook, the versions of the
requested date (`--as-of`, or else a snapshot's), and last the optional packages.

Optional packages with an `if_missing` message come before the others. `question.nearest` is `--nearest-versions`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence

from msgspec.structs import replace

from quorate.environments.conda.channel import Build, CondaForge, is_valid_spec
from quorate.environments.conda.channel_choice import open_channels, require_installable
from quorate.environments.conda.dated_versions import DatedVersions, bound_by_pins, list_too_late, release_times
from quorate.environments.conda.omitted_bounds import RBounds, add_linked_libraries
from quorate.environments.conda.pinned_versions import PinnedVersions
from quorate.environments.conda.question import Answer, ChangedPin, NamedChannels, Question, UnusableChannel
from quorate.environments.conda.requirement import PYTHON, R_BASE, Requirement
from quorate.environments.conda.search import Search, SolverRequest
from quorate.environments.conda.summary import format_day
from quorate.environments.conda.system_packages import is_compiler, is_system_package, without_system_packages
from quorate.environments.version_options import UnmetPin
from quorate.errors import InvalidField, MissingPackage, WorldError
from quorate.files.file_formatting import some
from quorate.model.locks.environment_lock import C_COMPILER, CONDA_FORGE
from quorate.model.locks.source_lock import is_r_package

_WITH_PYTHON_BINDINGS = ("glib", "glib-tools", "nlopt", "util-linux")
"""These libraries need Python only for their bindings and tools. They would add a whole Python to many R jobs."""
_RUNTIME_LIBRARIES = ("libgcc-ng", "libstdcxx-ng", "libgfortran5", "libgomp")
_FONTS = "fonts-conda-forge"
_FOR_BINDINGS = (PYTHON, "python_abi", "numpy", "packaging", "setuptools")

_COMPILERS = (C_COMPILER, "gxx_impl_linux-64", "gfortran_impl_linux-64", "make")
_USUAL_TOOLS = ("gcc", "gxx", "gfortran", "binutils", "pkg-config", "diffutils", "findutils", "gawk", "tar", "zlib")
"""The first four provide the usual program names, such as `gcc`. `configure` scripts assume that the others exist."""
_PACKAGE_WITH_HEADERS = {
    "libexpat": "expat",
    "libfreetype": "freetype",
    "libgl": "libgl-devel",
    "libglib": "glib",
    "liblzma": "liblzma-devel",
    "libxml2": "libxml2-devel",
    "libzlib": "zlib",
    "tbb": "tbb-devel",
}
_PYTHONS_WITH_CRYPT = ("2.7", "3.6", "3.7", "3.8")
"""Their `Python.h` includes `crypt.h`, which the C library no longer has."""
_R_WITH_C23 = (4, 5)  # the first R that compiles its packages as C23


def solve_question(question: Question, note: Callable[[str], None]) -> Answer:
    """Choose the packages that answer the question. Raise a UserError, or a WorldError if the channel fails."""
    python = question.python_if_brought
    for one in (*question.requirements, *([python] if python else [])):
        if not is_valid_spec(one.spec):
            fix = "write it like pandas=1.5.3 or pandas>=1.5,<2"
            raise InvalidField(
                f"the conda requirement {one.spec[:80]!r} does not name a version", field=one.source, fix=fix
            )
    named = question.channels
    if not isinstance(named, NamedChannels):
        return _solve_with(CondaForge(note), question)
    try:
        answer = _solve_with(open_channels(named, note), question)
        require_installable((*answer.packages, *answer.tools), named.source)
        return answer
    except (UnusableChannel, WorldError):  # fall back, as earlier releases used only conda-forge
        if not question.nearest:
            raise
    answer = _solve_with(CondaForge(note), question)
    others = some([name[:40] for name in named.order if name != CONDA_FORGE])
    message = f"{named.source}: with --nearest-versions, conda-forge replaces the channel {others}"
    return replace(answer, warnings=(message, *answer.warnings))


def _solve_with(channel: CondaForge, question: Question) -> Answer:
    python = question.python_if_brought
    channel.load(one.name for one in question.requirements)
    solver = _Solver(channel, question)
    builds = solver.solve()
    if python and PYTHON in builds and not builds[PYTHON].matches(python.spec):
        solver = _Solver(channel, replace(question, requirements=(python, *question.requirements)))
        builds = solver.solve()
    return solver.describe(builds)


class _Solver:
    def __init__(self, channel: CondaForge, question: Question) -> None:
        self._channel = channel
        self._question = question
        included = [one for one in question.requirements if one.name not in question.excluded]
        self._too_late = tuple(self._list_too_late(included))
        self._requirements = list(self._match_pypi_names([one for one in included if one.name not in self._too_late]))
        self._tools: dict[str, Build] = {}
        self._warnings: list[str] = []
        if question.may_be_foreign and self._lacks_system_packages():
            self._requirements, self._warnings = without_system_packages(self._requirements)
        self._search = Search(channel, list(self._listed_files()), has_python_2=question.has_python_2)
        self._dated = {name: DatedVersions(self._search, time_s) for name, time_s in question.times_s.items()}

    def solve(self) -> dict[str, Build]:
        search = self._search
        firm = [one for one in self._requirements if one.need != "optional"]
        pins = PinnedVersions(search, firm, self._question.nearest, self._question.buildable)
        pins.grant()
        unmet = {one.name for one in firm if one.name not in search.roots}.intersection(self._question.buildable)
        self._requirements = [one for one in self._requirements if one.name not in unmet]
        decided = [R_BASE] if self._question.recorded_r and self._choose_recorded_r(pins) else []
        for name, dated in self._dated.items():
            if name in search.roots and name not in decided:
                named = [one.name for one in self._packages_for(name) if one.need != "optional" or one.if_missing]
                dated.choose_interpreter(self._allowed_builds(name, pins), named)
        self._keep_preferred()
        self._add_optional()
        for name, dated in self._dated.items():
            if name in search.roots:
                dated.bound_packages(name, [one.name for one in self._packages_for(name)])
        if self._question.nearest and R_BASE not in self._dated:
            bound_by_pins(search, [one.name for one in firm if one.is_exact])
        # Prefer OpenBLAS, because MKL is large and selects its code by the processor's vendor.
        if "mkl" in search.solution and not any("mkl" in one.spec for one in firm):
            search.grant_what_fits([SolverRequest("libblas", ["libblas * *openblas"], installs=False)])
        for name in sorted(search.solution):
            add_linked_libraries(search, name)
        if self._question.built:
            add_system_libraries(search, self._question.built)
        if self._question.has_tools:  # compiled code links against these
            search.grant_what_fits([SolverRequest(name, [name]) for name in _RUNTIME_LIBRARIES])
        if "fontconfig" in search.solution and not any(name.startswith("font-") for name in search.solution):
            # Old builds rely on the system's fonts. A job has none, so each letter of a figure would be an empty box.
            search.grant_what_fits([SolverRequest(_FONTS, [_FONTS])])
        roots = set(search.roots)
        has_tools = self._question.has_tools or bool(self._question.built)
        if self._question.has_compilers or has_tools:
            add_compilers(search)
        if R_BASE in search.solution:
            exact = (one for one in firm if one.is_exact and one.name in search.solution)
            pinned = {one.name for one in exact if search.solution[one.name].matches(one.version_spec)}
            RBounds(search, pinned, self._question.excluded).meet()
        if self._question.has_compilers:
            return self._needed_builds(search.roots)
        # R needs compilers only to build further packages. The libraries that the compilers need are kept.
        builds = {name: build for name, build in self._needed_builds(roots).items() if not is_compiler(name)}
        if has_tools:
            self._tools = {name: one for name, one in self._needed_builds(search.roots).items() if name not in builds}
        return builds

    def describe(self, builds: dict[str, Build]) -> Answer:
        chosen = [(one, builds[one.name]) for one in self._requirements if one.name in builds]
        return Answer(
            packages=tuple(self._channel.describe(builds[name]) for name in sorted(builds)),
            for_python=tuple(
                name for name in sorted(builds) if builds[name].interpreter == PYTHON and PYTHON in builds
            ),
            unfitting=tuple(
                one.name for one in self._requirements if one.name not in builds and self._is_candidate(one)
            ),
            released_s={one.name: self._release_time(build) for one, build in chosen},
            has_other_builds=any(one.build and not build.matches(one.spec) for one, build in chosen),
            warnings=(
                *self._warnings,
                *self._changed_r(builds),
                *self._later_versions(builds),
            ),
            changed_pins=tuple(self._changed_pins(builds)),
            unmet=tuple(name for name in self._question.buildable if name not in self._search.roots),
            too_late=self._too_late,
            tools=tuple(self._channel.describe(self._tools[name]) for name in sorted(self._tools)),
            r_depends={
                name: tuple(sorted({one for one, _ in builds[name].depends if is_r_package(one)}))
                for name in sorted(filter(is_r_package, builds))
            },
        )

    def _list_too_late(self, included: Sequence[Requirement]) -> Iterator[str]:
        """Yield the unpinned R packages that conda-forge added only long after the requested date."""
        question = self._question
        if R_BASE in question.times_s and question.buildable and not question.nearest:
            names = {*question.buildable} - {*question.accepts_later}
            unpinned = [one for one in included if one.name in names and not one.is_exact]
            r_spec = next(one.version_spec for one in included if one.name == R_BASE)
            yield from list_too_late(self._channel, unpinned, r_spec, question.times_s[R_BASE])

    def _match_pypi_names(self, requirements: Sequence[Requirement]) -> Iterator[Requirement]:
        """Yield the requirements, with PyPI names converted to conda-forge's spelling.

        PyPI treats `-` and `_` as equal, and conda does not. A PyPI name that is not a Python package on conda-forge is
        dropped unless it is required, because it may belong to a C library there.
        """
        names = {one.name for one in requirements}
        for one in requirements:
            other = replace(one, name=one.name.replace("-", "_"))
            if not one.is_from_pypi or self._is_candidate(one):
                yield one
            elif other.name not in names and self._is_candidate(other):
                yield other
            elif one.need == "required":
                yield one

    def _lacks_system_packages(self) -> bool:
        """Return whether conda-forge lacks a build of a system package that the project declares.

        If an exported environment lists both conda-forge and Anaconda's channels, only this shows that its builds came
        from Anaconda.
        """
        pins = (one for one in self._requirements if is_system_package(one.name) and one.need == "declared")
        return not all(map(self._channel.has_build, pins))

    def _listed_files(self) -> Iterator[Build]:
        """Check the listed hashes, and yield the builds of an explicit list if the channel has them all.

        These bypass the solver. The channel patches the dependencies of old packages, so the solver may reject an
        explicit list that conda accepts.
        """
        listed = [one for one in self._requirements if one.build and one.need != "optional"]
        found = [[build for build in self._channel.builds_of(one.name) if build.matches(one.spec)] for one in listed]
        for one, builds in zip(listed, found, strict=True):
            if builds and one.checksum and not self._channel.has_file(one.spec, one.checksum):
                message = f"the hash of {one.shown} is not that of the file on {self._channel.title}"
                raise UnmetPin(message, field=one.source, fix="write the list again with `conda list --explicit`")
        if self._question.is_explicit and all(found):
            yield from (builds[-1] for builds in found)

    def _packages_for(self, interpreter: str) -> Iterator[Requirement]:
        for one in self._requirements:
            builds = self._channel.builds_of(one.name)
            if builds and builds[-1].interpreter == interpreter and one.need != "constraint":
                yield one

    def _allowed_builds(self, interpreter: str, pins: PinnedVersions) -> list[Build]:
        spec = next((one.spec for one in self._requirements if one.name == interpreter), interpreter)
        allowed = [build for build in pins.usable_builds(interpreter) if build.matches(spec)]
        return allowed or [self._search.solution[interpreter]]

    def _choose_recorded_r(self, pins: PinnedVersions) -> bool:
        """Pin R to the first notebook's version, or to the next newer one that has the packages that the code names.

        Return whether a version was pinned.
        """
        recorded = _split_minor(next(iter(self._question.recorded_r.values())))
        minors = dict.fromkeys(build.minor for build in self._allowed_builds(R_BASE, pins))
        wants = [SolverRequest(R_BASE, [f"{R_BASE} {minor}.*"]) for minor in minors if _split_minor(minor) >= recorded]
        optional = (one for one in self._packages_for(R_BASE) if one.need == "optional" and one.if_missing)
        named = [SolverRequest(one.name, [one.spec]) for one in optional]
        attempts = ([want, *packages] for packages in ([named, []] if named else [[]]) for want in wants)
        return any(map(self._search.grant_all, attempts))

    def _keep_preferred(self) -> None:
        """Keep each installed version that the channel has and that fits, beginning with the requested packages."""
        preferred = self._question.preferred or {}
        requested = [one.name for one in self._requirements]
        names = [name for name in dict.fromkeys((*requested, *sorted(self._search.solution))) if name in preferred]
        self._channel.load(names)
        names = [name for name in names if any(one.version == preferred[name] for one in self._channel.builds_of(name))]
        self._search.grant_what_fits(
            [SolverRequest(name, [f"{name} =={preferred[name]}"], installs=False) for name in names]
        )

    def _add_optional(self) -> None:
        """Add the optional packages that fit without forcing old versions on the job.

        The newest R often lacks packages, so a package that the code names may move the job to the previous R.
        """
        search = self._search
        optional = [one for one in self._requirements if one.need == "optional" and self._is_candidate(one)]
        if R_BASE in search.roots and R_BASE not in self._dated:
            minors = list(release_times(self._channel.builds_of(R_BASE), by_minor=True))
            earlier = minors[max(0, minors.index(search.solution[R_BASE].minor) - 1)]
            search.grant_all([SolverRequest(R_BASE, [f"{R_BASE} >={earlier}"])])
        if PYTHON in search.roots:
            kept = [one.name for one in self._packages_for(PYTHON) if one.name in search.roots]
            floors = [SolverRequest(name, [f"{name} >={search.solution[name].version}"]) for name in kept]
            search.grant_all([SolverRequest(PYTHON, [f"{PYTHON} {search.solution[PYTHON].minor}.*"])])
            search.grant_all([] if PYTHON in self._dated else floors)
        search.grant_what_fits(
            [SolverRequest(one.name, [one.spec]) for one in sorted(optional, key=lambda one: not one.if_missing)]
        )

    def _is_candidate(self, one: Requirement) -> bool:
        """Return whether conda-forge has the package.

        A name from PyPI must be a Python package there too, and not something else such as a C library.
        """
        builds = self._channel.builds_of(one.name)
        return bool(builds) and (not one.is_from_pypi or any(build.interpreter == PYTHON for build in builds))

    def _needed_builds(self, roots: Collection[str]) -> dict[str, Build]:
        """Return the builds of these packages and of their dependencies."""
        without_bindings = self._follow_dependencies(roots, _FOR_BINDINGS)
        return self._follow_dependencies(roots, ()) if PYTHON in without_bindings else without_bindings

    def _follow_dependencies(self, roots: Collection[str], skipped_by_libraries: Sequence[str]) -> dict[str, Build]:
        solution = self._search.solution
        pending = set(roots)
        needed = dict[str, Build]()
        while pending:
            build = solution[pending.pop()]
            needed[build.name] = build
            unused = (*self._question.excluded, *(skipped_by_libraries if build.name in _WITH_PYTHON_BINDINGS else ()))
            pending.update(name for name, _ in build.depends if name in solution and name not in (*needed, *unused))
        return needed

    def _release_time(self, build: Build) -> int:
        return release_times(self._channel.builds_of(build.name), by_minor=True).get(build.minor, 0)

    def _changed_pins(self, builds: dict[str, Build]) -> Iterator[ChangedPin]:
        for one in self._requirements:
            build = builds.get(one.name)
            if build and not build.matches(one.spec if "*" in one.build else one.version_spec):
                yield ChangedPin(one, one.format_version(build.version))
            elif not build and one.need == "declared":
                yield ChangedPin(one, "")

    def _changed_r(self, builds: dict[str, Build]) -> Iterator[str]:
        for path, minor in self._question.recorded_r.items():
            if minor != builds[R_BASE].minor:
                message = f"the notebook was saved with R {minor}, but runs on R {builds[R_BASE].version}"
                yield f"{path}: {message}, which fits the job's packages and other steps; pin r-base to choose another"

    def _later_versions(self, builds: dict[str, Build]) -> Iterator[str]:
        asked = {one.name: one for one in self._requirements}
        for name, dated in self._dated.items():
            if name not in self._search.roots:
                continue
            packages = [build for build in builds.values() if build.interpreter == name]
            packages.sort(key=lambda build: (build.name not in asked, build.name))
            later = []
            for build in (builds[name], *packages):
                one = asked.get(build.name, Requirement(build.name, label=build.name.removeprefix("r-")))
                if not one.is_exact and dated.is_later(build):
                    later.append(f"{one.title} {one.format_version(build.version)}")
            if later:
                day = format_day(self._question.times_s[name])
                yield f"conda-forge has no versions of {day} that fit, so these are later: {some(later, 10)}"


def _split_minor(minor: str) -> tuple[int, ...]:
    return tuple(map(int, minor.split(".")))


def add_compilers(search: Search) -> None:
    """Add compilers for C, C++ and Fortran. Raises MissingPackage if they do not fit the other packages."""
    _keep_interpreters(search)
    if not search.grant_all([SolverRequest(name, [name]) for name in _COMPILERS]):
        message = "conda-forge has no compilers that fit the other packages"
        raise MissingPackage(message, field="dependencies", fix="remove the pins of libgcc and libstdcxx")
    r_base = search.solution.get(R_BASE)
    # From version 14 on, gcc rejects constructs that are common in old C code, such as calls of undeclared functions.
    if not r_base or tuple(map(int, r_base.minor.split("."))) < _R_WITH_C23:
        search.grant_all([SolverRequest(C_COMPILER, [f"{C_COMPILER} <14"])])
    headers = [name for library, name in _PACKAGE_WITH_HEADERS.items() if library in search.solution]
    python = search.solution.get(PYTHON)
    headers += ["libxcrypt"] if python and python.minor in _PYTHONS_WITH_CRYPT else []
    version = search.solution[C_COMPILER].version
    search.grant_what_fits(
        [SolverRequest(C_COMPILER, [f"{C_COMPILER} {version.partition('.')[0]}.*"])]
        + [SolverRequest(name, [name]) for name in dict.fromkeys((*_USUAL_TOOLS, *headers))]
    )


def add_system_libraries(search: Search, built: Sequence[str]) -> None:
    """Add the system libraries that conda-forge's newest builds of these R packages use. CRAN lists them only in
    prose."""
    _keep_interpreters(search)
    search.channel.load(built)
    newest = (builds[-1] for builds in map(search.channel.builds_of, built) if builds)
    names = {name for build in newest for name, _ in build.depends if not name.startswith(("r-", "_"))}
    search.grant_what_fits([SolverRequest(name, [name]) for name in sorted(names) if not is_compiler(name)])


def _keep_interpreters(search: Search) -> None:
    kept = [name for name in (PYTHON, R_BASE) if name in search.roots]
    search.grant_all([SolverRequest(name, [f"{name} =={search.solution[name].version}"]) for name in kept])
