"""Decides which packages of the activated environment a job gets only if its run uses ("opens") them.

A lock or a bundle must not name a private or local package that the run did not use, and the source code only gives a
first guess. So the job records its *lookups*, such as `module numpy`, `group pytest11`, `name tqdm` or `program black`,
and the client compares them with the lookups that each package satisfies.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator
from dataclasses import replace
from pathlib import Path

from quorate.environments.projects.activated_environment import ActivatedEnvironment, Distribution
from quorate.environments.projects.known_packages import HEADLESS
from quorate.environments.projects.local_pythons import text_of
from quorate.environments.projects.project import normalised
from quorate.environments.pure.installed import files_below, list_carried_paths, owners_of
from quorate.environments.pure.package import Package
from quorate.environments.wheels.imported_packages import WantedPackages
from quorate.errors import UnreadableFile
from quorate.files.file_formatting import some
from quorate.files.user_notes import VersionNote
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages

OWN_MODULES_FILE = PACKAGES + "own-modules"
_OF_UV = re.compile(r"-info/uv_\w+\.json$")
"""uv writes the time of the installation into these files."""


def list_foreign_modules(needs: JobNeeds) -> set[str]:
    """Return the modules that the job's code seems to import, and that are not among its files."""
    return {*needs.modules, *(one.name for read in (*needs.steps, *needs.helpers) for one in read.foreign)}


def add_guessed(
    wanted: WantedPackages, environment: ActivatedEnvironment, names: Collection[str], needs: JobNeeds
) -> None:
    """Add those of the packages `names` that the job seems to use, and the modules that belong to no package."""
    modules = list_foreign_modules(needs)
    expected = {*(f"module {name}" for name in modules), *(f"program {name}" for name in needs.programs or ())}
    sent = {normalised(name) for read in (*needs.steps, *needs.helpers) for name in read.importer.own}
    for name in names:
        one = environment.distributions[name]
        if one.is_editable and name in sent:  # the job has it as the project's sources
            continue
        if not expected.isdisjoint(_with_namespaces(list_lookups(environment, one))):
            add_installed(wanted, environment, one)
    for module in sorted(modules):
        place = environment.imports.place_of(module)
        if place and not environment.is_of_conda(place) and not owners_of(place, environment.imports):
            _carry_module(wanted, module, place)


def add_opened(wanted: WantedPackages, environment: ActivatedEnvironment, needs: JobNeeds) -> None:
    """Add the packages that an earlier run has opened."""
    for name in sorted(name for name, is_opened in needs.opened.items() if is_opened):
        if name in environment.distributions:
            add_installed(wanted, environment, environment.distributions[name])
        elif place := environment.imports.place_of(name.replace("-", "_")):
            _carry_module(wanted, name, place)


def add_installed(wanted: WantedPackages, environment: ActivatedEnvironment, one: Distribution) -> None:
    """Add an installed package. If it came from a directory or a repository, its files are sent with the job."""
    if one.name in wanted.unopened:
        return
    if not one.is_direct:
        wanted.add(HEADLESS.get(one.name, one.name), environment.imports)
        return
    files = {path: one.record.parent / path for path in list_carried_paths(one.record) if not _OF_UV.search(path)}
    if one.is_editable:  # its other files lead to directories of this machine
        files = {
            f"{one.record.name}/{name}": one.record / name for name in ("METADATA", "PKG-INFO", "entry_points.txt")
        }
        for place in _list_editable_places(environment, one):
            files |= {path: place.parent / path for path in files_below(place) if "__pycache__" not in path}
    wanted.add_files(_read_package(Package(one.name, one.version, origin=str(one.record.parent)), files), one.record)


def runs_at_start(one: Distribution) -> bool:
    """Return whether each start of Python runs code of this package."""
    paths = (path for path, *_ in one.list_files() if re.fullmatch(r"[^/]+(?<!-nspkg)\.pth", path))
    return not one.is_editable and any(re.search(r"(?m)^import\s", text_of(one.record.parent / path)) for path in paths)


def list_lookups(environment: ActivatedEnvironment, one: Distribution) -> set[str]:
    """Return the lookups that the package satisfies."""
    points = one.list_entry_points()
    paths = [path for path, *_ in one.list_files()]
    modules = set(_list_modules(paths) if paths else text_of(one.record / "top_level.txt").split())
    if one.is_editable:
        modules = {place.name.partition(".")[0] for place in _list_editable_places(environment, one)}
    lookups = {
        f"name {one.name}",
        *(f"module {name}" for name in modules),
        *(f"group {group}" for group, _, _ in points),
    }
    return lookups | {f"program {name}" for name in _list_programs(one)}


def watch_packages(
    locked: LockedPackages, environment: ActivatedEnvironment, needs: JobNeeds, *, offers_all: bool = True
) -> LockedPackages:
    """Return the packages with the lookups that make a run add an installed package, or keep a private one.

    Without `offers_all`, the environment is not the locked one, and so must not add anything.
    """
    lookups: dict[str, tuple[str, ...]] = {}
    paths = {file.path for file in locked.files}
    for name, one in environment.distributions.items():
        if name in locked.own and not _is_kept_unseen(one, needs):
            lookups[name] = tuple(sorted(list_lookups(environment, one)))
        elif offers_all and HEADLESS.get(name, name) not in locked.versions:
            found = list_lookups(environment, one)
            if f"{PACKAGES}{name.replace('-', '_')}.dist-info/METADATA" in paths:  # the project's own package
                found.discard(f"name {name}")
            lookups[name] = tuple(sorted(found if name in needs.opened else _with_namespaces(found)))
    for module in list_foreign_modules(needs):
        name = normalised(module)
        if name not in environment.distributions and (name in locked.own or name in needs.opened):
            lookups[name] = (f"module {module}",)
    own = sorted(text for name in locked.own for text in lookups.get(name, ()) if text.startswith("module "))
    files = [RunFile(OWN_MODULES_FILE, " ".join(text.removeprefix("module ") for text in own).encode())] if own else []
    return locked._replace(lookups=lookups, files=(*locked.files, *files))


def warn_of_absent(locked: LockedPackages, needs: JobNeeds) -> Iterator[VersionNote]:
    """Yield a note if the job lacks a package that a run has opened."""
    opened = (name for name, is_opened in needs.opened.items() if is_opened)
    if names := some(sorted(name for name in opened if HEADLESS.get(name, name) not in locked.versions)):
        text = f"the job lacks {names}, which the steps have used in the author's environment"
        yield VersionNote(f"{text}; fix: install that, and activate its environment", text)


def _is_kept_unseen(one: Distribution, needs: JobNeeds) -> bool:
    """Return whether a run can use the package without a lookup. A program's start is recorded only if it fails."""
    programs = _list_programs(one) - {name for _, name, _ in one.list_entry_points()}
    if one.name in needs.recalled:  # the code may have changed since, so only a program that it still names counts
        programs &= set(needs.programs or ())
    return runs_at_start(one) or (needs.opened.get(one.name, False) and bool(programs))


def _list_programs(one: Distribution) -> set[str]:
    paths = (re.fullmatch(r"(?:\.\./)+bin/([^/]+)", path) for path, *_ in one.list_files())
    return {found[1] for found in paths if found}


def _list_modules(paths: Collection[str]) -> Iterator[str]:
    """Yield the outermost modules among these files. For a shared namespace package, yield the modules inside."""
    packages = {path.removesuffix("/__init__.py") for path in paths if path.endswith("/__init__.py")}
    for path in paths:
        if path.endswith((".py", ".so")):
            parts = path.partition(".")[0].split("/")
            depth = next((count for count in range(1, len(parts)) if "/".join(parts[:count]) in packages), len(parts))
            if all(map(str.isidentifier, parts[:depth])):
                yield ".".join(parts[:depth])


def _with_namespaces(lookups: Collection[str]) -> set[str]:
    """Add the namespaces of the modules, because an import fails at the first name that is missing."""
    modules = (text for text in lookups if text.startswith("module "))
    return {*lookups, *(text[: dot.start()] for text in modules for dot in re.finditer(r"\.", text))}


def _list_editable_places(environment: ActivatedEnvironment, one: Distribution) -> list[Path]:
    names = {one.name.replace("-", "_"), *text_of(one.record / "top_level.txt").split()}
    names.update(module for _, _, module in one.list_entry_points())
    places = (environment.imports.place_of(name) for name in sorted(names) if name.isidentifier())
    return [place for place in places if place and not place.parent.name.endswith("-packages")]


def _carry_module(wanted: WantedPackages, module: str, place: Path) -> None:
    name = normalised(module)
    if name not in wanted.unopened and name not in wanted.carried:
        files = {path: place.parent / path for path in files_below(place) if "__pycache__" not in path}
        wanted.carried[name] = _read_package(Package(name, origin=str(place.parent)), files)


def _read_package(package: Package, files: dict[str, Path]) -> Package:
    try:
        contents = {path: file.read_bytes() for path, file in sorted(files.items()) if os.path.isfile(file)}
    except OSError as error:
        what = f"{error.filename}: {error.strerror}"
        raise UnreadableFile(what, field="dependencies", fix=f"install {package.name} again") from None
    return replace(package, sizes={path: len(content) for path, content in contents.items()}, read=contents.copy)
