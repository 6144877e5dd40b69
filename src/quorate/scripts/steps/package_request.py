"""Describes a project's package requirements, in terms that are the same in each copy and on each machine."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

from quorate.environments.conda.c_libraries import C_LIBRARIES
from quorate.environments.conda.project import CondaProject
from quorate.environments.conda.system_packages import COMPILER_PROGRAMS, PACKAGE_OF_PROGRAM
from quorate.environments.projects.known_packages import PACKAGE_OF
from quorate.environments.projects.logins import hide_logins
from quorate.environments.projects.project import normalised
from quorate.environments.version_options import ACTIVATED
from quorate.environments.wheels.declared_packages import Declarations, DeclaredPackages
from quorate.environments.wheels.imported_packages import WantedPackages
from quorate.errors import UserError
from quorate.model.locks.environment_lock import PYTHON_2_VERSION
from quorate.scripts.languages.python.script import ReadScript
from quorate.scripts.steps.job_packages import JobNeeds
from quorate.scripts.steps.locking import list_guest_files, uses_wheels
from quorate.scripts.steps.step_imports import VERSIONS_OF, add_needs
from quorate.scripts.steps.step_projects import StepProjects


class PackageRequest(NamedTuple):
    """The inputs that determine the packages of a job.

    `stated` has the requirements, options and imports of the steps. `needs` names all packages, modules and programs
    that the job requires, and grows as a run finds more code. `repositories` are the git repositories that the project
    names. The job also gets the `files` and the `warnings`, whichever packages it has.
    """

    stated: list[object]
    needs: set[str]
    repositories: set[str]
    files: dict[str, bytes]
    warnings: list[str]


def describe_request(needs: JobNeeds, python: str, *, is_exact: bool = False) -> PackageRequest:
    """Return the job's request for this full version of Python, on which markers depend. Raises a UserError.

    If the lock `is_exact`, it has a whole environment, so what the steps import is not among its `stated` terms.
    """
    options = needs.options
    has_python_2 = options.python == PYTHON_2_VERSION and not needs.steps
    projects = StepProjects(needs, has_python=has_python_2 or uses_wheels(needs))
    conda = projects.conda_project()
    paths = conda.environment_paths if conda.environment else set()
    paths |= conda.files_of(language.name for language in needs.code)
    paths |= projects.python.python_paths if has_python_2 else set()
    stated: list[object] = [options.as_of and options.as_of.timestamp(), options.nearest, options.python]
    if options.takes_environment:  # only then, because the digests of existing locks must not change
        stated.append(ACTIVATED)
    stated.append(sorted(path.read_bytes().replace(b"\r\n", b"\n") for path in paths))
    names = _name_packages(needs.modules) | _name_programs(needs) | ({"TeX Live"} if needs.has_latex else set())
    request = PackageRequest(stated, names, set(), {}, projects.warn_of_unread())
    _add_languages(request, needs, conda)
    if uses_wheels(needs):
        _add_python(request, needs, projects, python)
        stated += [] if is_exact else [sorted(_name_imports(needs.steps))]
    return request


def _add_python(request: PackageRequest, needs: JobNeeds, projects: StepProjects, python: str) -> None:
    scripts = (*needs.steps, *needs.helpers)
    blocks = [read.importer for read in scripts if read.importer.has_block]
    declarations = Declarations(projects.python, blocks, projects.folder, needs.options.nearest)
    declared = declarations.for_python(python)
    request.stated.append(sorted(one.versions for one in declarations.python_requests))
    request.stated.append(_describe_declared(declared))
    wanted = WantedPackages(declared, [], [])  # ignore what is installed on this machine
    with suppress(UserError):  # fails for a package that only a local directory has
        add_needs(wanted, needs)
    request.needs.update(wanted.extras, _name_imports(scripts))
    version = tuple(map(int, python.split(".")[:2]))
    request.needs.update(f"syntax {one}" for read in needs.steps if (one := read.sources.own.needs) > version)
    request.files.update(list_guest_files(needs, declared))


def _describe_declared(declared: DeclaredPackages) -> list[str]:
    """Return the declarations without comments, logins and the directories of this machine."""
    lines = [str(need) for bounds in declared.bounds.values() for need in bounds]
    lines += [*declared.required, *declared.block, *declared.options, *declared.overrides]
    lines += [f"{name} {address}" for name, address in (*declared.addresses.items(), *declared.own_indexes.items())]
    lines += [f"{name} {sorted(hashes.allowed)}" for name, hashes in declared.hashes.items()]
    return sorted(re.sub(r"(file:|=)/.*/", "", hide_logins(line.replace(os.getcwd(), "/"))) for line in lines)


def _add_languages(request: PackageRequest, needs: JobNeeds, conda: CondaProject) -> None:
    """Add what the code in other languages loads. An environment that is activated here does not count."""
    for language, files in sorted(needs.code.items(), key=lambda item: item[0].name):
        if language.find_needs is None:
            continue
        project = conda._replace(folder=None)
        of_all = language.find_needs(files, project, needs.options)
        of_all.add_sought(needs.r_packages)
        # a lock may lack a package that the code names
        request.needs.update(f"sought {name}" for name in needs.r_packages)
        request.needs.update(one.name + one.version for one in of_all.list_requirements() if one.need != "constraint")
        sources = (*of_all.sources.values(), *of_all.other_sources)
        request.repositories.update(name_repository(source.origin, source.reference) for source in sources)
        request.needs.update(f"{source.origin} {source.reference}" for source in sources if source.reference)
        request.needs.update(["compilers"] if of_all.needs_compilers else [])
        steps = {path: code for path, code in files.items() if path in needs.step_paths}
        of_steps = language.find_needs(steps, project, needs.options)
        request.stated.append(sorted({one.name for one in of_steps.list_requirements()}))


def compare_with_installed(
    needs: JobNeeds, versions: Mapping[str, str]
) -> tuple[list[tuple[str, str, str]], tuple[str, ...]]:
    """Compare locked versions with the user's R library, unless the project sets the versions itself.

    Return each difference as (name, locked, installed), and the packages that the job gets if its run looks for them.
    """
    differences: list[tuple[str, str, str]] = []
    spare: list[str] = []
    conda = StepProjects(needs, has_python=uses_wheels(needs)).conda_project()
    for language, files in needs.code.items():
        if language.find_needs:
            found = language.find_needs(files, conda, needs.options)
            found.list_requirements()  # it fills `sources`
            differences += found.list_differences(versions)
            spare += (source.package for name, source in found.sources.items() if name not in versions)
    return differences, tuple(spare)


def name_repository(origin: str, reference: str) -> str:
    """Return the repository of a source without its commit, such as `github/owner/name`."""
    return "/".join([origin, *re.split("[/@#]", reference.lower())[:2]])


def name_guessed_packages(needs: JobNeeds) -> set[str]:
    """Return the usual packages of the modules that only the text of the code names."""
    guessed = _name_imports((*needs.steps, *needs.helpers)) | _name_packages(needs.modules)
    return guessed - _name_packages(needs.missed_modules)


def _name_imports(scripts: Iterable[ReadScript]) -> set[str]:
    return _name_packages(one.name for read in scripts for one in read.foreign)


def _name_packages(modules: Iterable[str]) -> set[str]:
    """Return the usual package of each module that not every version of Python has."""
    foreign = (name for name in modules if name in VERSIONS_OF or name not in sys.stdlib_module_names)
    return {PACKAGE_OF.get(name, normalised(name)) for name in foreign}


def _name_programs(needs: JobNeeds) -> set[str]:
    """Return those programs of the job that affect its packages."""
    if needs.programs is None:
        return set()
    known = {*PACKAGE_OF_PROGRAM, *COMPILER_PROGRAMS, *C_LIBRARIES}
    programs = (name for name in needs.programs if name in known or re.fullmatch(r"python\d\.\d+", name))
    return {"shell tools", *(f"program {name}" for name in programs)}
