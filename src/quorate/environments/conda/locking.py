"""Locks the conda packages of a job: collects what its project declares and its code needs, and runs the solver."""

from __future__ import annotations

import hashlib
import importlib.util
import os
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial

import msgspec
from msgspec.structs import replace

from quorate.environments.conda import system_packages
from quorate.environments.conda.c_libraries import C_LIBRARIES
from quorate.environments.conda.environment_files import ANACONDA, EnvironmentFile
from quorate.environments.conda.needs import CondaLock, CondaNeeds
from quorate.environments.conda.project import CondaProject
from quorate.environments.conda.python_names import conda_name, pypi_name
from quorate.environments.conda.question import Answer, ChangedPin, NamedChannels, Question, UnusableChannel
from quorate.environments.conda.r_description import SourceRequest
from quorate.environments.conda.r_versions import without_unused_pins
from quorate.environments.conda.requirement import (
    PYTHON,
    R_BASE,
    Requirement,
    disagree,
    merge_requirements,
    r_requirement,
)
from quorate.environments.conda.summary import describe_interpreter, format_day, suggest_date
from quorate.environments.stored_json import store_json
from quorate.environments.version_options import UnmetPin, VersionOptions
from quorate.errors import Fix, MissingPackage, Options, UserError, WorldError
from quorate.execute.packages.conda import MIRROR_VARIABLE, locate_channel
from quorate.files.file_formatting import plural, some
from quorate.files.operating_system import relative_path
from quorate.files.user_cache import cache_folder
from quorate.files.user_notes import VersionNote
from quorate.model.locks.environment_lock import BIOCONDA, C_COMPILER, CONDA_FORGE

__all__ = ["CondaLock", "CondaNeeds", "lock_conda"]

REPLACED_SHOWN_MIN, REPLACED_SHOWN_MAX, LEFT_OUT_SHOWN = 3, 8, 10

FORMAT = 3
"""Increase this when the solver's result for the same input changes, to invalidate the cached results."""


def lock_conda(
    project: CondaProject, needs: CondaNeeds, options: VersionOptions, note: Callable[[str], None]
) -> CondaLock:
    """Lock the conda packages that the project declares and the job needs.

    Raises UnmetPin or another UserError, or a WorldError if the channel does not respond.
    """
    while True:
        try:
            return _lock_once(project, needs, options, note)
        except (UserError, WorldError) as error:
            if not any(one.give_way(error) for one in needs.interpreters):
                raise


def _lock_once(
    project: CondaProject, needs: CondaNeeds, options: VersionOptions, note: Callable[[str], None]
) -> CondaLock:
    job = _CondaJob(project, needs, options)
    question = job.question()
    if all(one.need == "constraint" for one in question.requirements):
        return CondaLock()
    solve = partial(answer_question, note=note, remembers=needs.remembers)
    try:
        answer = solve(without_unused_pins(question))
    except UnusableChannel as error:
        if project.environment and (for_pip := project.environment.path.with_name("requirements.txt")).is_file():
            fix = Fix("use the list for pip with ", Options(packages_from=relative_path(for_pip)), ", ", error.advice)
            raise UnmetPin(error.message, field=error.field, fix=fix) from None
        raise
    lock = CondaLock(answer.packages, tools=answer.tools)
    if answer.unmet or any(source.version or source.obstacle for source in job.sources.values()):
        from quorate.environments.conda.source_packages import SourcePackages  # most jobs build nothing

        sources = SourcePackages(question, job.indirect_sources | job.sources, note, solve)
        answer, builds, warnings = sources.complete(answer)
        lock = CondaLock(answer.packages, tools=answer.tools, builds=builds)
        job.warnings += warnings
    job.warnings += warn_of_changed_pins(answer.changed_pins, {*map(conda_name, needs.python_packages)})
    job.warnings += map(VersionNote, answer.warnings)
    versions = lock.versions
    if project.folder and (advice := suggest_date(answer, job.undated_packages(answer), project.folder)):
        note(advice)
    taken = {package.package: package.version for package in lock.packages}
    of_languages = [line for one in needs.interpreters for line in one.warn_of_lock(taken, job.requirements)]
    for interpreter in needs.interpreters:
        of_languages += interpreter.warn_of_versions(versions)
    return lock._replace(
        python=versions.get(PYTHON, ""),
        distributions={pypi_name(name): versions[name] for name in answer.for_python},
        spare=tuple(source.package for name, source in job.sources.items() if name not in versions),
        summary=tuple(job.summarise(answer, lock)),
        warnings=(*job.warnings, *job.warn_of_missing(answer, versions), *of_languages),
    )


class _CondaJob:
    """Collects the conda requirements of one job, and reports on the solver's answer.

    `requirements` has one entry for each package, in the order in which the job names them. An *export* is an
    environment file that conda wrote, and so lists all indirect dependencies too.
    """

    def __init__(self, project: CondaProject, needs: CondaNeeds, options: VersionOptions) -> None:
        self._project = project
        self._needs = needs
        self._options = options
        self.warnings: list[str] = []
        self._has_compilers = any(one.needs_compilers for one in needs.interpreters)
        self._has_compilers |= not system_packages.COMPILER_PROGRAMS.isdisjoint(needs.programs or ())
        self._environment = self._choose_environment()
        self._listed = tuple(self._environment_requirements(self._environment)) if self._environment else ()
        wanted: list[Requirement] = []
        for interpreter in needs.interpreters:
            wanted += interpreter.list_requirements()
            self.warnings += interpreter.warnings
        # The version in the user's R library overrides the one that the activated conda environment records.
        replaced = {name for one in needs.interpreters for name, source in one.sources.items() if source.is_installed}
        is_activated = self._environment is not None and self._environment.is_installed
        wanted = [*(one for one in self._listed if not (is_activated and one.name in replaced)), *wanted]
        wanted = self._with_python(wanted)
        if needs.programs is not None:
            wanted += self._program_requirements(needs.programs)
        merged = merge_requirements(wanted)
        self.requirements = list(merged.values())
        # A package with a version in the environment file comes from conda-forge, and is not built from source.
        pinned = {one.name for one in self._environment.requirements if one.version} if self._environment else set()
        pinned -= replaced
        sources = (item for one in needs.interpreters for item in one.sources.items())
        self.sources = {name: source for name, source in sources if name in merged and name not in pinned}
        self.indirect_sources: dict[str, SourceRequest] = {}
        for source in (source for one in needs.interpreters for source in one.other_sources if source.reference):
            self._add_source(source, merged.keys() - pinned)

    def _add_source(self, source: SourceRequest, needed: Collection[str]) -> None:
        """Add a source repository under the name of the package in it, which may differ from the repository's name."""
        from quorate.environments.conda.source_packages import find_package_name  # most jobs build nothing

        try:
            source = replace(source, package=find_package_name(source))
        except UserError as error:
            message = f"it is unknown whether the job should take a package from {source.reference}"
            self.warnings.append(VersionNote(f"{message}: {error.message}; fix: {error.fix}", message))
            return
        name = r_requirement(source.package, "optional", "").name
        (self.sources if name in needed else self.indirect_sources)[name] = source

    def question(self) -> Question:
        environment = self._environment
        as_of = self._options.as_of
        interpreters = self._needs.interpreters
        # An environment file may add R to a job without R code, and the date applies to that R too.
        times = {PYTHON: as_of, R_BASE: as_of} | {one.package: as_of or one.snapshot for one in interpreters}
        recorded = (one.find_recorded_versions(self.requirements) for one in interpreters)
        names = {one.name for one in self.requirements}
        is_export = environment is not None and system_packages.is_export(environment.requirements)
        return Question(
            requirements=tuple(sorted(self.requirements, key=lambda one: one.name)),
            python_if_brought=self._python_requirement() if self._needs.python and PYTHON not in names else None,
            times_s={name: int(time.timestamp()) for name, time in times.items() if time},
            nearest=self._options.nearest,
            may_be_foreign=is_export and environment is not None and ANACONDA in environment.channels,
            is_explicit=environment is not None and environment.is_explicit,
            recorded_r={path: minor for versions in recorded for path, minor in versions.items()},
            buildable=tuple(sorted(self.sources)),
            excluded=tuple(sorted(name for name, wish in self.sources.items() if wish.is_binding)),
            has_compilers=self._has_compilers,
            has_tools=self._needs.has_tools,
            has_python_2=any(one.package == PYTHON for one in interpreters),
            channels=self._name_channels(),
            preferred=dict(self._needs.preferred) or msgspec.UNSET,
        )

    def _name_channels(self) -> NamedChannels | msgspec.UnsetType:
        environment = self._environment
        if environment is None:
            return msgspec.UNSET
        names = dict.fromkeys((*environment.channels, *environment.bound.values(), CONDA_FORGE))
        order = tuple(name for name in names if name != ANACONDA)
        if order == (CONDA_FORGE,):
            return msgspec.UNSET
        bound = {one.name: environment.bound[one.name] for one in self._listed if one.name in environment.bound}
        return NamedChannels(environment.path.name, order, self._listed, bound)

    def summarise(self, answer: Answer, lock: CondaLock) -> Iterator[tuple[str, str]]:
        versions = lock.versions
        environment = self._environment
        times_s = self.question().times_s
        is_foreign = environment is not None and (environment.channels[:1] != (CONDA_FORGE,) or answer.has_other_builds)
        of_bioconda = [f"{one.package} {one.version}" for one in lock.packages if one.is_bioconda]
        channels = "conda-forge and bioconda" if of_bioconda else CONDA_FORGE
        builds = f", in the builds of {channels}" if is_foreign else ""
        dates = {name: f", as of {format_day(time_s)}" for name, time_s in times_s.items()}
        if environment and self._project.python_source and PYTHON in versions:
            packages = {name: versions[name] for name in answer.for_python}
            origin = environment.path.name + dates.get(PYTHON, "") + builds
            yield "python", describe_interpreter(versions[PYTHON], packages, self.requirements, origin)
        for one in self._needs.interpreters:
            packages = {name: versions[name] for name in versions if one.is_package(name) and name != one.package}
            files = [environment.path.name] if environment and one.is_in_environment else []
            files += one.list_origins(versions[one.package], self.requirements)
            origin = " and ".join(files) or one.default_origin
            origin += dates.get(one.package, "") + (builds if one.is_in_environment else "")
            origin += f"; {len(lock.builds)} built from source" if lock.builds and one.sources else ""
            yield one.title, describe_interpreter(versions[one.package], packages, self.requirements, origin)
        programs = {system_packages.PACKAGE_OF_PROGRAM.get(name, "") for name in self._needs.programs or ()}
        programs |= C_LIBRARIES.intersection(self._needs.programs or ())
        named = [f"gcc {versions[C_COMPILER]}"] if C_COMPILER in versions else []
        if named := [*named, *(f"{name} {versions[name]}" for name in sorted(programs & versions.keys()))]:
            yield "programs", f"{some(named)}, from {channels}"
        if of_bioconda:
            yield BIOCONDA, some(of_bioconda)

    def undated_packages(self, answer: Answer) -> list[Requirement]:
        """Return the packages that the job names and whose version is determined by neither a pin nor a date."""
        if self._options.as_of or self._needs.preferred or any(one.snapshot for one in self._needs.interpreters):
            return []
        named = [one for one in self.requirements if not one.is_exact and (one.need != "optional" or one.if_missing)]
        for_python = answer.for_python if self._project.python_source or self.question().has_python_2 else ()
        return [one for one in named if one.name.startswith("r-") or one.name in for_python]

    def warn_of_missing(self, answer: Answer, versions: Mapping[str, str]) -> Iterator[str]:
        for one in self.requirements:
            if one.need == "optional" and one.if_missing and one.name not in {*versions, *self.sources}:
                reason = one.if_missing
                if one.name in answer.unfitting:
                    reason = f"conda-forge has no build of {one.title} that fits the other packages"
                yield f"{one.source or 'dependencies'}: {reason}; the job fails if it needs that"

    def _choose_environment(self) -> EnvironmentFile | None:
        """Return the project's environment file, unless it is only for a language that the job does not use."""
        environment = self._project.environment
        needs = self._needs
        if environment is None or environment.is_installed:
            return environment
        is_for_python = needs.is_python_required and self._project.python_source is not None
        is_for_other = any(one.is_in_environment for one in needs.interpreters)
        return environment if is_for_python or is_for_other or needs.programs is not None else None

    def _environment_requirements(self, environment: EnvironmentFile) -> Iterator[Requirement]:
        source = environment.path.name
        if environment.variables and self._options.for_service:  # a script gets them from `with_conda_variables`
            self.warnings.append(f"{source}: its variables {some(list(environment.variables))} are not set; use --env")
        requirements = list(environment.requirements)
        is_export = system_packages.is_export(requirements)
        is_for_other_system = any(system_packages.is_for_other_system(one.name) for one in requirements)
        if is_export and (is_for_other_system or CONDA_FORGE not in environment.channels):
            requirements, warnings = system_packages.without_system_packages(requirements)
            self.warnings += map(VersionNote, warnings)
        unusable = [one.name for one in requirements if system_packages.is_unusable(one.name)]
        compilers = [one.name for one in requirements if system_packages.is_compiler(one.name)]
        if unusable and not is_export:
            message = f"{some(unusable)} are left out, because a job runs on Linux and compiles with gcc"
            self.warnings.append(f"{source}: {message}")
        self._has_compilers |= bool(compilers) and not is_export  # an export has them because R depends on them
        # These three are not dependencies of R, so the user chose to install them. The job gets them too, because
        # libraries such as PyTensor compute differently with a compiler.
        self._has_compilers |= environment.is_installed and not {"gcc", "gxx", "gfortran"}.isdisjoint(compilers)
        unusable += [] if self._has_compilers else compilers
        # conda runs pip last, so a version under `pip:` replaces the one that conda has installed.
        pip_pins = (re.match(r"([\w.-]+)(?:\[.*\])? *==", line) for line in environment.pip_lines)
        replaced = {pypi_name(conda_name(pin[1])) for pin in pip_pins if pin}
        for one in requirements:
            is_replaced = pypi_name(one.name) in replaced and not system_packages.is_program_or_library(one.name)
            if one.name not in unusable and not is_replaced:
                yield one

    def _python_requirement(self) -> Requirement:
        version = self._needs.python
        if re.fullmatch(r"\d+(\.\d+)*", version):
            version = f"=={version}" if version.count(".") > 1 else f"{version}.*"
        return Requirement(PYTHON, version.replace(" ", ""), source=self._needs.python_from)

    def _with_python(self, declared: list[Requirement]) -> list[Requirement]:
        """Return the `declared` requirements plus those for Python and its packages.

        The caller chose the Python version from all files that name one, so its choice overrides the environment file.
        """
        needs = self._needs
        source = "the list for pip"
        wanted = list(declared)
        is_governed = self._environment is not None and self._project.python_source is not None
        if needs.is_python_required or needs.python_pins:
            python = self._python_requirement()
            wanted = [*(one for one in declared if one.name != PYTHON or not disagree(one, python)), python]
        wanted += [
            Requirement(conda_name(name, is_pinned=True), f"=={version}", source=source, label=name, is_from_pypi=True)
            for name, version in needs.python_pins.items()
        ]
        wanted += [
            Requirement(
                conda_name(name), f"=={version}", need="constraint", source=source, label=name, is_from_pypi=True
            )
            for name, version in needs.python_constraints.items()
        ]
        if is_governed and needs.is_python_required:
            # conda installs setuptools with every Python, and old packages import it without declaring it.
            listed = {pypi_name(one.name) for one in declared}
            names = [conda_name(name) for name in (*needs.python_packages, "setuptools")]
            wanted += [
                Requirement(name, need="optional", is_from_pypi=True) for name in names if pypi_name(name) not in listed
            ]
        return wanted

    def _program_requirements(self, programs: Collection[str]) -> Iterator[Requirement]:
        for name in system_packages.SHELL_TOOLS:  # they are optional, so that they cannot conflict with a pin
            yield Requirement(name, need="optional", if_missing=f"conda-forge does not have the package {name}")
        for program in sorted(system_packages.PACKAGE_OF_PROGRAM.keys() & set(programs)):
            name = system_packages.PACKAGE_OF_PROGRAM[program]
            yield Requirement(name, need="optional", if_missing=f"conda-forge does not have the program {program}")
        for name in sorted(C_LIBRARIES.intersection(programs)):
            yield Requirement(name, need="optional", if_missing=f"conda-forge does not have the library {name}")


def warn_of_changed_pins(pins: Sequence[ChangedPin], imported: Collection[str]) -> Iterator[VersionNote]:
    """Yield one warning per file about the pins that `--nearest-versions` changed. A file may have hundreds, so the
    warning names omitted packages and replaced ones that are required or `imported`, and only counts the rest."""
    for source in dict.fromkeys(one.pin.source for one in pins):
        own = [one for one in pins if one.pin.source == source]
        loaded = [one for one in own if one.pin.need == "required" or one.pin.name in imported]
        own = [*loaded, *(one for one in own if one not in loaded)]
        replaced = [f"{one.pin.shown} is replaced by {one.version}" for one in own if one.version]
        left_out = [one.pin.shown for one in own if not one.version]
        parts = replaced[: min(max(len(loaded), REPLACED_SHOWN_MIN), REPLACED_SHOWN_MAX)]
        rest = replaced[len(parts) :]
        if left_out:
            parts.append(f"{some(left_out, LEFT_OUT_SHOWN)} {'are' if left_out[1:] else 'is'} left out")
        if rest:
            parts.append(f"other versions replace {plural(len(rest), 'more pin')}")
        details = (*(f"{name} is left out" for name in left_out[LEFT_OUT_SHOWN:]), *rest)
        yield VersionNote(f"{source or 'dependencies'}: with --nearest-versions, {'; '.join(parts)}", details=details)


# Solutions are cached, so that a job gets the same packages next time, without rattler and without a network.


def answer_question(question: Question, note: Callable[[str], None], *, remembers: bool = True) -> Answer:
    """Return the cached solution if there is one and `remembers` is true. Otherwise solve, and cache the result.

    Raises a UserError, or a WorldError if the channel does not respond.
    """
    path = cache_folder() / "locks" / f"conda-{_key_of(question)}.json"
    with suppress(OSError, msgspec.MsgspecError, UserError):
        if remembers:
            return msgspec.json.decode(path.read_bytes(), type=Answer)
    answer = _solve(question, note)
    store_json(path, answer)
    return answer


def _solve(question: Question, note: Callable[[str], None]) -> Answer:
    if importlib.util.find_spec("rattler") is None:
        message = "this job needs packages of conda-forge, and the solver for them is not installed"
        raise MissingPackage(message, field="dependencies", fix="run pip install py-rattler")
    from quorate.environments.conda.solving import solve_question

    return solve_question(question, note)


def _key_of(question: Question) -> str:
    """Return the cache key of a question.

    It omits the line number at which a script loads a package, so that editing the script keeps the versions.
    """
    requirements = tuple(
        replace(one, source=one.source if one.version else "", if_missing=one.if_missing and "reported")
        for one in question.requirements
    )
    mirrors = os.environ.get(MIRROR_VARIABLE, "")
    if isinstance(question.channels, NamedChannels) and BIOCONDA in question.channels.order:
        mirrors += f" {locate_channel(BIOCONDA)}"
    known = (FORMAT, mirrors, replace(question, requirements=requirements))
    return hashlib.sha256(msgspec.json.encode(known, order="deterministic")).hexdigest()
