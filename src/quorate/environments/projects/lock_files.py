"""Reads the lock files of uv, Poetry, PDM and Pipenv, and pylock.toml.

tomllib would take a second for a lock of several megabytes, so each entry's list of files is parsed only on demand.
"""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from quorate.environments.projects.address_variables import expand_like_pipenv, hide_variables
from quorate.environments.projects.poetry_syntax import poetry_bounds, poetry_marker
from quorate.environments.projects.project import normalised
from quorate.environments.version_options import UnmetPin

_FILES = re.compile(r"(?ms)^(wheels|files) = \[$.*?^\]|^(sdist = \{|wheels = \[\{)[^\n]*[\]}]$")
_POETRY_FILES = re.compile(r'(?ms)^"?([\w.-]+)"? = (\[$.*?^\]|\[[^\n]*\])')
_GROUP_MARKER = re.compile(r"""["']([\w.-]+)["']\s+(not\s+)?in\s+(dependency_groups|extras)""")
_REQUIREMENT = re.compile(r"\s*([\w.-]+)\s*(?:\[([^\]]*)\])?[^;]*(?:;(.*))?", re.DOTALL)


class LockedNeed(NamedTuple):
    """A dependency of a locked package.

    The package needs `name` with `extras` where `marker` holds. If `extra` is set, it does so only when that extra is
    requested. Poetry also states `bounds`.
    """

    name: str
    extras: tuple[str, ...] = ()
    marker: str = ""
    extra: str = ""
    bounds: str = ""


class LockEntry(NamedTuple):
    """One package in a lock file.

    `text` has its files and hashes. `address` is empty for a package from an index, and `index_address` is empty if the
    lock names no index. The entry applies where `marker` holds. With `is_required`, it is installed even if nothing
    depends on it. `needs` is None if the lock does not list the package's dependencies.
    """

    name: str
    version: str
    text: str
    address: str = ""
    index_address: str = ""
    marker: str = ""
    is_required: bool = False
    needs: tuple[LockedNeed, ...] | None = ()

    def file_tables(self) -> list[dict[str, Any]]:
        """Return the files for which the lock has a URL or a path."""
        try:
            table = json.loads(self.text) if self.text.startswith("{") else _table_in(self.text)
            files = [*table.get("wheels", ()), *table.get("files", ()), table.get("sdist", {})]
            return [file for file in files if "://" in file.get("url", "") or isinstance(file.get("path"), str)]
        except (ValueError, TypeError, AttributeError):
            return []


class LockFile(NamedTuple):
    """A parsed lock file. `pythons` limits the version of Python. `indexes` has the name of each index by its URL."""

    path: Path
    entries: tuple[LockEntry, ...]
    pythons: str = ""
    indexes: Mapping[str, str] = {}

    def entries_for(self, holds: Callable[[str], bool]) -> dict[str, LockEntry]:
        """Return the entries whose markers hold, by package. PDM repeats a package per set of extras; these are
        merged."""
        holding = [entry for entry in self.entries if holds(entry.marker)]
        by_name: dict[str, list[LockEntry]] = {}
        for entry in holding:
            by_name.setdefault(entry.name, []).append(entry)
        entries = {}
        for name, several in by_name.items():
            entries[name] = several[0]
            if several[1:]:
                needs = (
                    need for entry in holding for need in entry.needs or () if need.name == name and not need.extra
                )
                chosen = _best_version(several, [need.bounds for need in needs if holds(need.marker)])
                entries[name] = chosen[0]._replace(needs=tuple(need for entry in chosen for need in entry.needs or ()))
        return entries


def _best_version(several: list[LockEntry], bounds: list[str]) -> list[LockEntry]:
    """Return the entries of the version that satisfies the most `bounds`, preferring the newest.

    Older Poetry locks have a version for each Python, and only the bounds in other packages distinguish them.
    """
    from packaging.specifiers import SpecifierSet  # slow to import
    from packaging.version import Version

    try:
        best = max(
            several,
            key=lambda entry: (
                sum(any(SpecifierSet(one).contains(entry.version, True) for one in each.split("|")) for each in bounds),
                Version(entry.version),
            ),
        )
    except ValueError:
        best = several[0]
    return [entry for entry in several if entry.version == best.version]


def read_lock_file(path: Path, text: str) -> LockFile:
    """Parse the text of a lock file. Raise UnmetPin if it is empty or damaged."""
    if not text.strip():  # a failed export leaves an empty file; do not run without its pins
        raise UnmetPin(
            "the file is empty, but a lock file must list the project's packages",
            field=path.name,
            fix="lock the project again, or delete the file",
        )
    is_json = path.name == "Pipfile.lock" or text.lstrip().startswith("{")
    try:
        return _settle_variables(_read_pipenv_lock(path, text) if is_json else _read_toml_lock(path, text))
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError, StopIteration) as error:
        message = f"the lock file cannot be parsed: {_describe_error(error)}"
        raise UnmetPin(message, field=path.name, fix="lock the project again") from None


def _describe_error(error: Exception) -> str:
    if isinstance(error, RecursionError):
        return "it is nested too deeply"
    if isinstance(error, KeyError):
        return f"an entry is missing {error}"
    if isinstance(error, ValueError):
        return str(error).partition(" (at ")[0].partition("\n")[0]
    return "a table or a list has the wrong type"


def _settle_variables(lock: LockFile) -> LockFile:
    """Return the lock with the variables in its URLs expanded or escaped, as its own tool would treat them.

    Only Pipenv and PDM expand variables in their locks. For other locks they are escaped, or uv would expand them.
    """
    if lock.path.name == "pdm.lock":
        return lock
    is_pipenv = lock.path.name == "Pipfile.lock"
    settle = expand_like_pipenv if is_pipenv else hide_variables
    entries = tuple(
        entry._replace(
            address=entry.address if is_pipenv else hide_variables(entry.address),
            index_address=settle(entry.index_address),
        )
        for entry in lock.entries
    )
    return lock._replace(entries=entries, indexes={settle(address): name for address, name in lock.indexes.items()})


def hashes_in(text: str) -> frozenset[str]:
    """Return the SHA-256 hashes in the text of a lock entry or of a requirement."""
    return frozenset(re.findall(r"""(?:sha256["']?\s*[:=]\s*["']?|["'])([0-9a-f]{64})\b""", text.lower()))


def address_in(source: dict[str, Any]) -> str:
    """Return the URL or path in a table that describes a package's source."""
    keys = ("path", "url", "git", "file", "directory", "editable", "virtual", "workspace")
    return next((str(source[key]) for key in keys if key in source and source[key] is not False), "")


def _read_pipenv_lock(path: Path, text: str) -> LockFile:
    """Parse a Pipfile.lock.

    The file has no dependency graph, and Pipenv installs whole sections. A section with hashes is complete.
    """
    document = json.loads(text)
    about = document.get("_meta", {})
    indexes = {source.get("name", ""): source["url"] for source in about.get("sources", ())}
    entries = []
    for section in ("default", "develop"):
        tables = document.get(section, {})
        has_hashes = any(table.get("hashes") for table in tables.values())
        others = tuple(LockedNeed(normalised(name)) for name in tables if section == "develop")
        for name, table in tables.items():
            entry = LockEntry(
                name=normalised(name),
                version=table.get("version", "").lstrip("="),
                text=json.dumps(table),
                address=address_in(table),
                index_address=indexes.get(table.get("index")) or next(iter(indexes.values()), ""),
                marker=str(table.get("markers") or ""),
                is_required=section == "default",
                needs=others if has_hashes else None,
            )
            entries.append(entry)
    first_of_each = {entry.name: entry for entry in reversed(entries)}
    requires = about.get("requires", {})
    python = str(requires.get("python_full_version") or requires.get("python_version") or "")
    return LockFile(path, tuple(first_of_each.values()), python, {url: name for name, url in indexes.items()})


def _read_toml_lock(path: Path, text: str) -> LockFile:
    text, *old_hashes = re.split(r"(?m)^\[metadata\.(?:files|hashes)\]\s*$", text)
    hashes = {normalised(name): files for name, files in _POETRY_FILES.findall("".join(old_hashes))}
    head_text, *parts = re.split(r"(?m)^[ \t]*(?=\[\[packages?\]\])", text)
    head = tomllib.loads(head_text)
    tables = [(table, json.dumps(table, default=str)) for table in head.get("packages", head.get("package", ()))]
    indexes = {}
    for part in parts:
        document = tomllib.loads(_FILES.sub("", part))
        head = document | head  # Poetry writes its metadata after the last package
        tables.append((next(iter(document.values()))[0], part))
    entries = []
    for table, part in tables:
        entry = _entry_of(table, part + hashes.get(normalised(table["name"]), ""))
        if "lock-version" in head or path.name.startswith("pylock."):
            marker = _without_groups(entry.marker, head.get("default-groups", ()))
            entry = entry._replace(marker=marker, is_required=True, needs=())
        if entry.index_address and "reference" in table.get("source", {}):
            indexes[entry.index_address] = table["source"]["reference"]
        entries.append(entry)
    pythons = head.get("requires-python") or poetry_bounds(head.get("metadata", {}).get("python-versions", "*"))
    return LockFile(path, tuple(entries), str(pythons), indexes)


def _table_in(part: str) -> Any:
    return next(iter(tomllib.loads(part).values()))[0]


def _entry_of(table: dict[str, Any], text: str) -> LockEntry:
    source: dict[str, Any] = next((table[key] for key in ("source", "archive", "directory", "vcs") if key in table), {})
    source = source or {key: table[key] for key in ("git", "path", "url") if key in table}
    is_index = source.get("type") == "legacy"
    markers = table.get("resolution-markers") or [table.get("marker") or table.get("markers") or ""]
    markers = [text for one in markers for text in (one.values() if isinstance(one, dict) else [one]) if text]
    return LockEntry(
        name=normalised(table["name"]),
        version=str(table.get("version", "")),
        text=text,
        address="" if is_index else address_in(source),
        index_address=str(source["url"] if is_index else source.get("registry") or table.get("index") or ""),
        marker=" or ".join(f"({marker})" for marker in markers),
        needs=tuple(_needs_of(table)),
    )


def _needs_of(table: dict[str, Any]) -> Iterator[LockedNeed]:
    listed = table.get("dependencies", ())
    if isinstance(listed, dict):
        yield from _poetry_needs(listed, table.get("extras", {}))
        return
    pdm_extras = table["extras"] if isinstance(table.get("extras"), list) else [""]
    groups = [*((extra, listed) for extra in pdm_extras), *table.get("optional-dependencies", {}).items()]
    for extra, needs in groups:
        for need in needs:
            if isinstance(need, str):
                yield _need_in_line(need, extra)
            else:
                extras = tuple(map(normalised, need.get("extra", ())))
                yield LockedNeed(normalised(need["name"]), extras, need.get("marker", ""), normalised(extra))


def _poetry_needs(listed: dict[str, Any], extras: dict[str, list[str]]) -> Iterator[LockedNeed]:
    for name, given in listed.items():
        wanting = [
            extra
            for extra, lines in extras.items()
            if normalised(name) in (_need_in_line(line, "").name for line in lines)
        ]
        for spec in given if isinstance(given, list) else [given]:
            table = spec if isinstance(spec, dict) else {"version": spec}
            own_extras = tuple(map(normalised, table.get("extras", ())))
            need = LockedNeed(
                normalised(name), own_extras, poetry_marker(table), "", poetry_bounds(table.get("version", "*"))
            )
            yield from (
                need._replace(extra=normalised(extra)) for extra in (wanting if table.get("optional") else [""])
            )


def _need_in_line(line: str, extra: str) -> LockedNeed:
    found = _REQUIREMENT.fullmatch(re.sub(r"^-e .*#egg=", "", line))
    if found is None:
        raise ValueError(f"{line[:60]!r} is not a requirement")
    extras = tuple(map(normalised, re.findall(r"[\w.-]+", found[2] or "")))
    return LockedNeed(normalised(found[1]), extras, (found[3] or "").strip(), normalised(extra))


def _without_groups(marker: str, default_groups: Iterable[str]) -> str:
    """Replace a marker's tests for groups and extras with their outcome for `default_groups` and no extras."""

    def decide(found: re.Match[str]) -> str:
        is_chosen = found[3] == "dependency_groups" and found[1] in default_groups
        return f"os_name {'==' if is_chosen != bool(found[2]) else '!='} 'posix'"

    return _GROUP_MARKER.sub(decide, marker)
