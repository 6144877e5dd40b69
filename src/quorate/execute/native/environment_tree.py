"""Merges the trees of a job's packages and of the *root* (the runtime's base files) into the job's /usr, by hard links.

The packages are untrusted, and this runs outside the jail. So it reads no file and follows no symbolic link.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import NamedTuple, TypeAlias

from quorate.errors import InvalidField
from quorate.execute.native.jailed_local import ANY_SITE
from quorate.execute.native.wheel_trees import normalise
from quorate.execute.packages.file_store import PinnedPackage
from quorate.model.locks.wheel_lock import Wheel

ENTRIES_MAX = 1_000_000
BYTECODE_FOLDER = "__pycache__"
_DISTRIBUTION = re.compile(r"([^-]+)-.*\.(?:dist|egg)-info")


class SymbolicLink(NamedTuple):
    goal: str  # the link's target


Folder: TypeAlias = "dict[str, Folder | str | SymbolicLink]"
"""The entries of a directory by name. A string is the path of the file to which the entry will be a hard link."""


def place_of(path: str, python: str) -> str:
    """Map a path in a package's tree to its path below /usr/local. ANY_SITE holds modules for any Python version."""
    return f"lib/python{python}/{path}" if path.startswith(f"{ANY_SITE}/") else path


class EnvironmentTree:
    """The planned /usr of a job. If two packages have the same path, the first one added wins, so add wheels first."""

    def __init__(self, python: str) -> None:
        self.folder_count = 0
        self._python = python
        self._local: Folder = {}
        self._top: Folder = {"local": self._local}
        self._wheels: set[str] = set()
        self._entry_count = 0

    def add_package(self, package: PinnedPackage, tree: Path, bytecode: Path | None) -> None:
        """Add a package below /usr/local. Raise InvalidField if it cannot be part of this environment."""
        own = self._scan(str(tree))
        if bytecode is not None:
            _merge(own, self._scan(str(bytecode)), is_same_package=True)
        if isinstance(own.get(ANY_SITE), dict):
            if not self._python:
                message = f"{package.file_name} is a package for Python, and the job has no conda package python"
                raise InvalidField(message, field="conda", fix="add python to the conda packages")
            _merge(own, {"lib": {f"python{self._python}": {ANY_SITE: own.pop(ANY_SITE)}}}, is_same_package=True)
        if isinstance(package, Wheel):
            self._wheels.add(package.package)
        else:
            self._drop_replaced_modules(own)
        _merge(self._local, own)

    def add_root(self, tree: Path) -> None:
        """Add the root, or a wheel for its Python, below /usr."""
        _merge(self._top, self._scan(str(tree)), is_same_package=True)

    def link_programs(self) -> None:
        """Link each program that only /usr/local/bin has into /usr/bin, because R hard-codes `/usr/bin/which`."""
        programs = _find_folder(self._top, "bin")
        for name in _find_folder(self._local, "bin"):
            programs.setdefault(name, SymbolicLink(f"../local/bin/{name}"))

    def write(self, target: Path) -> None:
        _write_folder(self._top, str(target))

    def _scan(self, path: str) -> Folder:
        self.folder_count += 1
        folder: Folder = {}
        for entry in os.scandir(path):
            folder[entry.name] = self._scan(entry.path) if entry.is_dir(follow_symlinks=False) else entry.path
        self._entry_count += len(folder)
        if self._entry_count > ENTRIES_MAX:
            message = f"the packages of the job have more than {ENTRIES_MAX:,} files and directories"
            raise InvalidField(message, field="conda", fix="use fewer packages")
        return folder

    def _drop_replaced_modules(self, own: Folder) -> None:
        """Drop a conda package's Python modules if wheels replace all its distributions. pip would also uninstall them
        first, because the modules and metadata of two versions must not mix."""
        site = _find_folder(own, "lib", f"python{self._python}", ANY_SITE)
        names = {re.sub(r"[_.]+", "-", found[1]).lower() for found in map(_DISTRIBUTION.fullmatch, site) if found}
        if names and names <= self._wheels:
            site.clear()


def _find_folder(folder: Folder, *names: str) -> Folder:
    """Return the directory at this path, or a new empty one if there is none."""
    for name in names:
        inner = folder.get(name)
        folder = inner if isinstance(inner, dict) else {}
    return folder


def _merge(target: Folder, added: Folder, is_same_package: bool = False) -> None:
    """Recursively move the entries of `added` that `target` lacks into `target`."""
    if not is_same_package:
        # Python does not check these .pyc files against their sources, so drop those whose source is shadowed.
        compiled = _find_folder(added, BYTECODE_FOLDER)
        for name in [name for name in compiled if f"{name.rsplit('.', 2)[0]}.py" in target]:
            del compiled[name]
    for name, entry in added.items():
        present = target.setdefault(name, entry)
        if present is not entry and isinstance(present, dict) and isinstance(entry, dict):
            _merge(present, entry, is_same_package)


def _write_folder(folder: Folder, path: str) -> None:
    os.mkdir(path)
    for name, entry in sorted(folder.items()):
        if isinstance(entry, dict):
            _write_folder(entry, f"{path}/{name}")
        elif isinstance(entry, SymbolicLink):
            os.symlink(entry.goal, f"{path}/{name}")
            normalise(f"{path}/{name}", 0o777)
        else:
            os.link(entry, f"{path}/{name}", follow_symlinks=False)
    normalise(path, 0o755)
