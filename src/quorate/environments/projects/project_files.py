"""Collects the files that determine the Python and the packages of a job, for both native and WebAssembly jobs."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.environments.project_layout import BINDER_FOLDERS
from quorate.environments.projects.local_pythons import text_of
from quorate.environments.projects.lock_files import LockFile, read_lock_file
from quorate.environments.projects.project import Project, nearest_project, project_folders, project_of_file
from quorate.environments.projects.python_requests import (
    VERSION_FILES,
    PythonRequest,
    find_outdated_host,
    request_in,
    version_files,
)
from quorate.environments.version_options import UnmetPin, VersionOptions
from quorate.files.operating_system import relative_path

if TYPE_CHECKING:
    from quorate.environments.conda.project import CondaProject

COMMAND = "the command"
"""The `place` of a Python version that the user gave on the command line."""
_ENVIRONMENT_FILE = re.compile(
    r"(?i)(.*requirements.*\.(txt|in|lock)|pylock\.(.*\.)?toml|(uv|poetry|pdm|pixi|pipfile)\.lock|pipfile|pixi\.toml"
    r"|(.*[-_.])?(env|environment|conda)([-_.].*)?\.ya?ml|conda-.*\.lock|setup\.(py|cfg)|\.python-version"
    r"|(renv|packrat)\.lock|install\.r)"
)
_FOLDERS_OF_LISTS = ("requirements", "env", "envs", "environment", "environments")
_ANY_LIST = re.compile(r".*\.(txt|ya?ml)")
_FOR_CONDA = re.compile(r"environment\.ya?ml|conda-.*\.(lock|txt)|(spec-file|explicit|requirements)\.txt")


class ProjectFiles:
    """Finds and reads a project's environment files on demand. Reading raises a UserError.

    The search starts in `folder`. Nothing is searched if that is None, or if `is_closed`, which means that the script's
    own `# /// script` block declares its packages.
    """

    def __init__(self, folder: Path | None, options: VersionOptions, *, is_closed: bool = False) -> None:
        self._options = options
        self._start = None if is_closed or options.takes_environment else folder
        self.folders = project_folders(folder) if folder and not is_closed else []

    @cached_property
    def _listed(self) -> Project | None:
        if chosen := self._options.packages_from:
            is_for_others = chosen in self.conda.files_read or chosen.name in VERSION_FILES
            return None if is_for_others else project_of_file(chosen)
        project = nearest_project(self._start) if self._start else None
        source = self.conda.python_source if self._has_conda_file and project else None
        if project and source and project.folder in _owner_of(source).parents:
            return None  # the conda file belongs to a nested project
        return project

    @cached_property
    def project(self) -> Project | None:
        """The project's requirements for pip, including the `pip:` section of a conda environment file."""
        project = self._listed
        if (source := self.python_source) and self.conda.pip_sections:
            if project is None:
                project = Project(source.parent)
                project.lock_paths = []
            for path, lines in self.conda.pip_sections:
                project.read_requirement_lines(re.sub(r"(?m)^-r\s+file:", "-r ", "\n".join(lines)), path)
        return project

    @cached_property
    def conda(self) -> CondaProject:
        from quorate.environments.conda.project import read_conda_project  # imported late to keep small scripts fast

        return read_conda_project(self.folders, self._options)

    @cached_property
    def python_source(self) -> Path | None:
        """The conda environment file that determines Python, unless a nearer project has its own files."""
        source = self.conda.python_source if self._has_conda_file else None
        return None if source and self._listed and _owner_of(source) in self._listed.folder.parents else source

    @property
    def variables(self) -> Mapping[str, str]:
        """The variables that the conda environment file sets on activation."""
        return self.conda.environment.variables if self._has_conda_file and self.conda.environment else {}

    @cached_property
    def locks(self) -> list[LockFile]:
        project = self.project
        return [read_project_lock(project, path) for path in project.lock_paths] if project else []

    @property
    def named_packages(self) -> tuple[str, ...]:
        return self._options.packages

    @cached_property
    def python_requests(self) -> list[PythonRequest]:
        requests = [PythonRequest(self._options.python, COMMAND)] if self._options.python else []
        requests += [request for path in self._version_files if (request := request_in(path))]
        requests += self._requests_of_lists
        return requests or (find_outdated_host(self.folders) if self._options.for_service else [])

    @cached_property
    def _requests_of_lists(self) -> list[PythonRequest]:
        requests = [PythonRequest(lock.pythons, lock.path.name) for lock in self.locks if lock.pythons]
        requests += [PythonRequest(*stated) for stated in self.project.pythons] if self.project else []
        if self.python_source and self.conda.python:
            requests.append(PythonRequest(self.conda.python, self.python_source.name))
        return requests

    @cached_property
    def python_paths(self) -> set[Path]:
        """The files that determine Python and its packages."""
        read = {path for path in self._version_files if request_in(path)}
        read |= {*self.project.files_read, *self.project.lock_paths} if self.project else set()
        return read | (self.conda.environment_paths if self.python_source else set())

    def environment_files(self) -> dict[Path, str]:
        """Return the environment files near the project, read or not, each with its path from the project's top."""
        top = self.project.folder if self.project else self.python_source and _owner_of(self.python_source)
        is_repository = any(os.path.lexists(folder / ".git") for folder in self.folders[-1:])
        hidden = self.project.hidden_paths if self.project else []
        top = next((folder for folder in self.folders if hidden and folder in hidden[0].parents), top)
        is_limited = top in self.folders and not is_repository  # the home directory may have unrelated files
        folders = self.folders[: self.folders.index(top) + 1] if top and is_limited else self.folders
        paths = [*(path for folder in folders for path in _environment_files(folder)), *hidden]
        return {path: relative_path(path, folders[-1]) for path in paths}

    @cached_property
    def _version_files(self) -> list[Path]:
        if self._options.takes_environment:
            return []
        if chosen := self._options.packages_from:
            if chosen.name in VERSION_FILES:
                return [chosen]
            if not self._options.for_service or self._requests_of_lists:
                return []
        return list(version_files(self.folders))

    @cached_property
    def _has_conda_file(self) -> bool:
        paths = (path for folder in self.folders for path in _files_near(folder, BINDER_FOLDERS))
        return bool(self._options.packages_from) or any(_FOR_CONDA.fullmatch(path.name) for path in paths)


def read_project_lock(project: Project, path: Path) -> LockFile:
    """Read and parse one of the project's lock files. Raise UnmetPin if it cannot be read."""
    text = project.text(path)
    for reason in [reason for place, reason in project.faults if place == path]:
        raise UnmetPin(f"the lock file cannot be parsed: {reason}", field=path.name, fix="lock the project again")
    return read_lock_file(path, text)


def _owner_of(path: Path) -> Path:
    """Return the project directory of a file. Binder lets a project keep the file in `binder/` or `.binder/`."""
    return path.parent.parent if path.parent.name in BINDER_FOLDERS else path.parent


def _files_near(folder: Path, subfolders: tuple[str, ...]) -> Iterator[Path]:
    """Yield the paths in the directory and its `subfolders` that are named like environment files.

    Names are filtered before paths are built, because a data directory can hold very many files.
    """
    for inner in ("", *subfolders):
        patterns = (_ENVIRONMENT_FILE, _FOR_CONDA, *([_ANY_LIST] if inner in _FOLDERS_OF_LISTS else []))
        with suppress(OSError):
            entries = os.listdir(folder / inner)
            names = {name for pattern in patterns for name in filter(pattern.fullmatch, entries)}
            yield from (folder / inner / name for name in sorted(names))


def _environment_files(folder: Path) -> Iterator[Path]:
    for path in filter(os.path.isfile, _files_near(folder, (*BINDER_FOLDERS, *_FOLDERS_OF_LISTS))):
        if path.stem != "setup" or "install_requires" in text_of(path):
            yield path
