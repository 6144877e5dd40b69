"""Finds the packages that a project always installs, for a WebAssembly runtime. They matter even if the script does not
import them: a library may use one when it is present, and compute a different result without it."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from quorate.environments.projects.known_packages import OF_OTHER_SYSTEMS, PACKAGE_OF
from quorate.environments.projects.project import OWN_NAME, normalised
from quorate.environments.projects.project_files import ProjectFiles
from quorate.execute.runtimes.published import PublishedRuntime


def find_required(files: ProjectFiles, runtime: PublishedRuntime) -> list[str]:
    """Return the names of the packages that the project always installs. Raise UnmetPin if a lock is unreadable."""
    project = files.project
    if project is None:
        return []
    holds = partial(_holds, runtime=runtime)
    lines = {name: project.lines.get(name, [name]) for name in project.required}
    names = {name for name in lines if any(holds(line.partition(";")[2]) for line in lines[name])}
    for lock in files.locks:
        has_roots = bool(project.required or project.name) or lock.path.name == "Pipfile.lock"
        entries = lock.entries_for(holds).items() if not has_roots or any(e.is_required for e in lock.entries) else ()
        names |= {name for name, entry in entries if (entry.is_required or not has_roots) and entry.address != "."}
    return sorted(name for name in names - {project.name, OWN_NAME} if not OF_OTHER_SYSTEMS.fullmatch(name))


def may_import(modules: Sequence[str], files: ProjectFiles) -> bool:
    """Return whether one of the modules seems to come from a package that the project requires."""
    project = files.project if modules else None
    return bool(project and project.required & {PACKAGE_OF.get(module, normalised(module)) for module in modules})


def _holds(marker: object, runtime: PublishedRuntime) -> bool:
    """Return whether the marker holds in the runtime. An invalid marker counts as true."""
    if not marker:
        return True
    from packaging.requirements import Requirement  # slow to import

    from quorate.environments.pure.package import applies

    try:
        return applies(Requirement(f"any; {marker}"), runtime)
    except ValueError:
        return True
