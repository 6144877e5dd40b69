"""Finds the local directories that contain a script's own modules, and their paths in the job."""

from __future__ import annotations

import os
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from quorate.files.operating_system import is_link, normal_path, relative_path

_PROJECT_MARKS = ("pyproject.toml", "setup.py", "setup.cfg", "requirements.txt", ".git")


class ImportFolders(NamedTuple):
    """The directories in which a script's imports are searched.

    `inside` is the job path of `folder`. Python searches the `first` directories before its standard library, and the
    `last` ones after it. It searches `spare` only if the project is installed. Only files below `within` are sent.
    """

    folder: Path
    inside: str
    first: tuple[Path, ...] = ()
    last: tuple[Path, ...] = ()
    spare: tuple[Path, ...] = ()
    within: tuple[Path, ...] = ()

    def in_job(self, local: Path) -> str:
        """Return the job path of a local path. Code from above the working directory is placed inside it."""
        path = normal_path(os.path.join(self.inside, relative_path(local, self.folder)))
        return "/".join(name for name in path.split("/") if name not in (".", ".."))

    def holds(self, local: Path) -> bool:
        """Return whether the path is in a directory from which modules may be sent."""
        return any(map(local.is_relative_to, self.within or (self.folder,)))


def layout_of(folder: Path, inside: str, package: Path | None = None) -> ImportFolders:
    """Return the import directories of a script whose imports start from `folder`.

    If a `package` inside `folder` is given, the rest of `folder` is not treated as the script's own code.
    """
    here = Path.cwd()
    start = package or folder
    project = _project_of(start)
    outermost = package_root(start / "_")
    tops = [one for one in (start, *start.parents) if one.parent == outermost]
    packaged = _find_packaged_above(project)
    within = tuple(one for one in (start, *tops, project, *packaged, here) if one == start or one != one.parent)
    bases = [project, here] if start.is_relative_to(here) else [project]
    bases += packaged
    named = (Path(os.path.abspath(one)) for one in os.environ.get("PYTHONPATH", "").split(os.pathsep) if one)
    first = tuple(one for one in named if any(map(one.is_relative_to, within)) and "site-packages" not in one.parts)
    last = tuple(base / "src" for base in bases if os.path.isfile(base / "pyproject.toml"))
    return ImportFolders(folder, inside, first, last, (outermost, *bases, *(base / "src" for base in bases)), within)


def _project_of(folder: Path) -> Path:
    """Return the nearest project root at or above `folder`, or else `folder`. The home directory never counts."""
    home = Path(os.path.expanduser("~"))
    above = (one for one in (folder, *folder.parents) if not home.is_relative_to(one))
    return next((one for one in above if any(os.path.lexists(one / mark) for mark in _PROJECT_MARKS)), folder)


def _find_packaged_above(project: Path) -> list[Path]:
    """Return the repository root above `project`, as a list, if that root is an installable package.

    A subdirectory such as `docs/` looks like a project if it has its own requirements.txt.
    """
    is_marked = any(os.path.lexists(project / name) for name in ("setup.py", "pyproject.toml", ".git"))
    top = project if is_marked else _project_of(project.parent)
    is_package = any(os.path.isfile(top / name) for name in ("setup.py", "pyproject.toml"))
    return [top] if top != project and is_package and os.path.lexists(top / ".git") else []


def package_root(file: Path) -> Path:
    """Return the directory that contains the outermost package of a file."""
    return next((folder for folder in file.parents if not os.path.isfile(folder / "__init__.py")), file.parent)


def modules_below(folder: Path, pattern: str, *, only_packages: bool = True) -> Iterator[Path]:
    """Yield the matching files below `folder`, skipping links, hidden directories and virtual environments."""
    mark, wanted = ("__init__.py", True) if only_packages else ("pyvenv.cfg", False)
    for inner, folders, names in os.walk(folder):
        folders[:] = sorted(
            one
            for one in folders
            if one[0] != "." and os.path.isfile(f"{inner}/{one}/{mark}") is wanted and not is_link(f"{inner}/{one}")
        )
        found = (name for name in sorted(names) if fnmatchcase(name, pattern) or (only_packages and name == mark))
        yield from (path for name in found if not (path := Path(inner, name)).is_symlink())
