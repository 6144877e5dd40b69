"""Finds the directories from which the user's Pythons import, and the settings of pip that apply to a project."""

from __future__ import annotations

import ast
import os
import re
import sys
import sysconfig
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from quorate.environments.projects.project import folders_above, normalised
from quorate.errors import WorldError
from quorate.execute.packages.pip_settings import read_pip_options
from quorate.execute.packages.user_pythons import (
    Python,
    describe_python,
    find_activated_python,
    find_program,
    list_activated_prefixes,
    list_path_folders,
    list_path_pythons,
)
from quorate.files.operating_system import IS_WINDOWS
from quorate.model.text_encodings import plain_bytes

_COMPILED = ".pyd" if IS_WINDOWS else ".so"


class Environment:
    """The import directories of one of the user's Pythons.

    `sites` are the directories in search order. An environment that is activated, or is inside the project, also has a
    `name` for messages, and its minor version in `python`.
    """

    def __init__(self, sites: list[Path], name: str = "", python: str = "") -> None:
        self._sites = sites
        self.name = name
        self.python = python

    @cached_property
    def folders(self) -> list[Path]:
        """The site directories, each followed by the directories that its .pth files name."""
        found = []
        for site in filter(os.path.isdir, self._sites):
            lines = [line.strip() for path in sorted(site.glob("*.pth")) for line in text_of(path).splitlines()]
            found += [site, *(site / line for line in lines if line and not line.startswith(("#", "import ")))]
        return list(dict.fromkeys(filter(os.path.isdir, found)))

    @cached_property
    def records(self) -> dict[str, Path]:
        """The .dist-info or .egg-info of each package, by its normalised name."""
        found: dict[str, Path] = {}
        for folder in self.folders:
            for path in sorted(folder.glob("*.*-info")):
                found.setdefault(normalised(path.stem.partition("-")[0]), path)
        return found

    def place_of(self, module: str) -> Path | None:
        """Return the path of a top-level module, or None. As in Python, a directory without __init__.py comes last."""
        for folder in self.folders:
            if os.path.isfile(folder / module / "__init__.py"):
                return folder / module
            compiled = (folder / f"{module}{_COMPILED}", *folder.glob(f"{module}.*{_COMPILED}"))
            for path in (folder / f"{module}.py", *compiled):
                if os.path.isfile(path):
                    return path
        mapped = [path for place in self._mapped(module) for path in (place, place.with_suffix(".py"))]
        return next(filter(os.path.exists, [*mapped, *(folder / module for folder in self.folders)]), None)

    def _mapped(self, module: str) -> Iterator[Path]:
        """Yield the paths to which setuptools' finders for editable installs map the module."""
        for finder in (path for folder in self.folders for path in folder.glob("__editable___*_finder.py")):
            found = re.search(r"(?m)^MAPPING\b[^=]*= (\{.*\})$", text_of(finder))
            with suppress(ValueError, SyntaxError, KeyError, TypeError):
                yield Path(ast.literal_eval(found[1] if found else "{}")[module])


def text_of(path: Path) -> str:
    """Return the text of a file, or an empty string if it cannot be read."""
    try:
        return plain_bytes(path.read_bytes()).decode(errors="replace")
    except OSError:
        return ""


def is_from_index(record: Path) -> bool:
    """Return whether the package with this .dist-info was installed from an index or by conda.

    direct_url.json normally marks an install from a URL or path, but conda also records its build directory there.
    """
    return not os.path.isfile(record / "direct_url.json") or text_of(record / "INSTALLER").strip() == "conda"


def environments(folder: Path, *, is_running: bool = False) -> list[Environment]:
    """Return the environments that may run a script in `folder`, the likeliest first.

    If the script `is_running`, return only the environment of this process.
    """
    if is_running:
        sites = [Path(entry).absolute() for entry in sys.path if entry]
        return [Environment(sites, "this Python", "{}.{}".format(*sys.version_info))]
    first = _list_python_path()
    found: dict[tuple[Path, ...], Environment] = {}
    for prefix in (*list_activated_prefixes(), *list_nearby_prefixes(folder)):
        sites = _list_sites(prefix)
        found.setdefault(tuple(sites), Environment([*first, *sites], prefix.name, _python_of(prefix)))
    for each in _list_chosen_pythons(folder):
        found.setdefault(tuple(each.sites), Environment([*first, *each.sites]))
    found.pop((), None)
    return list(found.values())


def list_nearby_prefixes(folder: Path) -> list[Path]:
    """Return the virtual environment in the project of `folder`, as a list that is empty if there is none."""
    near = (each / name for each in folders_above(folder) for name in (".venv", "venv", "env"))
    return [each for each in near if os.path.isfile(each / "pyvenv.cfg")][:1]


def read_project_pip_options(folder: Path | None) -> dict[str, str]:
    """Return pip's options for the project of `folder`. Raises WorldError."""
    if folder is None:
        return read_pip_options()
    return read_pip_options(list_nearby_prefixes(folder.absolute()), _find_version_file(folder))


def environment_at(prefix: Path) -> Environment:
    """Return the import directories of the virtual or conda environment at `prefix`."""
    python = _python_of(prefix)
    return Environment([*_list_python_path(), *_list_sites(prefix)] if python else [], prefix.name, python)


def _list_python_path() -> list[Path]:
    return [Path(entry).absolute() for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry]


def activated_python(is_ignored: Callable[[Path], bool] = lambda prefix: False) -> tuple[str, str] | None:
    """Return the Python 3 version of the activated environment and its name for messages, or None."""
    prefix = next(iter(list_activated_prefixes()), None)
    if prefix is None or is_ignored(prefix):
        return None
    version = _python_of(prefix)
    return (version, f"the environment {prefix.name}") if version.startswith("3.") else None


def _python_of(prefix: Path) -> str:
    """Return the minor version of the Python in a virtual or conda environment, if its records state it."""
    records = "\n".join(path.name for path in prefix.glob("conda-meta/python-[0-9]*.json"))
    found = re.search(r"(?m)^(?:version(?:_info)? *= *|python-)(\d+\.\d+)", text_of(prefix / "pyvenv.cfg") + records)
    return found[1] if found else ""


def own_places(modules: Iterable[str], among: list[Environment]) -> Iterator[Path]:
    """Yield the paths of those modules that are the user's own code, found by an editable install or PYTHONPATH."""
    for module in modules:
        place = next(filter(None, (each.place_of(module) for each in among)), None)
        if place and not place.parent.name.endswith("-packages") and not any(place.parent.glob("*.dist-info")):
            yield place


def _list_chosen_pythons(folder: Path) -> list[Python]:
    """Return the Pythons on PATH, as they start in `folder`, and then Quorate's own."""
    return [*list_path_pythons(_find_version_file(folder)), describe_python(Path(sys.executable))]


def _find_version_file(folder: Path) -> Path | None:
    """Return the file by which pyenv chooses a Python in `folder`."""
    files = (each / ".python-version" for each in (folder.absolute(), *folder.absolute().parents))
    version_file = next(filter(os.path.isfile, files), None)
    if version_file and "/" in text_of(version_file):  # old releases of pyenv would run an interpreter at that path
        return None
    return version_file


def _list_sites(prefix: Path) -> list[Path]:
    """Return the sites of the environment at `prefix`. Nothing in it runs unless the user has activated it."""
    if program := find_activated_python(prefix):
        return describe_python(program).sites
    pattern = sysconfig.get_path("purelib", "venv", {"base": ".", "py_version_short": "3*"})
    is_open = re.search(r"(?mi)^include-system-site-packages *= *true", text_of(prefix / "pyvenv.cfg"))
    return [*sorted(prefix.glob(pattern)), *(_list_base_sites(prefix) if is_open else ())]


def _list_base_sites(prefix: Path) -> list[Path]:
    """Return the sites of the Python from which a virtual environment was made, if the user has chosen that Python."""
    home = re.search(r"(?m)^home *= *(.*\S)", text_of(prefix / "pyvenv.cfg"))
    if not (home and os.path.isdir(home[1])):  # the environment was made on another machine
        return []
    folders = [*list_path_folders(), *(each.executable.resolve().parent for each in _list_chosen_pythons(prefix))]
    folders = [each for each in folders if os.path.realpath(each) == os.path.realpath(home[1])]
    if program := find_program(f"python{_python_of(prefix)}", folders) or find_program("python", folders):
        return describe_python(program).sites
    what = f"{prefix} includes the packages of a Python that is not on PATH, and Quorate does not run that unasked"
    raise WorldError(what, field="dependencies", fix="activate that environment if it is yours, or else remove it")
