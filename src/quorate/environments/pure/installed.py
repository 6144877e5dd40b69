"""Reads packages as they are installed on this machine, from their metadata and files, without importing them."""

from __future__ import annotations

import ast
import csv
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from importlib.metadata import PathDistribution
from pathlib import Path

from quorate.environments.projects.known_packages import ONLY_FASTER
from quorate.environments.projects.local_pythons import Environment, text_of
from quorate.environments.projects.project import normalised
from quorate.environments.pure.package import COMPILED_FIX, CompiledPackage, Package, UnfitPackage, described, name_of
from quorate.errors import BadScript, MissingPackage, UnreadableFile
from quorate.execute.runtimes.published import PublishedRuntime
from quorate.files.operating_system import relative_path
from quorate.files.script_source import parsed
from quorate.model.runs.workspace import path_problem

_LIBRARY = re.compile(r"\.(so(\.\d+)*|pyd|dylib)$")
_LEFT_OUT = re.compile(r"(^|/)__pycache__/|\.(pyc|pth|js\.map)$|-info/(INSTALLER|RECORD|REQUESTED|direct_url\.json)$")
LIBRARIES_MAX = 4
"""A package with more compiled modules is treated as compiled, without checking whether they are optional."""


def owners_of(place: Path, environment: Environment) -> list[str]:
    """Return the packages that installed a top-level file or directory. Several may share a namespace package."""
    module = place.name.partition(".")[0]
    records = {name: record for name, record in environment.records.items() if record.parent == place.parent}
    found = []
    for name in sorted(records, key=lambda name: normalised(module) not in name):
        listed = "\n" + text_of(records[name] / "RECORD")
        if f"\n{place.name}/" in listed or f"\n{place.name}," in listed or module in _tops(records[name], listed):
            found.append(name)
            if place.is_file() or (place / "__init__.py").is_file():
                break
    return found


def _tops(record: Path, listed: str) -> list[str]:
    """Return the top-level modules of a package that has no list of files, as Linux distributions install them.

    The list is empty for an .egg-info among a project's own files, which belongs to an editable install.
    """
    if listed.strip() or not record.parent.name.endswith("-packages"):
        return []
    return text_of(record / "top_level.txt").split() or [record.stem.partition("-")[0].lower()]


def installed(name: str, environment: Environment) -> Package | None:
    """Return the installed package with its files, or None if it is absent. Raise MissingPackage if it is compiled."""
    record = environment.records.get(name)
    if record is None:
        return None
    about = text_of(record / "METADATA") or text_of(record / "PKG-INFO") or text_of(record)
    if record.suffix == ".egg-info":
        about = "".join(f"Requires-Dist: {line}\n" for line in PathDistribution(record).requires or ()) + about
    return with_files(replace(described(about), name=name), record.parent, list_carried_paths(record))


def list_carried_paths(record: Path) -> list[str]:
    """Return an installed package's machine-independent files, relative to its site directory."""
    site = record.parent
    listed = text_of(record / "RECORD")
    paths = [row[0] for row in csv.reader(listed.splitlines()) if row]
    if not paths:
        places = [site / (top + end) for top in _tops(record, listed) for end in ("", ".py")]
        places += [path for top in _tops(record, listed) for path in site.glob(f"{top}.*so")]
        paths = [path for place in (record, *places) for path in files_below(place)]
    return [path for path in paths if not _LEFT_OUT.search(path) and not path_problem(f"packages/{path}")]


def files_below(place: Path) -> Iterator[str]:
    """Yield the path of a file, or of each file in a directory, relative to the parent of `place`."""
    if place.is_file():
        yield place.name
    for folder, folders, names in os.walk(place):
        folders[:] = [name for name in folders if name.isidentifier() or place.suffix or not name.startswith(".")]
        yield from (relative_path(os.path.join(folder, name), place.parent) for name in names)


def with_files(package: Package, site: Path, paths: list[str]) -> Package:
    """Return the package with the files at `paths` below `site`.

    A compiled module that only makes the package faster is left out. Any other raises CompiledPackage.
    """
    known = set(paths)
    stems = [re.sub(r"\.[^/]*$", "", path) for path in filter(_LIBRARY.search, paths)]
    alone = [stem for stem in stems if f"{stem}.py" not in known and not stem.endswith("__mypyc")]
    if alone and package.name not in ONLY_FASTER:
        read_ones = [path for path in paths if path.endswith(".py") and not re.search(r"(^|/)tests?/", path)]
        sources = [text_of(site / path) for path in read_ones if len(alone) <= LIBRARIES_MAX]
        if not all(_is_optional(stem.rpartition("/")[2], sources) for stem in alone):
            message = f"{package} is compiled, so it cannot run in WebAssembly"
            raise CompiledPackage(message, fix=COMPILED_FIX, packages=[package.name])
    places = {path: os.path.join(site, path) for path in sorted(known) if not _LIBRARY.search(path)}
    sizes = {path: os.path.getsize(place) for path, place in places.items() if os.path.isfile(place)}

    def read() -> dict[str, bytes]:
        try:
            return {path: Path(places[path]).read_bytes() for path in sizes}
        except OSError as error:
            what = f"{error.filename}: {error.strerror}"
            raise UnreadableFile(what, field="dependencies", fix=f"install {package.name} again") from None

    return replace(package, sizes=sizes, read=read, origin=str(site))


def _is_optional(library: str, sources: list[str]) -> bool:
    """Return whether some source tolerates a failed import of the compiled module, and none requires the import."""
    statement = re.compile(rf"(?m)^(from|import) .*\b{re.escape(library)}\b")
    sources = [source for source in sources if library in source]
    if any(map(statement.search, sources)):
        return False
    for source in sources:
        with suppress(BadScript):
            for node in (node for node in ast.walk(parsed(library, source.encode())) if isinstance(node, ast.Try)):
                gives_up = any(isinstance(part, ast.Raise) for each in node.handlers for part in ast.walk(each))
                if node.handlers and not gives_up and any(statement.match(ast.unparse(each)) for each in node.body):
                    return True
    return False


def with_needs(
    wanting: Package, environment: Environment, runtime: PublishedRuntime, fixed: Mapping[str, Package]
) -> dict[str, Package]:
    """Return the installed direct and indirect dependencies of the package `wanting` that the runtime lacks.

    A package in `fixed` is already part of the job, and takes precedence over an installed one. Like Python, this
    accepts whichever version is installed, and skips a package that is not installed. Raises MissingPackage.
    """
    found: dict[str, Package] = {}
    queue = [wanting]
    for user in queue:
        for need in user.needs_in(runtime):
            name = name_of(need)
            if name in runtime.packages or name == "quorate" or (name in found and need.extras <= found[name].extras):
                continue
            try:
                package = found.get(name) or fixed.get(name) or installed(name, environment)
            except MissingPackage:
                message = f"{name} is compiled" if user is wanting else f"{user} needs {name}, which is compiled"
                message += f", and the runtime {runtime.name} does not have it"
                raise CompiledPackage(message, fix=COMPILED_FIX, packages=[name, user.name]) from None
            if package and not package.pythons.contains(runtime.runtime.version):
                message = f"{package} needs Python {package.pythons}, but the runtime is {runtime.title}"
                raise UnfitPackage(message, fix="install another version of it", packages=[name])
            if package:
                found[name] = replace(package, extras=package.extras | need.extras)
                queue.append(found[name])
    return found
