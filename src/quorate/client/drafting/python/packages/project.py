"""Reads what a project declares: pyproject.toml, with Poetry's tables, requirements.txt, a Pipfile, and lock files.

A project lists more than one script needs. So its lines stay text until one is asked for, and a line or a file that
cannot be read stops nothing by itself.
"""

from __future__ import annotations

import os
import re
import stat
import tomllib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.errors import TooLarge, UnreadableFile
from quorate.files.saved_text import read_bytes
from quorate.model.text_encodings import plain_bytes

if TYPE_CHECKING:
    from packaging.requirements import Requirement

FILE_BYTES_MAX = 2**24
COMPILED = frozenset(
    {"contourpy", "kiwisolver", "lxml", "markupsafe", "matplotlib", "numpy", "pandas", "pillow", "pyyaml", "regex"}
    | {"scikit-learn", "scipy", "statsmodels"}
)
"""The larger runtime has these. Asking pip in vain for the smaller one would cost seconds."""
LOCK_FILES = ("pylock.toml", "uv.lock", "poetry.lock", "pdm.lock", "Pipfile.lock")
BINDER_FOLDERS = ("binder", ".binder")
OWN_NAME = "quorate"
_CONDA_LIST = re.compile(r"(?m)^(@EXPLICIT|# *\$ conda create |[\w.-]+=\d[^=\s]*=\w+\s*$)")
_LOCKED_VERSION = re.compile(
    r'\[\[packages?]]\n(?:\w+ = .*\n)*?name = "(.+)"\n(?:\w+ = .*\n)*?version = "(.+)"'
    r'|"([\w.-]+)": *\{[^{}]*"version": *"==([^"]+)"'
)
_NAME = re.compile(r"[A-Za-z0-9][\w.-]*(?=\s*($|[\[(<>=!~;@]))")
_INCLUDE = re.compile(r"(-r|-c|--requirement|--constraint)[\s=]*(.+)")
_SOURCE = re.compile(r"(-i|-f|--(?:extra-)?index-url|--find-links|--trusted-host|--no-index)[\s=]*(.*)")
_WHEEL = re.compile(r"((?:[^@]*/|\w+://\S*/)?([\w.]+)-[^/\s]+\.whl(?:#\S*)?)(\[.*\])?\s*(;.*)?")


def normalised(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def folders_above(folder: Path) -> Iterator[Path]:
    """The folder and those above it that can belong to its project: not beyond a repository or the home folder, and
    none that all users share, such as /tmp."""
    for each in (folder, *folder.parents):
        with suppress(OSError):
            if each != folder and each.stat().st_mode & stat.S_ISVTX:
                return
        yield each
        if os.path.lexists(each / ".git") or str(each) == os.path.expanduser("~"):
            return


def project_folders(folder: Path) -> list[Path]:
    """Return the folders in which a project's files may lie, the nearest first. The examples in a checkout of Quorate
    do not belong to the project that builds Quorate."""
    folders = list(folders_above(folder))
    return next((folders[:place] for place, each in enumerate(folders) if is_own_checkout(each)), folders)


def is_own_checkout(folder: Path) -> bool:
    with suppress(OSError), (folder / "pyproject.toml").open("rb") as file:
        return bool(re.search(rb'(?m)^name *= *"%s"' % OWN_NAME.encode(), file.read(4096)))
    return False


def nearest_project(folder: Path) -> Project | None:
    for each in project_folders(folder):
        project = Project(each)
        lists = (each / inner / "requirements.txt" for inner in ("", *BINDER_FOLDERS))
        paths = [each / "pyproject.toml", next(filter(os.path.isfile, lists), None), each / "Pipfile"]
        for path in paths:
            if path and os.path.isfile(path):
                project.read(path)
        if project.lines or project.name or project.faults or project.lock_paths or project.pythons:
            project.lock_paths = project.lock_paths or _workspace_lock(each)
            return project
    return None


def project_of_file(path: Path) -> Project:
    """Return the project that only this file describes. A lock needs the pyproject.toml beside it for its roots."""
    project = Project(path.parent)
    if path.suffix == ".lock" or path.name.startswith("pylock."):
        beside = Project(path.parent)
        if path.name in ("uv.lock", "poetry.lock", "pdm.lock") and os.path.isfile(path.parent / "pyproject.toml"):
            beside.read(path.parent / "pyproject.toml")
        project.name = beside.name
        project.required = beside.required
        project.lock_paths = [path]
    else:
        project.lock_paths = []
        project.read(path)
    return project


def _workspace_lock(member: Path) -> list[Path]:
    """The members of a workspace of uv share one lock, which names their folders."""
    for folder in project_folders(member)[1:]:
        if os.path.isfile(folder / "uv.lock") and os.path.isfile(folder / "pyproject.toml"):
            top = Project(folder)
            top.read(folder / "pyproject.toml")
            with suppress(AttributeError, TypeError, ValueError):
                members, others = (top.uv_table.get("workspace", {}).get(key, ()) for key in ("members", "exclude"))
                if _is_among(member, folder, members) and not _is_among(member, folder, others):
                    return [folder / "uv.lock"]
    return []


def _is_among(member: Path, top: Path, patterns: Iterable[str]) -> bool:
    return any(member in top.glob(pattern) for pattern in patterns if pattern != "." and not os.path.isabs(pattern))


class Project:
    """`lines` has the requirements of each package by its normalised name, and `places` the name of their first file.
    `faults` has each file and line that cannot be read, with the reason. `options` name indexes, as --NAME=VALUE."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.name = self.pythons = ""
        self.lines: dict[str, list[str]] = {}
        self.places: dict[str, str] = {}
        self.required: set[str] = set()
        """The names that are not only in a group or an extra."""
        self.faults: list[tuple[Path, str]] = []
        self.constraints: dict[str, list[str]] = {}
        self.hashes: dict[str, str] = {}
        self.options: list[str] = []
        self.uv_table: Any = {}
        self.line_places: dict[str, str] = {}
        self.files_read: list[Path] = []
        self.python_place = "pyproject.toml"
        self.index_names: dict[str, str] = {}
        """The name of each index by its address. The variables with its password have that name."""
        self.own_indexes: dict[str, str] = {}
        """The address for each package that only one index may serve."""
        self._read: set[str] = set()

    @cached_property
    def lock_paths(self) -> list[Path]:
        """Several files of the form pylock.NAME.toml are for different purposes, so only a single one counts."""
        paths = [self.folder / name for name in LOCK_FILES if os.path.isfile(self.folder / name)]
        named = [] if paths else sorted(self.folder.glob("pylock.*.toml"))
        return paths or (named if len(named) == 1 else [])

    def read(self, path: Path) -> None:
        if path.name == "Pipfile":
            self.read_pipfile(path)
        elif path.suffix == ".toml":
            self.read_pyproject(path)
        else:
            self.read_requirements(path)

    def bound_lines(self, name: str) -> list[str]:
        """All that limits the version of a package, also if only another package needs it."""
        return [*self.lines.get(name, ()), *self.constraints.get(name, ()), *self._pins.get(name, ())]

    def bounds(self, name: str) -> list[Requirement]:
        from packaging.requirements import InvalidRequirement, Requirement

        found = []
        for line in self.bound_lines(name):
            with suppress(InvalidRequirement):
                found.append(Requirement(line))
        return found

    @cached_property
    def _pins(self) -> dict[str, list[str]]:
        """A lock file can have megabytes, which tomllib would read for a second. A package with several versions, for
        several Pythons, gets no pin."""
        versions: dict[str, list[str]] = {}
        for path in self.lock_paths[:1]:
            for found in _LOCKED_VERSION.findall(self.text(path)):
                name, version = filter(None, found)
                lines = versions.setdefault(normalised(name), [])
                lines += [] if f"{name}=={version}" in lines else [f"{name}=={version}"]
        return {name: lines for name, lines in versions.items() if len(lines) == 1}

    def read_pyproject(self, path: Path) -> None:
        with self._reading_toml(path):
            tables = tomllib.loads(self.text(path))
            project, poetry = tables.get("project", {}), tables.get("tool", {}).get("poetry", {})
            self.name = normalised(project.get("name") or poetry.get("name") or "")
            self.uv_table = tables.get("tool", {}).get("uv", {})
            listed = dict(poetry.get("dependencies", {}))
            self._add_sources(poetry.get("source", ()), listed, "source")
            self._add_sources(tables.get("tool", {}).get("pdm", {}).get("source", ()), {}, "")
            self.pythons = str(project.get("requires-python") or poetry_bounds(listed.pop("python", "*")))
            for line in project.get("dependencies", ()):
                self._add(line, path, self.lines)
            for name, wish in () if project.get("dependencies") else listed.items():
                is_optional = isinstance(wish, dict) and bool(wish.get("optional"))
                self._add(_poetry_line(name, wish), path, self.lines, is_optional=is_optional)
            # Groups and extras may exclude each other, so the first line of a package counts.
            groups = [*project.get("optional-dependencies", {}).values(), *tables.get("dependency-groups", {}).values()]
            for group in poetry.get("group", {}).values():
                groups.append([_poetry_line(*entry) for entry in group.get("dependencies", {}).items()])
            for line in (line for group in groups for line in group if isinstance(line, str)):
                self._add(line, path, self.lines, is_optional=True)

    def read_pipfile(self, path: Path) -> None:
        with self._reading_toml(path):
            tables = tomllib.loads(self.text(path))
            self._add_sources(tables.get("source", ()), tables.get("packages", {}), "index")
            requires = tables.get("requires", {})
            if python := requires.get("python_full_version") or requires.get("python_version"):
                self.pythons = str(python)
                self.python_place = path.name
            for section in ("packages", "dev-packages"):
                for name, wish in tables.get(section, {}).items():
                    self._add(_pipenv_line(name, wish), path, self.lines, is_optional=section != "packages")

    def _add_sources(self, sources: Iterable[Any], wishes: dict[str, Any], key: str) -> None:
        """A table among `wishes` binds its package to the source that it names under `key`."""
        addresses = {one.get("name"): os.path.expandvars(one["url"]) for one in sources if "url" in one}
        self.index_names |= {address: name for name, address in addresses.items() if name}
        for one in sources:
            if "url" in one and one.get("priority") != "explicit":
                self.options.append(f"--index={addresses[one.get('name')]}")
        for name, wish in wishes.items():
            if isinstance(wish, dict) and wish.get(key) in addresses.keys() - {None}:
                self.own_indexes[normalised(name)] = addresses[wish[key]]

    @contextmanager
    def _reading_toml(self, path: Path) -> Iterator[None]:
        self.files_read.append(path)
        try:
            yield
        except tomllib.TOMLDecodeError as fault:
            self.faults.append((path, str(fault)))
        except RecursionError:
            self.faults.append((path, "it is nested too deeply"))
        except (AttributeError, TypeError, ValueError, LookupError):
            self.faults.append((path, "a table or a list of dependencies has the wrong type"))

    def read_requirements(self, path: Path, *, only_limits: bool = False) -> None:
        if os.path.realpath(path) in self._read:
            return
        self._read.add(os.path.realpath(path))
        if not _CONDA_LIST.search(text := self.text(path)):
            self.read_requirement_lines(text, path, only_limits=only_limits)

    def read_requirement_lines(self, text: str, path: Path, *, only_limits: bool = False) -> None:
        self.files_read.append(path)
        for whole in text.replace("\\\n", " ").splitlines():
            line = re.sub(r"(^|\s)#.*|\s--(hash|config-settings|global-option)\b.*", "", whole).strip()
            if included := _INCLUDE.fullmatch(line):
                limits = only_limits or included[1] in ("-c", "--constraint")
                self.read_requirements(path.parent / included[2].strip("\"'"), only_limits=limits)
            elif egg := re.search(r"(\S+)#egg=([\w.-]+)", line):
                self._add(f"{egg[2]} @ {egg[1]}", path, self.lines)
            elif source := _SOURCE.fullmatch(line):
                name = {"-i": "--index-url", "-f": "--find-links"}.get(source[1], source[1])
                value = os.path.expandvars(source[2].strip("\"'"))
                is_folder = name == "--find-links" and "://" not in value
                self.options.append(f"{name}={path.parent / value if is_folder else value}")
            elif wheel := _WHEEL.fullmatch(line):
                address = wheel[1] if ":" in wheel[1] else (self.folder / wheel[1]).absolute().as_uri()
                line = f"{wheel[2]}{wheel[3] or ''} @ {address} {wheel[4] or ''}"
                self._add(line, path, self.lines)
            elif line and not line.startswith(("-", ".", "/")):  # an option, or a folder of the user
                self._add(line, path, self.constraints if only_limits else self.lines)
            if "--hash" in whole and (named := _NAME.match(line)):
                self.hashes[normalised(named[0])] = self.hashes.get(normalised(named[0]), "") + whole

    def _add(self, line: str, path: Path, lines: dict[str, list[str]], *, is_optional: bool = False) -> None:
        named = _NAME.match(line.strip())
        if not named:
            self.faults.append((path, f"{re.sub(r'//[^/]*@', '//', line)[:60]!r} names no package"))
        elif not (is_optional and normalised(named[0]) in lines):
            lines.setdefault(normalised(named[0]), []).append(line.strip())
            self.places.setdefault(normalised(named[0]), path.name)
            self.line_places.setdefault(line.strip(), path.name)
            if not is_optional and lines is self.lines:
                self.required.add(normalised(named[0]))

    def text(self, path: Path) -> str:
        """A comment may be in any encoding: names and versions are ASCII."""
        try:
            if not os.path.isfile(path):
                raise UnreadableFile("it is no file")
            return plain_bytes(read_bytes(path, "dependencies", FILE_BYTES_MAX)).decode(errors="replace")
        except TooLarge as fault:
            self.faults.append((path, f"it has more than {fault.limit}"))
        except UnreadableFile as fault:
            self.faults.append((path, fault.message.removeprefix(f"{path}: ")))
        return ""


def _pipenv_line(name: str, wish: Any) -> str:
    table = {"version": wish} if isinstance(wish, str) else wish
    if address := table.get("git") or table.get("path") or table.get("file"):
        return f"{name} @ {address if '://' in address else f'file:{address}'}"
    extras = f"[{','.join(table['extras'])}]" if table.get("extras") else ""
    markers = [f"{key} {table[key]}" for key in ("sys_platform", "os_name", "platform_system") if key in table]
    markers += [f"({table['markers']})"] if "markers" in table else []
    bounds = re.sub(r"^\*$", "", re.sub(r"^(?=\d)", "==", table.get("version", "*")))
    return f"{name}{extras}{bounds}" + (f"; {' and '.join(markers)}" if markers else "")


def _poetry_line(name: str, wish: Any) -> str:
    if isinstance(wish, list):  # one for each Python or platform
        return name
    table = {"version": wish} if isinstance(wish, str) else wish
    if address := table.get("git") or table.get("path") or table.get("url"):
        return f"{name} @ file:{address}"
    extras = f"[{','.join(table['extras'])}]" if table.get("extras") else ""
    marker = f"; {poetry_marker(table)}" if poetry_marker(table) else ""
    return f"{name}{extras}{poetry_bounds(table.get('version', '*'))}{marker}"


def poetry_marker(table: dict[str, Any]) -> str:
    """Return the conditions in Poetry's table for a dependency as one marker."""
    bounds = re.findall(r"([<>=!]+)([^,]+)", poetry_bounds(table.get("python", "*")))
    parts = [f"python_{'full_' * (version.count('.') > 1)}version {sign} '{version}'" for sign, version in bounds]
    parts += [f"sys_platform == '{table['platform']}'"] if "platform" in table else []
    return " and ".join([*parts, *([f"({table['markers']})"] if "markers" in table else [])])


def poetry_bounds(text: str) -> str:
    """Poetry's `^1.2`, `~1.2` and `1.2` in the standard form. That has no `||`, so alternatives limit nothing."""
    bounds = []
    for sign, version in () if "|" in text else re.findall(r"([\^~<>=!]*)\s*(\d[\w.*+!-]*)", text):
        if sign in ("^", "~"):
            numbers = [int(number) for number in re.findall(r"(?:^|\.)(\d+)", version)]
            first = next((place for place, number in enumerate(numbers) if number), len(numbers) - 1)
            kept = first if sign == "^" else min(1, len(numbers) - 1)
            bounds += [f">={version}", "<" + ".".join(map(str, [*numbers[:kept], numbers[kept] + 1]))]
        else:
            bounds.append(("==" if sign in ("", "=") else sign) + version)
    return ",".join(bounds)
