"""What the user has written down for a native script: in its `# /// script` block, or else in its project."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from packaging.markers import Marker
from packaging.requirements import InvalidRequirement, Requirement
from packaging.specifiers import InvalidSpecifier, SpecifierSet

from quorate.client.drafting.python.native.lock_files import LockEntry, address_in, entries_in, holds
from quorate.client.drafting.python.packages.importing_script import Importer
from quorate.client.drafting.python.packages.inline_metadata import declared, uv_table
from quorate.client.drafting.python.packages.known import HEADLESS
from quorate.client.drafting.python.packages.package import allows, name_of
from quorate.client.drafting.python.packages.project import LOCK_FILES, Project, nearest_project, normalised
from quorate.errors import InvalidField, MissingPackage
from quorate.execute.native.rootfs import PYTHON_VERSION


class DeclaredPackages:
    """All of `block` is locked; of a project, only what the script needs. `bounds` hold for any package that is locked.
    `addresses` has those that come from no index, and `options` the lines that name indexes. Raises a UserError."""

    def __init__(self, script: Importer, *, is_notebook: bool = False) -> None:
        self.block: list[str] = []
        self.bounds: dict[str, list[Requirement]] = {}
        self.addresses: dict[str, str] = {}
        self.options: list[str] = []
        self.own_indexes: dict[str, str] = {}
        """For each package that only one index may serve."""
        self.overrides: list[str] = []
        self.notes: list[str] = []
        self._entries: dict[str, LockEntry] = {}
        self._lock_name = ""
        self.is_closed = script.has_block and not is_notebook
        """Whether the block alone decides on versions, as for `uv run`."""
        self.project = nearest_project(script.folder) if script.folder and not self.is_closed else None
        self.folder = self.project.folder if self.project else script.folder
        if self.project:
            self._read_project(self.project)
        if script.has_block:
            self._read_block(script)

    @property
    def names(self) -> list[str]:
        listed = self.project.lines if self.project else {}
        return [HEADLESS.get(name, name) for name in dict.fromkeys((*self.block, *listed, *self._entries))]

    def allows(self, name: str, version: str) -> bool:
        return all(allows(bound, version) for bound in self.bounds.get(name, ()))

    def hashes(self, name: str, version: str) -> tuple[str, str]:
        """The user's file that has hashes for this version, and its text on them. Both are empty without one."""
        if self.project and name in self.project.hashes and self.allows(name, version):
            return self.project.places.get(name, "requirements.txt"), self.project.hashes[name]
        entry = self._entries.get(name)
        return (self._lock_name, entry.text) if entry and entry.version == version else ("", "")

    def _read_block(self, script: Importer) -> None:
        needs, pythons = declared(script.path, script.source)
        if not _allows_ours(pythons):
            what = f"{pythons} excludes the runtime native, which is Python {PYTHON_VERSION}"
            raise MissingPackage(what, field="requires-python", fix=f"allow {PYTHON_VERSION}")
        for need in needs:
            is_own = script.folder and os.path.isfile(script.folder / need.name / "__init__.py")
            is_own = is_own or name_of(need) in map(normalised, script.own)
            if holds(need.marker) and not is_own and name_of(need) != "quorate":
                self.block.append(self._add(need))
        self._read_uv_table(uv_table(script.path, script.source), script.path)
        if script.folder:
            self._read_lock(Project(script.folder), (f"{Path(script.path).name}.lock",))

    def _read_project(self, project: Project) -> None:
        for name in (*project.lines, *project.constraints):
            if name == project.name:  # an extra such as `all` names the others, with their tools for tests and docs
                continue
            for line in (*project.lines.get(name, ()), *project.constraints.get(name, ())):
                self._add_line(line, project.places[name])
        self.options += project.options
        self._read_uv_table(project.uv_table, "pyproject.toml")
        self._read_lock(project, LOCK_FILES)
        self.notes += [f"{path.name} is not read in full: {reason}" for path, reason in project.faults[:1]]
        try:
            is_allowed = _allows_ours(SpecifierSet(project.pythons))
        except InvalidSpecifier:
            is_allowed = False
        if not is_allowed:
            self.notes.append(f"pyproject.toml asks for Python {project.pythons}; the script runs on {PYTHON_VERSION}")

    def _read_lock(self, project: Project, names: tuple[str, ...]) -> None:
        path = next((project.folder / name for name in names if os.path.isfile(project.folder / name)), None)
        if path is None:
            return
        self._lock_name = path.name
        self._entries = entries_in(path, project.text(path))
        for name, entry in self._entries.items():
            if entry.address:
                self._add_address(name, entry.address)
            elif self.allows(HEADLESS.get(name, name), entry.version):
                self._add_line(f"{name}=={entry.version}", path.name)
            else:
                self.notes.append(f"{path.name} is out of date, so its {name} {entry.version} does not count")

    def _read_uv_table(self, table: Any, place: str) -> None:
        try:
            for index in table.get("index", ()):
                if not index.get("explicit"):
                    self.options.append(f"{'--default-index' if index.get('default') else '--index'}={index['url']}")
            indexes = {index.get("name"): index["url"] for index in table.get("index", ())}
            for name, given in table.get("sources", {}).items():
                self._add_sources(normalised(name), given if isinstance(given, list) else [given], indexes)
            for line in table.get("constraint-dependencies", ()):
                self._add_line(line, place)
            self.overrides += [str(Requirement(line)) for line in table.get("override-dependencies", ())]
            if "exclude-newer" in table:
                self.options.append(f"--exclude-newer={table['exclude-newer']}")
        except (AttributeError, TypeError, LookupError, ValueError):
            raise MissingPackage("[tool.uv] has an entry of a wrong form", field=place, fix="correct it") from None
        if self.folder is None and table.keys() & {"index", "override-dependencies"}:
            raise InvalidField("this script may not name an index or overrides", field=place, fix="leave out [tool.uv]")

    def _add_sources(self, name: str, sources: list[Any], indexes: dict[str, str]) -> None:
        for source in sources:
            if "marker" not in source or holds(Marker(source["marker"])):
                self._add_address(name, address_in(source))
                if "index" in source:
                    self.own_indexes.setdefault(name, indexes[source["index"]])

    def _add_line(self, line: str, place: str) -> None:
        try:
            need = Requirement(line)
        except InvalidRequirement:
            self.notes.append(f"{place}: {line.partition('@')[0][:60]!r} is no requirement, and limits no version")
            return
        if holds(need.marker):
            self._add(need)

    def _add(self, need: Requirement) -> str:
        name = HEADLESS.get(name_of(need), name_of(need))
        self.bounds.setdefault(name, []).append(need)
        self._add_address(name, need.url or "")
        return name

    def _add_address(self, name: str, address: str) -> None:
        if not address:
            return
        if self.folder is None:
            raise InvalidField(f"{name} is given by an address", field="dependencies", fix="give its name alone")
        address = re.sub(r"^file:(//)?(/\$\{PROJECT_ROOT\}/)?", "", address)
        path, mark, fragment = address.partition("#")
        is_remote = "://" in address
        self.addresses[name] = address if is_remote else (self.folder / unquote(path)).as_uri() + mark + fragment


def _allows_ours(pythons: SpecifierSet) -> bool:
    """A bound on the patch release does not count."""
    return any(pythons.filter(f"{PYTHON_VERSION}.{patch}" for patch in range(40)))
