"""Finds the files in which a project declares its conda environment and its R packages."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.environments.conda.environment_files import (
    FILE_BYTES_MAX,
    EnvironmentFile,
    read_environment_file,
    read_start,
)
from quorate.environments.conda.requirement import PYTHON, R_BASE
from quorate.environments.conda.system_packages import is_program_or_library
from quorate.environments.project_layout import BINDER_FOLDERS, is_conda_list
from quorate.environments.version_options import VersionOptions

_LISTS = ("conda-linux-64.lock", "spec-file.txt", "explicit.txt", "conda-requirements.txt", "requirements.txt")
_ENVIRONMENTS = ("environment.yml", "environment.yaml")

_PACKRAT = "packrat/packrat.lock"
R_FILES = ("renv.lock", _PACKRAT, "install.R", "install.r", "DESCRIPTION", "runtime.txt")


class CondaProject(NamedTuple):
    """The conda environment and the language-specific files that a project declares.

    `files_read` lists all these files. `python_source` is the environment file, if it defines the Python environment.
    In that case `python` is its version specification, such as `3.8.*`, `==3.8.5`, `>=3.7` or empty, and `pip_sections`
    has the pip lines of each environment file. Paths in those lines are relative to that file.

    `language_files` has the files that only one language reads, such as renv.lock, by the name of that language. They
    are parsed only for a job with such code, so that an error in them does not stop other jobs. `folder` is the nearest
    directory that was searched, and `step_paths` names the job's files that are steps.
    """

    files_read: tuple[Path, ...] = ()
    python_source: Path | None = None
    python: str = ""
    pip_sections: tuple[tuple[Path, tuple[str, ...]], ...] = ()
    environment: EnvironmentFile | None = None
    language_files: Mapping[str, tuple[Path, ...]] = {}
    folder: Path | None = None
    step_paths: frozenset[str] = frozenset()

    @property
    def environment_paths(self) -> set[Path]:
        """The files that make up `environment`."""
        return set(self.files_read) - self.files_of(self.language_files)

    def files_of(self, languages: Iterable[str]) -> set[Path]:
        """Return the files that only the languages with these names read."""
        return {path for name in languages for path in self.language_files.get(name, ())}

    def names_any(self, patterns: Iterable[str]) -> bool:
        """Return whether the environment file lists a package whose whole name matches one of the patterns."""
        return self.environment is not None and self.environment.names_any(patterns)


def read_conda_project(folders: Sequence[Path], options: VersionOptions) -> CondaProject:
    """Find and read the project's conda and R files in `folders`, the nearest first.

    Raises a UserError if the environment file cannot be read.
    """
    if options.takes_environment:
        return CondaProject(folder=next(iter(folders), None))
    if chosen := options.packages_from:
        r_files: tuple[Path, ...] = (chosen,) if is_for_r(chosen) else ()
        is_environment = chosen.suffix.lower() in (".yml", ".yaml") or _is_conda_list(chosen)
        paths = [chosen] if is_environment else []
    else:
        listings = [_list_files(folder) for folder in folders]
        r_files = next(filter(None, map(find_r_files, listings)), ())
        paths = next(filter(None, map(_find_environments, listings)), [])
    files = list(map(read_environment_file, paths))
    environment = _merge_files(files)
    project = CondaProject(
        files_read=(*paths, *r_files),
        environment=environment,
        language_files={"R": r_files} if r_files else {},
        folder=next(iter(folders), None),
    )
    if environment is None or not _governs_python(environment):
        return project
    python = next((one.version for one in environment.requirements if one.name == PYTHON), "")
    pip_sections = tuple((file.path, file.pip_lines) for file in files if file.pip_lines)
    return project._replace(python_source=environment.path, python=python, pip_sections=pip_sections)


def _list_files(folder: Path) -> dict[str, Path]:
    """Return the environment files in a directory and its Binder subdirectories by name. The directory's own win."""
    files: dict[str, Path] = {}
    for subfolder in ("", *BINDER_FOLDERS):
        if not subfolder or os.path.isdir(folder / subfolder):
            paths = (folder / subfolder / name for name in (*_LISTS, *_ENVIRONMENTS, *R_FILES))
            files = {path.name: path for path in paths if os.path.isfile(path)} | files
    return files


def _find_environments(files: dict[str, Path]) -> list[Path]:
    lists = [files[name] for name in _LISTS if name in files and _is_conda_list(files[name])]
    return [*lists, *(files[name] for name in _ENVIRONMENTS if name in files)]


def _merge_files(files: Sequence[EnvironmentFile]) -> EnvironmentFile | None:
    """Merge the environment files into one, or return None if there are none.

    A list of exact packages comes first. The other files add what it lacks, and `locking` compares their pins.
    """
    if not files:
        return None
    first, *others = files
    for other in others:
        first = first._replace(
            requirements=(*first.requirements, *other.requirements),
            channels=first.channels if first.is_explicit else tuple(dict.fromkeys(first.channels + other.channels)),
            pip_lines=first.pip_lines + other.pip_lines,
            variables={**other.variables, **first.variables},
            bound={**other.bound, **first.bound},
        )
    return first


def _governs_python(environment: EnvironmentFile) -> bool:
    """Return whether the environment file determines Python and its packages.

    A file with only R packages and programs does not. Any other package is assumed to be for Python.
    """
    names = [one.name for one in environment.requirements]
    if environment.pip_lines or PYTHON in names:
        return True
    others = [name for name in names if name not in ("r", R_BASE) and not name.startswith(("r-", "bioconductor-"))]
    return not all(map(is_program_or_library, others))


def _is_conda_list(path: Path) -> bool:
    return is_conda_list(read_start(path, FILE_BYTES_MAX))


def is_for_r(chosen: Path) -> bool:
    """Return whether the file that `--packages-from` names declares R packages."""
    return chosen.suffix.lower() == ".r" or chosen.name.endswith(("renv.lock", "packrat.lock")) or _is_r_file(chosen)


def find_r_files(files: dict[str, Path]) -> tuple[Path, ...]:
    """Return those of a directory's `files`, which are given by name, that declare R or its packages."""
    # renv supersedes packrat
    names = [Path(name).name for name in R_FILES if name != _PACKRAT or "renv.lock" not in files]
    return tuple(files[name] for name in names if name in files and _is_r_file(files[name]))


def _is_r_file(path: Path) -> bool:
    if path.name == "runtime.txt":
        return read_start(path).lstrip().startswith("r-")
    if path.name == "DESCRIPTION":
        return any(line.startswith(("Package:", "Imports:", "Depends:")) for line in read_start(path).splitlines())
    return path.name in (*R_FILES, "packrat.lock")
