"""Reads how a project builds its own package, and which compiled modules result, without running the project's code."""

from __future__ import annotations

import os
import re
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from quorate.environments.projects.local_pythons import text_of
from quorate.environments.projects.project import project_folders

SETUP = "setup.py"
_COMPILES = re.compile(r"\bext[-_]modules\b|\bmesonpy\b|\bscikit_build_core\b")
_EXTENSION = re.compile(r"""(?:Extension\(|\{|ext-modules]])\s*(?:name\s*=\s*)?["']([\w.]+)["']""")
_SETUP_REQUIRES = re.compile(r"(?s)\bsetup_requires\W{1,9}?\[(.*?)]")
_BUILD_IMPORT = re.compile(r"(?m)^\s*(?:from|import) +(Cython|numpy|pybind11)\b")


class OwnPackage(NamedTuple):
    """The package in `folder`, with the texts of its setup.py and its pyproject.toml."""

    folder: Path
    setup: str
    pyproject: str

    @property
    def is_compiled(self) -> bool:
        return bool(_COMPILES.search(self.setup + self.pyproject))

    @property
    def backend(self) -> str:
        return str(self._build_system.get("build-backend", "setuptools.build_meta:__legacy__"))

    @property
    def build_requirements(self) -> list[str]:
        """The requirements that pyproject.toml lists for a build, and those that setup.py lists or imports."""
        listed = self._build_system.get("requires")
        lines = [str(line) for line in listed] if isinstance(listed, list) else []
        lines += ["setuptools", "wheel"] if self.backend.startswith("setuptools") else []
        lines += re.findall(r"""["']([\w.<>=,~! -]+)["']""", "".join(_SETUP_REQUIRES.findall(self.setup)))
        lines += ["editables"] if self.backend.startswith(("hatchling", "pdm")) else []  # these backends request it
        return [line.replace("oldest-supported-numpy", "numpy") for line in lines] + _BUILD_IMPORT.findall(self.setup)

    @property
    def _build_system(self) -> dict[str, object]:
        with suppress(ValueError, TypeError, RecursionError):  # `Project` reports a file that cannot be read
            return dict(tomllib.loads(self.pyproject).get("build-system", {}))
        return {}

    def list_compiled_modules(self) -> set[str]:
        """Return the modules that are written in Cython, or that an `Extension` names literally."""
        if not self.is_compiled:
            return set()
        names = set(_EXTENSION.findall(self.setup + "".join(self.pyproject.partition("ext-modules")[1:])))
        for path in self.walk():
            if path.suffix == ".pyx":
                top = next(folder for folder in path.parents if not os.path.isfile(folder / "__init__.py"))
                names.add(".".join(path.relative_to(top).with_suffix("").parts))
        return names

    def walk(self) -> Iterator[Path]:
        """Yield the project's files and directories, except those inside hidden directories and environments."""
        for folder, inner, names in os.walk(self.folder):
            is_environment = "pyvenv.cfg" in names or "conda-meta" in inner
            inner[:] = [] if is_environment else [name for name in inner if name[0] != "."]
            yield from (Path(folder, name) for name in (*inner, *names))


def find_own_package(folder: Path) -> OwnPackage | None:
    """Return the package of the project that contains this directory, or None."""
    for each in project_folders(folder):
        package = OwnPackage(each, text_of(each / SETUP), text_of(each / "pyproject.toml"))
        if package.setup or package.pyproject:
            return package
    return None
