"""Reads what a project declares: pyproject.toml, with Poetry's tables, requirements.txt, a Pipfile, and lock files.

A project lists more packages than one script needs, so its lines are parsed only on demand. Reading raises no error.
Unreadable parts are recorded in `faults`, and the code for each runtime refuses a job that may depend on them.
"""

from __future__ import annotations

import os
import re
import stat
import tomllib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.environments.project_layout import BINDER_FOLDERS, is_conda_list
from quorate.environments.projects.address_variables import (
    expand_like_pdm,
    expand_like_pip,
    expand_like_pipenv,
    hide_variables,
)
from quorate.environments.projects.logins import hide_logins
from quorate.environments.projects.poetry_syntax import poetry_bounds, poetry_lines
from quorate.errors import TooLarge, UnreadableFile
from quorate.files.saved_text import read_bytes
from quorate.model.text_encodings import plain_bytes

if TYPE_CHECKING:
    from packaging.requirements import Requirement

FILE_BYTES_MAX = 2**24
LINE_CHARACTERS_MAX = 4096
"""The length limit for a line of a requirements file, not counting its hashes and its comment."""
COMPILED = frozenset(
    {"contourpy", "kiwisolver", "lxml", "markupsafe", "matplotlib", "numpy", "pandas", "pillow", "pyyaml", "regex"}
    | {"scikit-learn", "scipy", "statsmodels"}
)
"""Compiled packages that the larger WebAssembly runtime includes. Asking pip for pure versions would waste seconds."""
LOCK_FILES = ("pylock.toml", "uv.lock", "poetry.lock", "pdm.lock", "Pipfile.lock")
OWN_NAME = "quorate"
OWN_PYTHON = b"3.14"  # the content of our .python-version
_NOT_IN_OWN_CHECKOUT = (
    *("requirements.txt", "Pipfile", "Pipfile.lock", "pylock.toml", ".python-version", "runtime.txt"),
    *("environment.yml", "environment.yaml", "renv.lock", "install.R"),
)
_LOCKED_VERSION = re.compile(
    r'\[\[packages?]]\n(?:\w+ = .*\n)*?name = "(.+)"\n(?:\w+ = .*\n)*?version = "(.+)"'
    r'|"([\w.-]+)": *\{[^{}]*"version": *"==([^"]+)"'
)
_NAME = re.compile(r"[A-Za-z0-9][\w.-]*(?=\s*($|[\[(<>=!~^;@]))")
_INCLUDE = re.compile(r"(-r|-c|--requirement|--constraint)[\s=]*(.+)")
_SOURCE = re.compile(r"(-i|-f|--(?:extra-)?index-url|--find-links|--trusted-host|--no-index)[\s=]*(.*)")
_LOCAL_FOLDER = re.compile(r"(?!.*\.(?:zip|tgz|tar(?:\.\w+)?)\b)(?:[./].*|(?:-e|--editable)[\s=]*(?:file:.*|[^:<>=]+))")
_OTHER_OPTION = re.compile(r"(?!-e|--editable)-.*")
_QUOTED_VERSION = re.compile(r"""["'][^"'\n]*\d""")
_WHEEL = re.compile(r"(?=.*\.whl)((?:[^@]*/|\w+://\S*/)?([\w.]+)-[^/\s]+\.whl(?:#\S*)?)(\[.*\])?\s*(;.*)?")


def normalised(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def seems_to_limit(line: str) -> bool:
    """Return whether a line, even an invalid one, has a version bound before its marker or URL."""
    return bool(re.match(r"[^;@]*([<>=~^]|\(\s*\d)", line))


def folders_above(folder: Path) -> Iterator[Path]:
    """Yield the directory and the parents that can belong to its project.

    The search ends at the top of a repository or at the home directory, and before a shared directory such as /tmp.
    """
    for each in (folder, *folder.parents):
        with suppress(OSError):
            if each != folder and each.stat().st_mode & stat.S_ISVTX:
                return
        yield each
        if os.path.lexists(each / ".git") or str(each) == os.path.expanduser("~"):
            return


def project_folders(folder: Path) -> list[Path]:
    """Return the directories that may contain a project's files, the nearest first. The top of a Quorate checkout
    counts only if the user added an environment file there, because its examples do not belong to Quorate's own
    project."""
    folders = list(folders_above(folder))
    for place, each in enumerate(folders):
        if is_own_checkout(each):
            return folders[: place + any(is_users_project_file(each / name) for name in _NOT_IN_OWN_CHECKOUT)]
    return folders


def is_users_project_file(path: Path) -> bool:
    """Return whether the file exists, and is not the unchanged .python-version of a Quorate checkout."""
    if os.path.isfile(path) and path.name == ".python-version" and is_own_checkout(path.parent):
        return path.read_bytes().strip() != OWN_PYTHON
    return os.path.isfile(path)


def is_own_checkout(folder: Path) -> bool:
    with suppress(OSError), (folder / "pyproject.toml").open("rb") as file:
        return bool(re.search(rb'(?m)^name *= *"%s"' % OWN_NAME.encode(), file.read(4096)))
    return False


def nearest_project(folder: Path) -> Project | None:
    """Return the project of a directory. If its files require no package, they are merged with a project above."""
    projects = _find_projects(folder)
    nearest = next(projects, None)
    if nearest is None or nearest.decides_packages:
        return nearest
    outer = next((project for project in projects if project.decides_packages), None)
    if outer is None:
        return nearest
    if outer.faults or (nearest.name and (outer.name or outer.lock_paths)):  # these may be separate projects
        nearest.hidden_paths = [*outer.files_read, *outer.lock_paths]
        return nearest
    name = outer.name
    uv_table = outer.uv_table
    for path in nearest.files_read:
        outer.read(path)
    outer.name = name or nearest.name
    outer.uv_table = uv_table or nearest.uv_table
    return outer


def _find_projects(folder: Path) -> Iterator[Project]:
    for each in project_folders(folder):
        project = Project(each)
        lists = (each / inner / "requirements.txt" for inner in ("", *BINDER_FOLDERS))
        pyproject = None if is_own_checkout(each) else each / "pyproject.toml"
        paths = [pyproject, next(filter(os.path.isfile, lists), None), each / "Pipfile"]
        for path in paths:
            if path and os.path.isfile(path):
                project.read(path)
        if project.lines or project.name or project.faults or project.lock_paths or project.pythons:
            project.lock_paths = project.lock_paths or _workspace_lock(each)
            yield project


def project_of_file(path: Path) -> Project:
    """Return the project that only this file describes. For a lock, pyproject.toml names the direct dependencies."""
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
    """Return the shared uv.lock of the uv workspace that has this member, or an empty list."""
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
    """The packages, Python versions and indexes that a project's files declare.

    `lines` has the requirements of each package by its normalised name, and `places` the first file that lists it.
    `faults` has (path, reason) for each unreadable file or line, and `lost_bounds` those that may limit a version.
    `pythons` has the bounds on Python with their files. `options` name indexes, as --NAME=VALUE.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.name = ""
        self.pythons: list[tuple[str, str]] = []
        self.lines: dict[str, list[str]] = {}
        self.places: dict[str, str] = {}
        self.required: set[str] = set()
        """The packages that are listed outside of groups and extras."""
        self.faults: list[tuple[Path, str]] = []
        self.lost_bounds: list[tuple[Path, str]] = []
        self.constraints: dict[str, list[str]] = {}
        self.hashes: dict[str, str] = {}
        self.options: list[str] = []
        self.uv_table: Any = {}
        self.line_places: dict[str, str] = {}  # the first file that has each requirement line
        self.files_read: list[Path] = []
        self.hidden_paths: list[Path] = []
        """A parent project's files, which `nearest_project` left out although this project requires no package."""
        self.index_names: dict[str, str] = {}
        """The name of each index by its URL. The environment variables for an index's password contain its name."""
        self.own_indexes: dict[str, str] = {}
        """The index URL for each package that must come from one particular index."""
        self._read: set[str] = set()

    @property
    def decides_packages(self) -> bool:
        """Whether the project requires or locks packages, or has a file that may do so but cannot be read."""
        return bool(self.required or self.lock_paths or self.faults)

    @cached_property
    def lock_paths(self) -> list[Path]:
        """The project's lock files. A pylock.NAME.toml counts only if it is the only lock file, as several may serve
        other uses."""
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
        """Return all lines that limit the version of a package, even if only another package needs it."""
        locked = self._locked_versions.get(name, [])
        pins = [f"{name}=={locked[0]}"] if len(locked) == 1 else []  # several versions are for several Pythons
        return [*self.lines.get(name, ()), *self.constraints.get(name, ()), *pins]

    def unreadable_lines(self, name: str) -> list[str]:
        """Return the invalid lines that seem to limit the version of a package. `bounds` omits them."""
        from packaging.requirements import InvalidRequirement, Requirement

        lines = []
        for line in filter(seems_to_limit, self.bound_lines(name)):
            try:
                Requirement(line)
            except InvalidRequirement:
                lines.append(line)
        return lines

    def bounds(self, name: str) -> list[Requirement]:
        """Return the valid requirements among the `bound_lines` of a package."""
        from packaging.requirements import InvalidRequirement, Requirement

        found = []
        for line in self.bound_lines(name):
            with suppress(InvalidRequirement):
                found.append(Requirement(line))
        return found

    @cached_property
    def _locked_versions(self) -> dict[str, list[str]]:
        """The versions of each package in the first lock file.

        A regular expression finds them, because tomllib would take a second for a lock of several megabytes.
        """
        versions: dict[str, list[str]] = {}
        for path in self.lock_paths[:1]:
            for found in _LOCKED_VERSION.findall(self.text(path)):
                name, version = filter(None, found)
                known = versions.setdefault(normalised(name), [])
                known += [] if version in known else [version]
        return versions

    def read_pyproject(self, path: Path) -> None:
        with self._reading_toml(path) as text:
            tables = tomllib.loads(text)
            project = tables.get("project", {})
            tools = tables.get("tool", {})
            poetry = tools.get("poetry", {})
            self.name = normalised(project.get("name") or poetry.get("name") or "")
            self.uv_table = tools.get("uv", {})
            listed = dict(poetry.get("dependencies", {}))
            self._add_sources(poetry.get("source", ()), listed, "source", hide_variables)
            self._add_sources(tools.get("pdm", {}).get("source", ()), {}, "", expand_like_pdm)
            pythons = (project.get("requires-python"), poetry_bounds(listed.pop("python", "*")))
            self.pythons += [(str(bounds), path.name) for bounds in pythons if bounds]
            for line in project.get("dependencies", ()):
                self._add(line, path, self.lines)
            files = tools.get("setuptools", {}).get("dynamic", {}).get("dependencies", {}).get("file", [])
            for file in [files] if isinstance(files, str) else files:
                self.read_requirements(path.parent / file, is_included=True)
            optional = {name: spec for name, spec in listed.items() if isinstance(spec, dict) and spec.get("optional")}
            # If [project.dependencies] exists, Poetry's table only constrains the versions.
            for line in self._translate_poetry({name: spec for name, spec in listed.items() if name not in optional}):
                self._add(line, path, self.constraints if project.get("dependencies") else self.lines)
            self._add_group(self._translate_poetry(optional), path)
            for group in self._list_groups(tables):
                self._add_group(group, path)

    def _list_groups(self, tables: dict[str, Any]) -> Iterator[Iterable[Any]]:
        tools = tables.get("tool", {})
        poetry = tools.get("poetry", {})
        yield from tables.get("project", {}).get("optional-dependencies", {}).values()
        yield from tables.get("dependency-groups", {}).values()
        for group in poetry.get("group", {}).values():
            yield self._translate_poetry(group.get("dependencies", {}))
        yield self._translate_poetry(poetry.get("dev-dependencies", {}))
        yield tools.get("uv", {}).get("dev-dependencies", ())
        for group in tools.get("pdm", {}).get("dev-dependencies", {}).values():
            yield [line for line in group if not line.startswith("-e")]

    def _translate_poetry(self, specs: dict[str, Any]) -> Iterator[str]:
        for name, spec in specs.items():
            locked = self._locked_versions.get(normalised(name), []) if "|" in str(spec) else []
            yield from map(hide_variables, poetry_lines(name, spec, locked))

    def _add_group(self, group: Iterable[Any], path: Path) -> None:
        """Add the lines of a group or an extra as optional, except for packages that are already listed.

        Groups and extras may conflict, so a package takes its lines only from the first one that lists it.
        """
        earlier = set(self.lines)
        for line in (line for line in group if isinstance(line, str)):
            named = _NAME.match(line.strip())
            if not (named and normalised(named[0]) in earlier):
                self._add(line, path, self.lines, is_optional=True)

    def read_pipfile(self, path: Path) -> None:
        with self._reading_toml(path) as text:
            tables = tomllib.loads(text)
            self._add_sources(tables.get("source", ()), tables.get("packages", {}), "index", expand_like_pipenv)
            requires = tables.get("requires", {})
            if python := requires.get("python_full_version") or requires.get("python_version"):
                self.pythons.append((str(python), path.name))
            for name, spec in tables.get("packages", {}).items():
                self._add(_pipenv_line(name, spec), path, self.lines)
            for section, specs in tables.items():
                if section not in ("packages", "source", "requires", "scripts", "pipenv") and isinstance(specs, dict):
                    self._add_group([_pipenv_line(name, spec) for name, spec in specs.items()], path)

    def _add_sources(
        self, sources: Iterable[Any], specs: dict[str, Any], key: str, expand: Callable[[str], str]
    ) -> None:
        """Record the indexes in `sources`, and bind each package in `specs` to the one that it names under `key`."""
        addresses = {one.get("name"): expand(one["url"]) for one in sources if "url" in one}
        self.index_names |= {address: name for name, address in addresses.items() if name}
        for one in sources:
            if "url" in one and one.get("priority") != "explicit":
                self.options.append(f"--index={addresses[one.get('name')]}")
        for name, spec in specs.items():
            if isinstance(spec, dict) and spec.get(key) in addresses.keys() - {None}:
                self.own_indexes[normalised(name)] = addresses[spec[key]]

    @contextmanager
    def _reading_toml(self, path: Path) -> Iterator[str]:
        self.files_read.append(path)
        text = self.text(path)
        may_limit = bool(_QUOTED_VERSION.search(text))
        try:
            yield text
        except tomllib.TOMLDecodeError as error:
            self._record_error(path, str(error), may_limit=may_limit)
        except RecursionError:
            self._record_error(path, "it is nested too deeply", may_limit=may_limit)
        except (AttributeError, TypeError, ValueError, LookupError):
            self._record_error(path, "a table or a list of dependencies has the wrong type", may_limit=may_limit)

    def _record_error(self, path: Path, reason: str, *, may_limit: bool = True) -> None:
        self.faults.append((path, reason))
        if may_limit:
            self.lost_bounds.append((path, reason))

    def read_requirements(self, path: Path, *, only_limits: bool = False, is_included: bool = False) -> None:
        """Read a pip requirements file, unless it was read before.

        A conda list is left to the reader of conda files. That reader does not follow `-r`, so an included conda list
        is recorded as an error.
        """
        if os.path.realpath(path) in self._read:
            return
        self._read.add(os.path.realpath(path))
        if not is_conda_list(text := self.text(path)):
            self.read_requirement_lines(text, path, only_limits=only_limits)
        elif is_included:
            self._record_error(path, "it is a list for conda, but it is included in one for pip")

    def read_requirement_lines(self, text: str, path: Path, *, only_limits: bool = False) -> None:
        self.files_read.append(path)
        for whole in text.replace("\\\n", " ").splitlines():
            line = re.sub(r"(^|\s)#.*|\s--(hash|config-settings|global-option)\b.*", "", whole).strip()
            if len(line) > LINE_CHARACTERS_MAX:
                self._record_error(path, f"a line has more than {LINE_CHARACTERS_MAX:,} characters")
                continue
            if included := _INCLUDE.fullmatch(line):
                limits = only_limits or included[1] in ("-c", "--constraint")
                self.read_requirements(path.parent / included[2].strip("\"'"), only_limits=limits, is_included=True)
            elif egg := re.search(r"(?<!\S)(\S+)#egg=([\w.-]+)", line):
                self._add(f"{egg[2]} @ {egg[1]}", path, self.lines)
            elif source := _SOURCE.fullmatch(line):
                name = {"-i": "--index-url", "-f": "--find-links"}.get(source[1], source[1])
                value = expand_like_pip(source[2].strip("\"'"))
                is_folder = name == "--find-links" and "://" not in value
                self.options.append(f"{name}={path.parent / value if is_folder else value}")
            elif wheel := _WHEEL.fullmatch(line):
                address = wheel[1] if ":" in wheel[1] else (self.folder / wheel[1]).absolute().as_uri()
                line = f"{wheel[2]}{wheel[3] or ''} @ {address} {wheel[4] or ''}"
                self._add(line, path, self.lines)
            elif python := re.fullmatch(r"(?i)python *([<>=~!][\d\s<>=~!.,*]*)", line):  # a bound on Python itself
                self.pythons.append((python[1].replace(" ", ""), path.name))
            elif line and not (_OTHER_OPTION.fullmatch(line) or _LOCAL_FOLDER.fullmatch(line)):
                self._add(line, path, self.constraints if only_limits else self.lines)
            if "--hash" in whole and (named := _NAME.match(line)):
                self.hashes[normalised(named[0])] = self.hashes.get(normalised(named[0]), "") + whole

    def _add(self, line: str, path: Path, lines: dict[str, list[str]], *, is_optional: bool = False) -> None:
        named = _NAME.match(line.strip())
        if not named:
            reason = f"{hide_logins(line[:LINE_CHARACTERS_MAX])[:60]!r} names no package"
            self._record_error(path, reason, may_limit=not is_optional and bool(re.search(r"\d|://", line)))
        else:
            lines.setdefault(normalised(named[0]), []).append(line.strip())
            self.places.setdefault(normalised(named[0]), path.name)
            self.line_places.setdefault(line.strip(), path.name)
            if not is_optional and lines is self.lines:
                self.required.add(normalised(named[0]))

    def text(self, path: Path) -> str:
        """Return the text of a file, or record an error and return an empty string.

        Undecodable bytes are replaced: a comment may be in any encoding, but names and versions are ASCII.
        """
        try:
            if os.path.isfile(path):
                return plain_bytes(read_bytes(path, "dependencies", FILE_BYTES_MAX)).decode(errors="replace")
            self._record_error(path, "it is not a file")
        except TooLarge as error:
            self._record_error(path, f"it has more than {error.limit}")
        except UnreadableFile:
            self._record_error(path, "it cannot be read")
        return ""


def _pipenv_line(name: str, spec: Any) -> str:
    table = {"version": spec} if isinstance(spec, str) else spec
    if address := table.get("git") or table.get("path") or table.get("file"):
        return f"{name} @ {address if '://' in address else f'file:{address}'}"
    extras = f"[{','.join(table['extras'])}]" if table.get("extras") else ""
    markers = [f"{key} {table[key]}" for key in ("sys_platform", "os_name", "platform_system") if key in table]
    markers += [f"({table['markers']})"] if "markers" in table else []
    bounds = re.sub(r"^\*$", "", re.sub(r"^(?=\d)", "==", table.get("version", "*")))
    return f"{name}{extras}{bounds}" + (f"; {' and '.join(markers)}" if markers else "")
