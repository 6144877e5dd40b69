"""Chooses the interpreters of a native job and locks its packages.

A package of the activated environment is *opened* if a run has tried to use it. A choice of Python `is_root` if it is
the Python of the jail's root file system. *Carried* packages are sent with the job as files.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from msgspec.structs import replace

from quorate.environments.conda.needs import CondaLock, CondaNeeds
from quorate.environments.conda.project import CondaProject
from quorate.environments.conda.system_packages import COMPILER_PROGRAMS
from quorate.environments.projects.activated_environment import ActivatedEnvironment
from quorate.environments.projects.known_packages import LESS_USED
from quorate.environments.projects.local_pythons import Environment, activated_python, environments
from quorate.environments.projects.project import normalised
from quorate.environments.projects.project_files import ProjectFiles
from quorate.environments.projects.python_requests import PythonRequest
from quorate.environments.version_options import (
    ACTIVATED,
    UnmetPin,
    last_commit_time,
    refuse_mismatches,
    suggest_commit_date,
)
from quorate.environments.wheels.catalog import Catalog
from quorate.environments.wheels.declared_packages import Declarations, DeclaredPackages
from quorate.environments.wheels.imported_packages import WantedPackages, list_installed_versions
from quorate.environments.wheels.locking import Locking, PackageSources
from quorate.environments.wheels.own_wheels import require_same_as_installed, send_wheels, take_sealed_files
from quorate.environments.wheels.python_choice import AS_OF, USABLE_SINCE, PythonChoice, choose_python, python_of_date
from quorate.environments.wheels.summary import describe_python
from quorate.environments.wheels.uv import FoundWheel, Uv, minor_of, root_python
from quorate.environments.wheels.yanked_files import warn_of_yanked
from quorate.errors import BadScript, Fix, InvalidField, MissingPackage, Options, UserError, WorldError
from quorate.files.file_formatting import some
from quorate.files.operating_system import relative_path
from quorate.files.user_notes import ImportantNote, ProgressNote, VersionNote
from quorate.model.locks.environment_lock import PYTHON_2_VERSION, PYTHON_VERSIONS
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.scripts.languages.python.pure_packages import own_metadata
from quorate.scripts.steps.installed_packages import (
    Obstacle,
    add_environment,
    describe_installed,
    find_environment,
    imports_from,
    list_conda_versions,
    list_public_sources,
    make_conda_project,
    require_declared,
    require_installed_builds,
    require_portable,
    require_requested_python,
    warn_of_changed_files,
    warn_of_obstacle,
)
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages
from quorate.scripts.steps.own_packages import add_guessed, add_opened, warn_of_absent, watch_packages
from quorate.scripts.steps.private_packages import take_private_wheels
from quorate.scripts.steps.step_imports import ImportProblem, add_needs, needs_python, suggest_packages
from quorate.scripts.steps.step_projects import StepProjects

FUNCTION_PYTHON_MIN = "3.11"


class _Attempt(NamedTuple):
    """The result of resolving the packages for one version of Python."""

    choice: PythonChoice
    wanted: WantedPackages
    locking: Locking
    wheels: dict[str, FoundWheel]
    faults: list[ImportProblem]


def lock_packages(needs: JobNeeds, note: Callable[[str], None]) -> LockedPackages:
    """Choose the interpreters and lock the packages of a job. Raises a UserError, or a WorldError if an index fails."""
    note = cache(note)  # show each note once, although the solvers may run several times
    if needs.options.packages and needs.code and not needs_python(needs) and needs.programs is None:
        fix = "load an R package with library(), and pin it in renv.lock or environment.yml"
        raise InvalidField("this option names a Python package, and the job runs no Python", field="package", fix=fix)
    locked = _choose_packages(needs, note)
    if not (needs.accepts_mismatches or needs.pins):  # with `pins`, a lock has decided
        refuse_mismatches(locked.warnings)
    return locked


def _choose_packages(needs: JobNeeds, note: Callable[[str], None]) -> LockedPackages:
    environment = find_environment(needs)
    if needs.locked:
        return _lock_python(_LockedJob, needs, note, environment)
    if needs.options.takes_environment:
        return _lock_activated(needs, note, environment)
    if environment is None:
        return _lock_by_project(needs, note, None)
    if environment.has_this_process and needs.programs is None and not (needs.code or imports_from(environment, needs)):
        # The environment may exist only to run Quorate, so the job gets its packages only if a run tries to use them.
        try:
            return watch_packages(_lock_by_project(needs, note, None), environment, needs)
        except UserError as error:
            return _lock_in_place_of_files(needs, note, environment, error)
    try:
        return _add_origin(_lock_exactly(needs, note, environment), needs, environment)
    except Obstacle as obstacle:
        return _lock_nearly(needs, note, environment, obstacle)


def _lock_activated(
    needs: JobNeeds, note: Callable[[str], None], environment: ActivatedEnvironment | None
) -> LockedPackages:
    """Lock exactly the environment, as `--packages-from activated` asks. Raises UnmetPin if that is impossible."""
    if environment is None:
        message = "no activated environment applies to this job"
        fix = "activate one that can run the steps, and use neither --as-of nor a `# /// script` block"
        raise UnmetPin(message, field="packages-from", fix=fix)
    try:
        locked = _lock_exactly(needs, note, environment)
    except Obstacle as obstacle:
        message = f'the job cannot have exactly your environment "{environment.name}", because {obstacle.cause}'
        raise UnmetPin(message, field="packages-from", fix=obstacle.fix or "omit --packages-from") from None
    if names := some(sorted(map(relative_path, ProjectFiles(needs.folder, needs.options).environment_files()))):
        text = f'the job has the packages of your environment "{environment.name}", and sets aside {names}'
        public = f"the job has the packages of the author's environment, and sets aside {names}"
        locked = locked._replace(warnings=(VersionNote(text, public), *locked.warnings))
    return _add_origin(locked, needs, environment)


def _add_origin(locked: LockedPackages, needs: JobNeeds, environment: ActivatedEnvironment) -> LockedPackages:
    """Record the environment from which the versions come, and warn of what the job lacks from there."""
    warnings = (*locked.warnings, *warn_of_changed_files(environment, locked), *warn_of_absent(locked, needs))
    return locked._replace(warnings=warnings, environment=environment.compute_digest())


def _lock_exactly(needs: JobNeeds, note: Callable[[str], None], environment: ActivatedEnvironment) -> LockedPackages:
    """Lock exactly the installed builds. Raises Obstacle on any failure, so the caller can try the project files."""
    notes: list[str] = []

    def hold(line: str) -> None:
        # A second attempt, from the project's files, has its own notes. With `takes_environment`, there is none.
        (note if isinstance(line, ProgressNote) or needs.options.takes_environment else notes.append)(line)

    require_portable(environment, needs)
    try:
        if environment.imports.python:
            locked = _lock_python(_ExactJob, needs, hold, environment)
        else:
            project = StepProjects(needs, has_python=False).conda_project()
            require_declared(environment, None, project.environment, needs)
            conda = _lock_installed_conda(environment, project, CondaNeeds(), needs, hold)
            locked = LockedPackages(
                conda.with_wheels(()),
                versions=conda.versions,
                summary=conda.summary,
                warnings=conda.warnings,
                spare=conda.spare,
            )
    except (UserError, WorldError) as error:
        fix = "to try again, delete the lines that begin with `packages.` from quorate.lock"
        is_transient = isinstance(error, WorldError)
        raise Obstacle(error.message, fix if is_transient else "", "some of its builds could not be had") from None
    for line in notes:
        note(line)
    locked = watch_packages(locked, environment, needs)
    return locked._replace(summary=describe_installed(environment, locked), is_exact=True)


def _lock_nearly(
    needs: JobNeeds, note: Callable[[str], None], environment: ActivatedEnvironment, obstacle: Obstacle
) -> LockedPackages:
    """Lock from the project's files, with a warning that the installed builds could not be used."""
    try:
        locked = watch_packages(_lock_by_project(needs, note, environment), environment, needs)
    except UserError as error:
        unopened = {name: False for name, is_opened in needs.opened.items() if not is_opened}
        if unopened != needs.opened:  # retry without the packages that a run only tried to use
            return _lock_nearly(needs._replace(opened=unopened), note, environment, obstacle)
        return _lock_in_place_of_files(needs, note, environment, error, obstacle)
    locked = locked._replace(warnings=(*warn_of_obstacle(environment, locked, obstacle), *locked.warnings))
    return _add_origin(locked, needs, environment)


def _lock_in_place_of_files(
    needs: JobNeeds,
    note: Callable[[str], None],
    environment: ActivatedEnvironment,
    error: UserError,
    obstacle: Obstacle | None = None,
) -> LockedPackages:
    """Lock the environment, in which the plain program runs, after the project's files have failed with `error`.

    Raises that error if the environment does not suffice.
    """
    if not _can_take_environment(needs, note, environment):
        if obstacle and error.message != obstacle.cause:
            note(ImportantNote(obstacle.describe(environment)))
        raise error
    if needs.programs is not None or needs.code:  # `pip install -r` or renv may use those files as the program runs
        reason = f'your environment "{environment.name}" has all that the steps import'
        error.fix = Fix(f"{reason}; to use it in place of the project's files, add ", Options(packages_from=ACTIVATED))
        raise error
    note(ImportantNote(f"the project's files cannot be used: {error.message}"))
    return _lock_activated(needs._replace(options=needs.options._replace(takes_environment=True)), note, environment)


def _can_take_environment(needs: JobNeeds, note: Callable[[str], None], environment: ActivatedEnvironment) -> bool:
    """Return whether `--packages-from activated` would work. Try it, and show none of its notes."""

    def show_progress(line: str) -> None:
        if isinstance(line, ProgressNote):
            note(line)

    options = needs.options._replace(takes_environment=True)
    try:
        _lock_exactly(needs._replace(options=options), show_progress, environment)
    except Obstacle:
        return False
    return True


def _lock_by_project(
    needs: JobNeeds, note: Callable[[str], None], environment: ActivatedEnvironment | None
) -> LockedPackages:
    """Lock what the project and its code require, preferring the versions of `environment` wherever they fit."""
    if uses_wheels(needs) or any(needs.opened.values()):
        return _lock_python(_PythonJob, needs, note, environment)
    preferred = list_conda_versions(environment) if environment else {}
    return _lock_without_wheels(needs, note, CondaNeeds(preferred=preferred))


def _lock_python(
    kind: type[_PythonJob], needs: JobNeeds, note: Callable[[str], None], environment: ActivatedEnvironment | None
) -> LockedPackages:
    report_problems(needs, note)
    job = kind(needs, note, environment, remembers=needs.remembers)
    try:
        return job.lock()
    except UserError:
        if not job.has_remembered:
            raise
    return kind(needs, note, environment, remembers=False).lock()  # retry without cached index responses


def uses_wheels(needs: JobNeeds) -> bool:
    """Return whether the job runs Python 3."""
    if needs.options.python == PYTHON_2_VERSION and not needs.steps:
        return False
    return bool(needs_python(needs) or needs.options.python or needs.options.packages)


def report_problems(needs: JobNeeds, note: Callable[[str], None]) -> None:
    """Report the problems that the Python steps have regardless of their packages. Raises a UserError."""
    for read in needs.steps:
        read.report(read.sources.problems_of(is_native=True), note)


def list_guest_files(needs: JobNeeds, declared: DeclaredPackages) -> dict[str, bytes]:
    """Return the files that Quorate itself adds to the packages of the Python steps."""
    files: dict[str, bytes] = {}
    for read in needs.steps:
        files |= read.guest_files()
        if any(one.name == "importlib" for one in read.foreign):
            files |= own_metadata(read.importer, declared.project)
    return files


def _lock_without_wheels(needs: JobNeeds, note: Callable[[str], None], asked: CondaNeeds) -> LockedPackages:
    has_python_2 = needs.options.python == PYTHON_2_VERSION
    projects = StepProjects(needs, has_python=has_python_2)
    if has_python_2:
        from quorate.scripts.languages.python2.needs import Python2Needs  # lazy: only Python 2 needs it

        asked = CondaNeeds(interpreters=[Python2Needs(projects.python, needs.modules, nearest=needs.options.nearest)])
    conda = _lock_conda(projects.conda_project(), asked, needs, note)
    warnings = (*conda.warnings, *projects.warn_of_unread())
    summary = tuple(dict(conda.summary).items())  # drop the duplicate Python line from an environment file
    return LockedPackages(
        conda.with_wheels(()), versions=conda.versions, summary=summary, warnings=warnings, spare=conda.spare
    )


class _PythonJob:
    """Locks the packages of a job that uses Python. If `remembers` is false, cached index responses are ignored."""

    def __init__(
        self, needs: JobNeeds, note: Callable[[str], None], environment: ActivatedEnvironment | None, *, remembers: bool
    ) -> None:
        self._environment = environment
        self._unopened = {name for name, is_opened in needs.opened.items() if not is_opened}
        self._needs = needs
        self._note = note
        self._projects = projects = StepProjects(needs, has_python=True)
        self._files = projects.python
        folder = projects.folder
        blocks = [read.importer for read in (*needs.steps, *needs.helpers) if read.importer.has_block]
        self._declarations = Declarations(self._files, blocks, folder, needs.options.nearest, needs.unneeded)
        self._is_function = any(read.importer.is_running for read in needs.steps)
        self._environments = environments(folder, is_running=self._is_function) if folder else []
        self._environments[:0] = [environment.imports] if environment else []
        self._active = None if projects.is_closed or needs.options.packages_from else self._find_active_environment()
        self._uv = Uv(self._declarations.folder, remembers=remembers)
        self._catalog = Catalog(self._uv, self._declarations.index_options, remembers=remembers)

    @property
    def has_remembered(self) -> bool:
        return self._uv.has_remembered or self._catalog.has_remembered

    def lock(self) -> LockedPackages:
        attempt = self._find_packages()
        choice, wanted, locking, wheels, problems = attempt
        declared = wanted.declared
        conda = locking.conda
        versions = {name: package.version for name, package in wanted.carried.items()}
        versions |= {name: found.wheel.version for name, found in wheels.items()} | dict(conda.distributions)
        problems = [one for one in problems if normalised(one[1]) not in versions]
        if not self._needs.options.for_service:  # only `run` has --package
            suggest_packages(problems)
        for read in self._needs.steps:
            read.report([problem for step, _, problem in problems if step is read], self._note)
        require_same_as_installed(wanted, wheels, self._catalog)
        warnings = [*choice.warnings, *declared.warnings, *wanted.warnings, *locking.warnings, *conda.warnings]
        warnings += [*warn_of_yanked(wheels, declared, self._catalog), *self._warn_of_choices(choice)]
        for line in (*locking.notes, *self._suggest_date(attempt)):
            self._note(line)
        private = take_private_wheels(wheels, declared, self._catalog, self._note)
        local = {name: versions[name] for name in (*wanted.carried, *(name for name in wheels if wheels[name].path))}
        files = take_sealed_files(wanted, wheels, locking.made, self._note) | list_guest_files(self._needs, declared)
        own = frozenset(local.keys() - (locking.made - set(private)))
        dependencies, unsent = send_wheels([found for found in wheels.values() if found.path], own, warnings.append)
        named = tuple(name for name in dict.fromkeys(wanted.named or wanted.extras) if name in versions)
        return LockedPackages(
            lock=conda.with_wheels(tuple(wheels[name].wheel for name in sorted(wheels))),
            files=tuple(RunFile(PACKAGES + path, content) for path, content in files.items()),
            dependencies=tuple(dependencies),
            versions=conda.versions | versions,
            named=named,
            summary=(
                ("python", self._describe(attempt, versions, named) + _count_builds(conda)),
                *(one for one in conda.summary if one[0] != "python"),
            ),
            warnings=tuple(dict.fromkeys(warnings)),
            private=private,
            unsent=unsent,
            local_wheels=tuple(found.wheel.file_name for found in wheels.values() if found.path),
            python=choice,
            left_out=tuple(locking.left_out),
            local=local,
            own=own,
            from_source=frozenset(
                list_public_sources(self._environment, own, self._catalog) if self._environment else ()
            ),
            spare=conda.spare,
        )

    def _find_packages(self) -> _Attempt:
        """Choose the version of Python from the available hints, and resolve the packages for it."""
        active = self._active
        as_of = self._needs.options.as_of
        hints = [PythonRequest(active.python, active.name)] if active and active.python else []
        notebooks = [
            (read.script.notebook, read.script.path)
            for read in (*self._needs.steps, *self._needs.helpers)
            if read.script.notebook
        ]
        hints += [
            PythonRequest(notebook.python_version, path) for notebook, path in notebooks if notebook.python_version
        ]
        hints += [python_of_date(as_of)] if as_of else []
        return self._attempt([*self._find_started_python(), *hints, *self._find_activated_python()])

    def _find_started_python(self) -> list[PythonRequest]:
        """Return the Python versions that shell scripts or Makefiles start, as `python3.8` or `ENV/bin/python`."""
        programs = self._needs.programs or frozenset[str]()
        versions = [name.removeprefix("python") for name in programs if name.removeprefix("python") in PYTHON_VERSIONS]
        if len(versions) == 1:
            return [PythonRequest(versions[0], f"the command python{versions[0]}")]
        entered = (each for each in self._environments if each.python and f"{each.name}/bin/python" in programs)
        return [PythonRequest(each.python, each.name) for each in entered]

    def _find_activated_python(self) -> list[PythonRequest]:
        """Return the Python version of a function's caller or of the activated environment, if that applies to the job.

        The version counts even if the job imports nothing from there, because results can differ between versions.
        """
        needs = self._needs
        if self._projects.is_closed or needs.options.packages_from or not needs.folder:
            return []
        if self._is_function:
            return [python for read in needs.steps if (python := read.recorded_python)]
        # Earlier releases ignored the environment in which Quorate runs, and their batches go on as they began.
        activated = activated_python(lambda prefix: needs.is_of_old_batch and prefix.samefile(sys.prefix))
        return [PythonRequest(*activated)] if activated else []

    def _attempt(self, hints: Sequence[PythonRequest]) -> _Attempt:
        options = self._needs.options
        has_env_file = self._files.python_source is not None
        syntax = list(self._syntax_needs())
        follows_pins = self._needs.follows_pins and not has_env_file
        choice = choose_python(
            self._declarations, syntax, hints, self._catalog, follows_pins=follows_pins, limits=self._needs.pythons
        )
        if has_env_file and not choice.is_required:
            choice = self._let_conda_choose(choice)
        declared = self._declarations.for_python(choice.assumed_version)
        trusted = self._environments
        if has_env_file or options.as_of or options.packages_from or not choice.is_root:
            trusted = [self._active] if self._active and not has_env_file else []
        wanted = WantedPackages(
            declared, self._environments, trusted, may_have_any=has_env_file, unopened=self._unopened
        )
        problems = add_needs(wanted, self._needs)
        if environment := self._environment:
            wanted.preferred |= list_installed_versions(environment.imports)
            add_opened(wanted, environment, self._needs)
        for name, version in self._needs.pins.items():
            if version and not (name in wanted.carried or name in declared.addresses or declared.pin(name)):
                declared.set_pin(name, version)

        def lock_conda(pins: Mapping[str, str], constraints: Mapping[str, str], has_tools: bool) -> CondaLock:
            asked = self._ask_for_python(choice, pins, has_tools, has_env_file)._replace(
                python_packages=sorted({*wanted.named, *wanted.for_runner} - {*declared.bounds, *wanted.carried}),
                python_constraints=constraints,
                preferred=list_conda_versions(environment) if environment else {},
            )
            return _lock_conda(self._projects.conda_project(), asked, self._needs, self._note)

        as_of = options.as_of and max(
            options.as_of.strftime("%Y-%m-%dT%H:%M:%SZ"), f"{USABLE_SINCE[choice.minor]}T00:00:00Z"
        )
        pip_runs_last = has_env_file and bool(self._files.conda.pip_sections)
        sources = PackageSources(
            self._uv, self._catalog, lock_conda, self._note, has_env_file, as_of or "", options.nearest, pip_runs_last
        )
        locking = Locking(wanted, sources._replace(compares_installed=environment is None))
        return _Attempt(choice, wanted, locking, locking.wheels(), problems)

    def _ask_for_python(
        self, choice: PythonChoice, pins: Mapping[str, str], has_tools: bool, has_env_file: bool
    ) -> CondaNeeds:
        # The root file system's Python has no C headers, so compiling requires a Python from conda-forge.
        compiles = has_tools or not COMPILER_PROGRAMS.isdisjoint(self._needs.programs or ())
        return CondaNeeds(
            python=root_python() if choice.is_root and (pins or has_tools) and not has_env_file else choice.version,
            is_python_required=has_env_file or not choice.is_root or bool(pins) or compiles,
            python_pins=dict(pins),
            python_from=choice.place,
            has_tools=has_tools,
        )

    def _let_conda_choose(self, choice: PythonChoice) -> PythonChoice:
        """Return the choice with a Python version for which conda can solve the environment file."""
        assert self._files.python_source is not None
        lowest = choice.allowed[0]
        highest = int(choice.allowed[-1].partition(".")[2])

        def solve(python: str) -> str:
            asked = CondaNeeds(python=python, is_python_required=True)
            return minor_of(_lock_conda(self._projects.conda_project(), asked, self._needs, self._note).python)

        attempt = f"conda {choice.minor} {self._files.conda.environment} {self._needs.options}"
        if not self._catalog.has_failed(attempt):
            with suppress(MissingPackage):
                return choice._replace(version=solve(choice.minor))
            self._catalog.record_outcome(attempt, has_failed=True)
        return choice._replace(version=solve(f">={lowest},<3.{highest + 1}"), place=self._files.python_source.name)

    def _syntax_needs(self) -> Iterator[PythonRequest]:
        if self._is_function:  # the in-job `quorate` package uses the syntax of the client's Python versions
            yield PythonRequest(f">={FUNCTION_PYTHON_MIN}", "a function with @quorate.job")
        for read in self._needs.steps:
            if not (syntax := read.sources.own.needs):
                continue
            version = "{}.{}".format(*syntax)
            if version not in PYTHON_VERSIONS:
                what = f"the script has the syntax of Python {version}, which the runtime native does not have"
                raise BadScript(what, field=read.script.path, fix=f"write it for Python {PYTHON_VERSIONS[-1]}")
            yield PythonRequest(f">={version}", f"the syntax of {read.script.path}")

    def _find_active_environment(self) -> Environment | None:
        """Return the environment that the user has activated, or the project's own, if a step imports from it."""
        modules = {one.name for read in (*self._needs.steps, *self._needs.helpers) for one in read.foreign}
        modules = {*modules, *self._needs.modules} - {*sys.stdlib_module_names, "quorate"}
        named = (each for each in self._environments if each.name)
        return next((each for each in named if any(map(each.place_of, sorted(modules)))), None)

    def _warn_of_choices(self, choice: PythonChoice) -> Iterator[str]:
        as_of = self._needs.options.as_of
        if as_of and as_of.date().isoformat() < USABLE_SINCE[choice.minor] and not self._files.python_source:
            since = USABLE_SINCE[choice.minor]
            yield f"Python {choice.minor} had few wheels on {as_of.date()}, so unpinned packages are those of {since}"
        yield from self._projects.warn_of_unread()

    def _suggest_date(self, attempt: _Attempt) -> Iterator[str]:
        """Yield advice to use the date of the last commit, if unpinned packages are newer than that commit.

        This is cheap: git runs once, and the upload time of each wheel is already known from the index.
        """
        declared = attempt.wanted.declared
        folder = self._projects.folder
        if self._needs.options.as_of or self._is_function or not (folder and self._files.folders) or self._active:
            return
        if not any(os.path.lexists(each / ".git") for each in self._files.folders[-1:]):
            return
        free = {name: found for name, found in attempt.wheels.items() if found.uploaded and not declared.pin(name)}
        named = [name for name in dict.fromkeys(attempt.wanted.named) if name in free]
        commit = last_commit_time(folder) if named else None
        if commit and (newer := [name for name in named if free[name].uploaded > commit.isoformat()]):
            yield suggest_commit_date(newer, commit, folder)

    def _describe(self, attempt: _Attempt, versions: Mapping[str, str], named: Sequence[str]) -> str:
        choice = attempt.choice
        declared = attempt.wanted.declared
        conda = attempt.locking.conda
        if line := dict(conda.summary).get("python"):
            others = len(versions) - len(conda.distributions)
            return line + (f"; {others} more from pip's index" if others else "")
        places = [declared.places[name] for name in (*named, *declared.required) if name in declared.places]
        if choice.is_root and not any(map(declared.pin, versions)):  # as in release 0.3.0, do not list the script
            places = [place for place in places if place not in {read.script.path for read in self._needs.steps}]
        places += [self._active.name] if self._active and not places and not choice.is_root else []
        places += [choice.place] if choice.place not in ("", AS_OF) and (places or not choice.is_root) else []
        python = choice.minor if choice.is_root or choice.version == choice.minor else conda.python
        return describe_python(python, versions, named, list(dict.fromkeys(places)), self._needs.options.as_of)


class _ExactJob(_PythonJob):
    """Locks the exact builds of the activated environment, and resolves only missing packages. Raises Obstacle."""

    def _find_packages(self) -> _Attempt:
        environment = self._environment
        assert environment is not None
        requests = (*self._declarations.python_requests, *self._find_started_python(), *self._syntax_needs())
        require_requested_python(environment, requests)
        # A venv only links to an interpreter, so any patch release is acceptable unless the project pins one.
        is_full = environment.is_conda or any(request.patch_release for request in requests)
        choice = PythonChoice(environment.full_python if is_full else environment.imports.python, environment.name)
        declared = self._declarations.for_python(choice.assumed_version)
        project = self._projects.conda_project()
        require_declared(environment, declared, project.environment, self._needs)
        wanted = self._start_wanted(declared, environment.conda_distributions)
        add_environment(wanted, environment, self._catalog, self._needs)

        def lock_conda(pins: Mapping[str, str], _: Mapping[str, str], has_tools: bool) -> CondaLock:
            asked = self._ask_for_python(choice, pins, has_tools, environment.is_conda)
            return _lock_installed_conda(environment, project, asked, self._needs, self._note)

        locking = Locking(wanted, PackageSources(self._uv, self._catalog, lock_conda, self._note))
        return _Attempt(choice, wanted, locking, locking.wheels(), [])

    def _start_wanted(self, declared: DeclaredPackages, provided: Collection[str]) -> WantedPackages:
        declared.block = []
        wanted = WantedPackages(declared, self._environments[:1], self._environments[:1], unopened=self._unopened)
        wanted.is_exact = True
        wanted.provided = provided
        return wanted

    def _suggest_date(self, attempt: _Attempt) -> Iterator[str]:
        return iter(())

    def _warn_of_choices(self, choice: PythonChoice) -> Iterator[str]:
        """Yield nothing, because the environment already reflects unread project files such as pixi.lock."""
        return iter(())


class _LockedJob(_ExactJob):
    """Extends an existing lock with the packages that have no public file, and those that a run lacked."""

    def lock(self) -> LockedPackages:
        previous = self._needs.locked
        assert previous is not None
        found = super().lock()
        wheels = {one.package: one for one in (*previous.lock.wheels, *found.lock.wheels)}
        found = found._replace(
            lock=replace(previous.lock, wheels=tuple(wheels[name] for name in sorted(wheels))),
            versions={name: previous.versions[name] for name in previous.versions.keys() - previous.local.keys()}
            | {**found.versions},
            environment=previous.environment,
            is_exact=previous.is_exact,
        )
        if environment := self._environment:
            offers_all = environment.compute_digest() == previous.environment
            found = watch_packages(found, environment, self._needs, offers_all=offers_all)
        return found._replace(warnings=(*previous.warnings, *found.warnings, *warn_of_absent(found, self._needs)))

    def _find_packages(self) -> _Attempt:
        needs = self._needs
        previous = needs.locked
        assert previous is not None
        assert previous.python is not None
        declared = self._declarations.for_python(previous.python.version)
        present = {name: version for name, version in previous.versions.items() if name not in previous.local}
        if self._environment and needs.is_observed:  # the locked run did not use packages outside the lock
            self._unopened |= self._environment.distributions.keys() - previous.versions.keys() - needs.opened.keys()
        wanted = self._start_wanted(declared, present)
        if environment := self._environment:
            add_opened(wanted, environment, needs)
            if not needs.is_observed:
                add_guessed(wanted, environment, environment.distributions.keys() - present.keys(), needs)
        for name in needs.added:
            wanted.add(name)
        for name in sorted(previous.local.keys() - wanted.carried.keys() - wanted.extras.keys()):
            having = next((each for each in self._environments if name in each.records), None)
            # An index may have someone else's package under the name of a private one.
            if name not in previous.own or name in declared.names or name in LESS_USED.values() or having:
                if previous.local[name] and name not in declared.addresses and not declared.pin(name):
                    declared.set_pin(name, previous.local[name])
                with suppress(MissingPackage):
                    wanted.add(name, having)
        of_python = {name: present[name] for name in present if name[0].isalnum()}  # uv rejects _openmp_mutex
        conda = CondaLock(python=previous.python.version, distributions=of_python)

        def lock_conda(pins: Mapping[str, str], _: Mapping[str, str], has_tools: bool) -> CondaLock:
            if pins or has_tools:
                raise MissingPackage("the conda packages of the lock cannot change")
            return conda

        locking = Locking(wanted, PackageSources(self._uv, self._catalog, lock_conda, self._note))
        return _Attempt(previous.python, wanted, locking, locking.wheels(), [])


def _lock_installed_conda(
    environment: ActivatedEnvironment,
    project: CondaProject,
    asked: CondaNeeds,
    needs: JobNeeds,
    note: Callable[[str], None],
) -> CondaLock:
    """Lock the installed conda packages together with the interpreters and tools that the job needs beyond them."""
    lock = _lock_conda(make_conda_project(environment, project), asked, needs, note)
    require_installed_builds(environment, lock)
    added = {name: version for name, version in lock.distributions.items() if name in asked.python_pins}
    installed = {name: environment.distributions[name].version for name in environment.conda_distributions}
    return lock._replace(distributions=added | installed)


def _count_builds(conda: CondaLock) -> str:
    count = sum(build.source.is_python for build in conda.builds)
    return f"; {count} built from source" if count else ""


def _lock_conda(project: CondaProject, asked: CondaNeeds, needs: JobNeeds, note: Callable[[str], None]) -> CondaLock:
    if not (asked.is_python_required or needs.code or needs.programs is not None):
        return CondaLock()
    from quorate.environments.conda.locking import lock_conda  # most scripts need only wheels

    interpreters = [
        language.find_needs(files, project._replace(step_paths=needs.step_paths), needs.options)
        for language, files in needs.code.items()
        if language.find_needs
    ]
    for one in interpreters:
        one.add_sought(needs.r_packages)
    asked = asked._replace(interpreters=[*asked.interpreters, *interpreters], programs=needs.programs)
    return lock_conda(project, asked._replace(remembers=needs.remembers), needs.options, note)
