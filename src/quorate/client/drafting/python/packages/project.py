"""Reads what a project declares: pyproject.toml, with Poetry's tables, requirements.txt, and the pins of a lock file.

A project lists more than one script needs. So its lines stay text until one is asked for, and a line or a file that
cannot be read stops nothing by itself.
"""

from __future__ import annotations

import os
import re
import stat
import tomllib
from collections.abc import Iterator
from contextlib import suppress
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
LOCK_FILES = ("pylock.toml", "uv.lock", "poetry.lock")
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


def nearest_project(folder: Path) -> Project | None:
    for each in folders_above(folder):
        project = Project(each)
        for name, read in (("pyproject.toml", project.read_pyproject), ("requirements.txt", project.read_requirements)):
            if os.path.isfile(each / name):
                read(each / name)
        is_locked = any(os.path.isfile(each / name) for name in LOCK_FILES)
        if project.lines or project.name or project.faults or is_locked:
            return project
    return None


class Project:
    """`lines` has the requirements of each package by its normalised name, and `places` the name of their file.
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
        self._read: set[str] = set()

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
        for path in [self.folder / name for name in LOCK_FILES if (self.folder / name).is_file()][:1]:
            for name, version in re.findall(r'\[\[packages?]]\nname = "(.+)"\nversion = "(.+)"', self.text(path)):
                versions.setdefault(normalised(name), []).append(f"{name}=={version}")
        return {name: lines for name, lines in versions.items() if len(lines) == 1}

    def read_pyproject(self, path: Path) -> None:
        try:
            tables = tomllib.loads(self.text(path))
            project, poetry = tables.get("project", {}), tables.get("tool", {}).get("poetry", {})
            self.name = normalised(project.get("name") or poetry.get("name") or "")
            self.uv_table = tables.get("tool", {}).get("uv", {})
            self.options += [f"--index={one['url']}" for one in poetry.get("source", ()) if "url" in one]
            listed = dict(poetry.get("dependencies", {}))
            self.pythons = str(project.get("requires-python") or _poetry_bounds(listed.pop("python", "*")))
            for line in project.get("dependencies") or [_poetry_line(*entry) for entry in listed.items()]:
                self._add(line, path, self.lines)
            # Groups and extras may exclude each other, so the first line of a package counts.
            groups = [*project.get("optional-dependencies", {}).values(), *tables.get("dependency-groups", {}).values()]
            for group in poetry.get("group", {}).values():
                groups.append([_poetry_line(*entry) for entry in group.get("dependencies", {}).items()])
            for line in (line for group in groups for line in group if isinstance(line, str)):
                self._add(line, path, self.lines, is_optional=True)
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
        for whole in self.text(path).replace("\\\n", " ").splitlines():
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
            if not is_optional:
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


def _poetry_line(name: str, wish: Any) -> str:
    if isinstance(wish, list):  # one for each Python or platform
        return name
    table = {"version": wish} if isinstance(wish, str) else wish
    if address := table.get("git") or table.get("path") or table.get("url"):
        return f"{name} @ file:{address}"
    extras = f"[{','.join(table['extras'])}]" if table.get("extras") else ""
    marker = f"; {table['markers']}" if "markers" in table else ""
    return f"{name}{extras}{_poetry_bounds(table.get('version', '*'))}{marker}"


def _poetry_bounds(text: str) -> str:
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
