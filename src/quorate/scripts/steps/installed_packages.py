"""Uses the activated environment as the lock of a job, and reports the differences where that is impossible."""

from __future__ import annotations

import platform
import re
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from packaging.requirements import InvalidRequirement, Requirement

from quorate.environments.conda import requirement as conda
from quorate.environments.conda.environment_files import EnvironmentFile
from quorate.environments.conda.needs import CondaLock
from quorate.environments.conda.project import CondaProject
from quorate.environments.conda.python_names import conda_name, pypi_name
from quorate.environments.conda.system_packages import is_compiler, is_system_package, is_unusable
from quorate.environments.import_reach import Reach
from quorate.environments.projects.activated_environment import (
    ActivatedEnvironment,
    Distribution,
    find_activated_environment,
)
from quorate.environments.projects.known_packages import HEADLESS, WELL_KNOWN
from quorate.environments.projects.lock_files import LockEntry
from quorate.environments.projects.project import is_own_checkout
from quorate.environments.projects.public_packages import read_public_words
from quorate.environments.projects.python_requests import PythonRequest
from quorate.environments.version_options import Mismatch
from quorate.environments.wheels.catalog import PAGES_AT_ONCE, Catalog
from quorate.environments.wheels.declared_packages import DeclaredPackages
from quorate.environments.wheels.imported_packages import WantedPackages
from quorate.environments.wheels.own_wheels import find_differing_source
from quorate.environments.wheels.pinned_files import PinnedFiles
from quorate.environments.wheels.source_archives import ARCHIVE_ERRORS, read_archive
from quorate.environments.wheels.uv import FoundWheel
from quorate.errors import UserError, WorldError
from quorate.files.file_formatting import some
from quorate.files.user_notes import VersionNote
from quorate.model.locks.environment_lock import (
    BIOCONDA,
    CONDA_BYTES_MAX,
    CONDA_FORGE,
    CONDA_PACKAGES_MAX,
    PYTHON_2_VERSION,
    PYTHON_VERSIONS,
)
from quorate.model.locks.wheel_lock import WHEELS_BYTES_MAX, WHEELS_MAX
from quorate.scripts.languages.python.script import ReadScript
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages
from quorate.scripts.steps.own_packages import add_guessed, add_opened, list_foreign_modules, runs_at_start
from quorate.scripts.steps.step_imports import VERSIONS_OF, add_runner_needs, needs_python
from quorate.scripts.steps.step_projects import has_only_block

DIFFERENCES_SHOWN = 3
_STARTING_TOOLS = ("setuptools", "coverage", "pytest-cov", "pip-system-certs")
"""Their start-up code changes no result. They count as local if a distribution has patched them, or no public index
is in use."""


class Obstacle(Exception):
    """Raised if a job cannot match the activated environment. `public` is the cause without package names."""

    def __init__(self, cause: str, fix: str = "", public: str = "") -> None:
        self.cause = cause
        self.fix = fix
        self.public = public or cause

    def describe(self, environment: ActivatedEnvironment, result: str = "") -> str:
        """Return the line for the author. `result` says what the job has instead."""
        text = f'the job does not have exactly your environment "{environment.name}", because {self.cause}'
        return "; ".join(filter(None, (text, result, self.fix and f"fix: {self.fix}")))


def find_environment(needs: JobNeeds) -> ActivatedEnvironment | None:
    """Return the activated environment if the job's steps would run in it on this machine."""
    is_function = any(read.importer.is_running for read in needs.steps)
    is_closed = bool(needs.steps) and all(map(has_only_block, needs.steps)) and needs.programs is None
    options = needs.options
    if is_function or is_closed or not needs.folder or options.as_of or options.packages_from or options.for_service:
        return None
    environment = find_activated_environment()
    if environment and is_own_checkout(environment.prefix.parent) and not options.takes_environment:
        return None  # it has 900 MB of tools for development; the job still gets its Python and the imported versions
    if environment is None or needs.locked:
        return environment
    if options.python == PYTHON_2_VERSION or (needs_python(needs) and not environment.imports.python.startswith("3.")):
        return None
    if options.takes_environment:
        return environment
    sure = list_sure_modules((*needs.steps, *needs.helpers))
    if any(_list_lacking_modules(environment, sure)) and not imports_from(environment, needs):
        return None  # the user's own run would fail there, so the environment only happens to be activated
    has_code = any(re.fullmatch(one.conda_packages, name) for one in needs.code for name in environment.conda_versions)
    has_programs = environment.is_conda and needs.programs is not None
    return environment if has_code or has_programs or uses_python(environment, needs) else None


def imports_from(environment: ActivatedEnvironment, needs: JobNeeds) -> bool:
    """Return whether the job is known to use a package of the environment."""
    modules = list_foreign_modules(needs) - {*sys.stdlib_module_names, "quorate"}
    return any(needs.opened.values()) or any(map(environment.imports.place_of, sorted(modules)))


def list_sure_modules(scripts: Iterable[ReadScript]) -> set[str]:
    return {one.name for read in scripts for one in read.foreign if one.reach is Reach.SURELY}


def uses_python(environment: ActivatedEnvironment, needs: JobNeeds) -> bool:
    """Return whether the job starts the environment's Python, or one of its console scripts."""
    programs = (environment.prefix / "bin" / name for name in needs.programs or () if "/" not in name)
    return needs_python(needs) or any(needs.opened.values()) or any(map(Path.is_file, programs))


def require_portable(environment: ActivatedEnvironment, needs: JobNeeds) -> None:
    """Raise Obstacle unless a job can have the builds of the environment, as far as its own records show."""
    if environment.is_shared:
        raise Obstacle("that is conda's base or includes the system's packages", "give the project its own environment")
    if (sys.platform, platform.machine()) != ("linux", "x86_64"):
        raise Obstacle("its builds are not for Linux on x86-64")
    if needs.options.packages or needs.options.python not in ("", None, environment.imports.python):
        raise Obstacle("the command chooses a package or the version of Python")
    if environment.imports.python not in ("", *PYTHON_VERSIONS):
        raise Obstacle(f"a job cannot run Python {environment.imports.python}")
    needed = {*needs.missed_modules, *list_sure_modules(needs.steps)}
    if lacking := some(list(_list_lacking_modules(environment, needed))):
        raise Obstacle(f"that lacks the module {lacking}", "install its package there")
    wheels = [one for name, one in environment.distributions.items() if name not in environment.conda_distributions]
    records = environment.conda_records.values()
    sizes = (int(size) for one in wheels for _, _, size in one.list_files() if size.isdecimal())
    has_too_many = len(wheels) > WHEELS_MAX or len(records) > CONDA_PACKAGES_MAX
    if has_too_many or sum(sizes) > WHEELS_BYTES_MAX or sum(one.size for one in records) > CONDA_BYTES_MAX:
        cause = f"its {len(wheels) + len(records):,} packages are too many or too large for a job"
        raise Obstacle(cause, "give the project its own environment")
    if broken := some(environment.find_broken()):
        cause = f"the installation of {broken} is broken"
        raise Obstacle(cause, "uninstall that, and install it again", "an installation in it is broken")


def require_requested_python(environment: ActivatedEnvironment, requests: Iterable[PythonRequest]) -> None:
    """Raise Obstacle if the project or its code asks for another Python."""
    for request in requests:
        if not request.allows(environment.imports.python) or request.patch_release not in ("", environment.full_python):
            raise Obstacle(f"that has Python {environment.full_python}, but {request}", "correct one of them")


def require_declared(
    environment: ActivatedEnvironment,
    declared: DeclaredPackages | None,
    listed: EnvironmentFile | None,
    needs: JobNeeds,
) -> None:
    """Raise Obstacle if the project pins another version than the installed one, or lists what the steps may lack.

    A project often lists packages for other scripts, which its author has not installed for these.
    """
    installed = {HEADLESS.get(name, name): one for name, one in environment.distributions.items()}
    lacks_nothing = (
        imports_from(environment, needs)
        and not needs.code
        and not any(_list_lacking_modules(environment, list_foreign_modules(needs)))
    )
    causes = []
    if declared:
        required = declared.with_locked_needs([*declared.required, *declared.block])
        absent = [] if lacks_nothing else sorted(required - installed.keys())
        causes += [f"{declared.places.get(name, 'the project')} lists {name}" for name in absent]
        for name in sorted(installed.keys() & declared.bounds.keys()):
            if declared.pin(name) and not declared.allows(name, installed[name].version):
                causes.append(f"{declared.places[name]} pins {name} {declared.pin(name)}")
            elif name in declared.addresses and not installed[name].is_direct:
                causes.append(f"{declared.places[name]} names another source for {name}")
            elif not declared.allows(name, version := installed[name].version):
                declared.warnings.append(f"the job has your {name} {version}, which the project's files exclude")
    is_unneeded = lacks_nothing and needs.programs is None  # a conda package may also be a program
    for one in listed.requirements if listed else ():
        distribution = environment.distributions.get(pypi_name(one.name.removesuffix("-minimal")))
        version = environment.conda_versions.get(one.name) or (distribution.version if distribution else "")
        if version and conda.disagree(one, conda.Requirement(one.name, f"=={version}")):
            causes.append(f"{one.source} pins {one.shown}")
        elif not (version or is_unneeded or one.name in (conda.PYTHON, "pip") or is_unusable(one.name)):
            causes.append(f"{one.source} lists {one.name}")
    if causes:
        cause = f"{some(causes, DIFFERENCES_SHOWN)}, unlike that environment"
        raise Obstacle(cause, "install that, or correct the file", "the project's files ask for other packages")


def add_environment(
    wanted: WantedPackages, environment: ActivatedEnvironment, catalog: Catalog, needs: JobNeeds
) -> None:
    """Add the environment's public wheels, its other packages if the job opens them, and the tools that it lacks."""
    declared = wanted.declared
    installed = {HEADLESS.get(name, name): one for name, one in environment.distributions.items()}
    pinned = {}
    for name, one in installed.items():
        declared.bounds.pop(name, None)
        with suppress(InvalidRequirement):
            if one.name not in environment.conda_distributions and not one.is_direct:
                declared.bounds[name] = [Requirement(f"{name}=={one.version}")]
                pinned[name] = one
    declared.required, declared.overrides = [], []
    declared.entries = {name: entry._replace(needs=None) for name, entry in declared.entries.items() if name in pinned}
    published = _find_public(pinned, declared, catalog)
    for name in published:  # its dependencies are installed too, or the user's runs do not need them
        declared.entries[name] = declared.entries.get(name, LockEntry(name, pinned[name].version, "{}"))._replace(
            needs=()
        )
        wanted.add(name)
    others = [
        one
        for name, one in installed.items()
        if name not in published and one.name not in environment.conda_distributions
    ]
    add_guessed(wanted, environment, [one.name for one in others], needs)
    add_opened(wanted, environment, needs)
    add_runner_needs(wanted, needs)
    # Readers reject a bundle with its author's start-up code, so such code alone is no reason to include a package.
    absent = (one for one in others if one.name not in {*wanted.carried, *wanted.extras, *_STARTING_TOOLS})
    if names := some([*(one.name for one in absent if runs_at_start(one)), *environment.list_loose_start_files()]):
        text = f"code of {names} runs when your Python starts, but not in the job"
        public = "local code runs when the author's Python starts, but not in the job"
        wanted.warnings.append(Mismatch(text, "move that code from the environment into the script", public))
    if names := some([name for name in published if pinned[name].was_compiled_here]):
        wanted.warnings.append(VersionNote(f"the job has the index's wheel of {names}, in place of a local build"))


def _find_public(pinned: dict[str, Distribution], declared: DeclaredPackages, catalog: Catalog) -> list[str]:
    """Return the packages whose installed files are those of a wheel on a public index."""
    files = PinnedFiles(declared, catalog)

    def find_wheel(name: str) -> FoundWheel | None:
        release = files.newest(name, "")
        file = release and files.wheel_in(name, release)
        if not (file and file.is_shared) or (name not in WELL_KNOWN and any(pinned[name].find_changed_files())):
            return None
        found = files.locked_wheel(name, file)
        # The installed package may be private, and the index may have a stranger's of the same name and version.
        is_other = name not in WELL_KNOWN and find_differing_source(pinned[name].record, found, catalog)
        return None if found.path or is_other else found

    with ThreadPoolExecutor(PAGES_AT_ONCE) as threads:
        wheels = {name: found for name, found in zip(pinned, threads.map(find_wheel, pinned), strict=True) if found}
    doubtful = {name: (found, declared.index_of(name)) for name, found in wheels.items() if name not in WELL_KNOWN}
    private = catalog.find_private(doubtful, [word for word in read_public_words() if "://" in word])
    return [name for name in wheels if name not in private]


def list_public_sources(environment: ActivatedEnvironment, names: Collection[str], catalog: Catalog) -> Iterator[str]:
    """Yield those of these installed packages whose Python files are all in a source archive on a public index."""
    for one in (environment.distributions[name] for name in sorted(environment.distributions.keys() & names)):
        with suppress(UserError, WorldError, *ARCHIVE_ERRORS):
            releases = [] if one.is_direct else catalog.releases(one.name, f"=={one.version}")
            file = next((file for release in releases for file in release.files if file.is_source), None)
            if not (file and file.is_shared) or not all(map(catalog.is_public, catalog.list_all_sources())):
                continue
            sources = set(read_archive(catalog.downloads().fetch_file(file.address, file.name, file.sha256)).values())
            paths = [path for path, *_ in one.list_files() if path.endswith(".py") and not path.startswith("../")]
            if paths and all((one.record.parent / path).read_bytes() in sources for path in paths):
                yield one.name


def make_conda_project(environment: ActivatedEnvironment, project: CondaProject) -> CondaProject:
    """Return the project with the installed builds as its explicit list, in place of its environment file."""
    requirements = []
    bound = {}
    for one in environment.conda_records.values():
        checksum = one.sha256 or one.md5 or ""
        requirements.append(
            conda.Requirement(one.name, f"=={one.version}", one.build, "declared", environment.name, checksum=checksum)
        )
        if f"/{BIOCONDA}/" in one.url:
            bound[one.name] = BIOCONDA
    listed = EnvironmentFile(environment.prefix, tuple(requirements), (CONDA_FORGE,), bound=bound)
    listed = listed._replace(is_explicit=True, is_installed=True)
    return project._replace(environment=listed if requirements else None, python_source=None)


def require_installed_builds(environment: ActivatedEnvironment, lock: CondaLock) -> None:
    """Raise Obstacle unless the lock has each installed build. A job has compilers only if it uses them."""
    files = {one.file_name.removesuffix(".conda").removesuffix(".tar.bz2") for one in lock.packages}
    records = (one for one in environment.conda_records.values() if not is_compiler(one.name))
    if others := some([one.name for one in records if f"{one.name}-{one.version}-{one.build}" not in files]):
        raise Obstacle(
            f"conda-forge does not have its build of {others}", "", "some of its builds are not on conda-forge"
        )


def list_conda_versions(environment: ActivatedEnvironment) -> dict[str, str]:
    """Return the installed versions by their names on conda-forge. System libraries must fit the other builds."""
    versions = {conda_name(name): one.version for name, one in environment.distributions.items()}
    return {
        name: version
        for name, version in (versions | environment.conda_versions).items()
        if not is_system_package(name)
    }


def describe_installed(environment: ActivatedEnvironment, locked: LockedPackages) -> tuple[tuple[str, str], ...]:
    """Return the summary of a job that has exactly the environment."""
    installed = {
        HEADLESS.get(name, name) for name in environment.distributions.keys() - environment.conda_distributions.keys()
    }
    installed |= {one.name for one in environment.conda_records.values()}
    # The job's Python and shell tools replace those of the system, which are no part of a virtual environment.
    present = {
        one.package for one in (locked.lock.packages if environment.is_conda else locked.lock.wheels)
    } | locked.local.keys()
    line = f'{len(present & installed):,}, exactly as in your environment "{environment.name}"'
    if added := len(present - installed):
        line += f", and {added:,} more for the steps"
    if absent := len(locked.lookups.keys() - locked.versions.keys()):
        line += f"; {absent:,} local or private only if a run opens {'them' if absent > 1 else 'it'}"
    return (("packages", line), *(one for one in locked.summary if one[0] != "python"))


def list_differences(
    environment: ActivatedEnvironment, versions: Mapping[str, str], python: str
) -> list[tuple[str, str, str]]:
    """Return (name, job's version, installed version) for each difference. `python` is the job's minor version."""
    of_python = {HEADLESS.get(name, name): one.version for name, one in environment.distributions.items()}
    installed = of_python | environment.conda_versions
    # A name such as tzdata has one version on conda-forge, and another on PyPI.
    names = [name for name in installed if versions.get(name) not in (None, "", installed[name], of_python.get(name))]
    names.sort(key=lambda name: (name not in WELL_KNOWN, is_system_package(name), name))
    differences = [(name, versions[name], installed[name]) for name in names]
    own = environment.imports.python
    if python and own and python != own:
        return [("Python", python, own), *(one for one in differences if one[0] != conda.PYTHON)]
    return differences


def warn_of_obstacle(
    environment: ActivatedEnvironment, locked: LockedPackages, obstacle: Obstacle
) -> Iterator[VersionNote]:
    """Yield the one note that says why the job does not have exactly the environment, and what differs."""
    found = list_differences(environment, locked.versions, locked.python.minor if locked.python else "")
    differences = [f"{name} {ours} (not {theirs})" for name, ours, theirs in found]
    if not (differences or locked.versions):
        return
    result = (
        f"the job has {some(differences, DIFFERENCES_SHOWN)}"
        if differences
        else "its packages have the installed versions"
    )
    public = f"the job does not have exactly the author's environment, because {obstacle.public}; {result}"
    yield VersionNote(obstacle.describe(environment, result), public, tuple(differences[DIFFERENCES_SHOWN:]))


def warn_of_changed_files(environment: ActivatedEnvironment, locked: LockedPackages) -> Iterator[Mismatch]:
    """Yield a mismatch if the job has the published files of a package whose installed ones were edited."""
    edited = environment.find_edited_files(locked.versions.keys() - locked.own)
    if listed := some([f"{name} ({file})" for name, file in edited.items()], DIFFERENCES_SHOWN):
        text = f"installed files of {listed} were edited, but the job has the published ones"
        yield Mismatch(text, "install that package again, from your own directory if you need the edit")


def _list_lacking_modules(environment: ActivatedEnvironment, modules: Collection[str]) -> Iterator[str]:
    for name in sorted(set(modules) - {*sys.stdlib_module_names, *VERSIONS_OF, "quorate", "__main__"}):
        if not name.startswith("_") and not environment.imports.place_of(name):
            yield name
