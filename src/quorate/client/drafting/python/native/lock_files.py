"""Reads pylock.toml, uv.lock and poetry.lock. Such a file can have megabytes, which tomllib would read for a second. So
only the first lines of each entry are parsed, and its files stay text."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path
from typing import Any, NamedTuple

from packaging.markers import Marker

from quorate.client.drafting.python.packages.project import normalised
from quorate.errors import MissingPackage
from quorate.execute.native.rootfs import PYTHON_VERSION

_JOB = {
    "python_version": PYTHON_VERSION,
    "python_full_version": f"{PYTHON_VERSION}.0",
    "implementation_name": "cpython",
    "platform_python_implementation": "CPython",
    "os_name": "posix",
    "sys_platform": "linux",
    "platform_system": "Linux",
    "platform_machine": "x86_64",
}
_FILES = re.compile(r"(?ms)^(wheels|files|dependencies) = \[$.*?^\]|^(sdist = \{|wheels = \[\{)[^\n]*[\]}]$")


class LockEntry(NamedTuple):
    """`text` has its files and hashes. `address` is empty for a package of an index."""

    version: str
    address: str
    text: str


def holds(marker: Marker | None, extras: frozenset[str] = frozenset()) -> bool:
    """Whether it does in a native job."""
    return marker is None or any(marker.evaluate({**_JOB, "extra": extra}) for extra in ("", *extras))


def entries_in(path: Path, text: str) -> dict[str, LockEntry]:
    """By package. Of several versions, that for a native job counts. Raises MissingPackage."""
    entries: dict[str, LockEntry] = {}
    try:
        head, *parts = re.split(r"(?m)^[ \t]*(?=\[\[packages?\]\])", text)
        tomllib.loads(head)
        for part in parts:
            (table,) = next(iter(tomllib.loads(_FILES.sub("", part)).values()))
            name = normalised(table["name"])
            if name not in entries or _is_for_job(table):
                entries[name] = LockEntry(str(table.get("version", "")), _address(table), part)
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as fault:
        reason = str(fault).partition(" (at ")[0].partition("\n")[0]
        raise MissingPackage(f"cannot be read: {reason}", field=path.name, fix="lock the project again") from None
    return entries


def _is_for_job(table: dict[str, Any]) -> bool:
    markers = table.get("resolution-markers") or [table.get("marker") or table.get("markers")]
    return any(isinstance(marker, str) and holds(Marker(marker)) for marker in markers)


def _address(table: dict[str, Any]) -> str:
    source: dict[str, Any] = next((table[key] for key in ("source", "archive", "directory", "vcs") if key in table), {})
    return "" if source.get("type") == "legacy" else address_in(source)


def address_in(source: dict[str, Any]) -> str:
    """Of a table that says where a package comes from."""
    keys = ("path", "url", "git", "directory", "editable", "virtual", "workspace")
    return next((str(source[key]) for key in keys if key in source), "")
