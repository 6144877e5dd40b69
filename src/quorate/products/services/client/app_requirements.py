"""Reads the packages that a web project declares in a requirements file, pyproject.toml, Pipfile or setup.py."""

from __future__ import annotations

import ast
import json
import os
import tomllib
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from packaging.requirements import InvalidRequirement, Requirement

from quorate.environments.project_layout import is_conda_export
from quorate.environments.projects.inline_metadata import declared
from quorate.environments.projects.project import Project, folders_above, normalised
from quorate.environments.pure.importing_script import Importer
from quorate.environments.pure.package import name_of
from quorate.errors import BadScript
from quorate.files.script_source import parsed

_LISTS = (
    *("requirements.txt", "Requirements.txt", "requirement.txt", "requirements.in", "requirements"),
    *(f"requirements/{name}.txt" for name in ("production", "prod", "base", "common")),
)
_FIX = "write one package on each line, such as flask>=3"


def project_of(app: Importer, folder: Path) -> Project:
    """Read the app's `# /// script` block, or else the nearest directory that lists packages. Raises BadScript."""
    if app.has_block:
        project = Project(folder)
        for need in declared(app.path, app.source)[0]:
            _add(project, str(need))
        return project
    projects = _find_lists(folder)
    project = next(projects, Project(folder))
    if not project.required and (outer := next((one for one in projects if one.required), None)):
        # A file with only dependency groups or extras does not override the list in a parent directory.
        outer.lines = project.lines | outer.lines
        outer.places = project.places | outer.places
        project = outer
    if project.folder != folder:  # a parent directory may list the packages of many other programs
        project.required.clear()
    return project


def _find_lists(folder: Path) -> Iterator[Project]:
    for project in map(Project, folders_above(folder)):
        _read(project)
        if project.lines:
            yield project


def _read(project: Project) -> None:
    readers = dict.fromkeys(_LISTS, _read_list)
    others = {"pyproject.toml": Project.read_pyproject, "Pipfile": _read_pipfile, "setup.py": _read_setup}
    for name, read in (*readers.items(), *others.items()):
        if not project.required and os.path.isfile(path := project.folder / name):
            _read_checked(project, path, read)
    for file, reason in project.faults:
        raise BadScript(reason, field=str(file), fix=_FIX if file.suffix == ".txt" else "correct the file")


def _read_checked(project: Project, path: Path, read: Callable[[Project, Path], None]) -> None:
    try:
        read(project, path)
        for line in (line for lines in project.lines.values() for line in lines):
            Requirement(line)
    except InvalidRequirement as error:
        raise BadScript(str(error).partition("\n")[0], field=str(path), fix=_FIX) from None


def _read_list(project: Project, path: Path) -> None:
    """Read a requirements file. Conda's `name=1.0` is an error unless conda exported the file: apps get only wheels."""
    if is_conda_export(text := project.text(path)):
        project.read_requirements(path)
    else:
        project.read_requirement_lines(text, path)


def _read_pipfile(project: Project, path: Path) -> None:
    try:
        for name, spec in tomllib.loads(project.text(path)).get("packages", {}).items():
            table = {"version": spec} if isinstance(spec, str) else spec
            address = table.get("git") or table.get("path") or table.get("file")
            bounds = f" @ {address}" if address else table.get("version", "").removeprefix("*")
            _add(project, f"{name}[{','.join(table.get('extras', ()))}]{bounds}")
        if os.path.isfile(path := path.with_suffix(".lock")):
            for name, locked in json.loads(project.text(path) or "{}").get("default", {}).items():
                project.constraints[normalised(name)] = [name + locked.get("version", "")]
    except (ValueError, TypeError, AttributeError, RecursionError) as error:
        project.faults.append((path, str(error).partition("\n")[0]))


def _read_setup(project: Project, path: Path) -> None:
    """Read `install_requires` from setup.py. The file is not run, so only a literal list is recognized."""
    with suppress(BadScript, ValueError, TypeError):
        for node in ast.walk(parsed(path.name, project.text(path).encode())):
            if isinstance(node, ast.keyword) and node.arg == "install_requires" and isinstance(node.value, ast.List):
                for line in ast.literal_eval(node.value):
                    _add(project, line)


def _add(project: Project, line: str) -> None:
    name = name_of(Requirement(line))
    project.lines.setdefault(name, []).append(line)
    project.required.add(name)
