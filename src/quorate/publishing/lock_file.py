"""Reads and writes `quorate.lock`, which records a project's results, packages and published starts for all its copies.

Each entry is one line of TOML that can be read alone, and an empty line separates it from the next. So git merges
changes to different entries, and a file with conflict markers yields the entries of both sides.

The file is untrusted input. It contains no URLs, and no entry counts as evidence that a step has run.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, TypeAlias

import msgspec

from quorate.bundle.format import Sha256
from quorate.errors import BadText, UnreadableFile
from quorate.files.project_files import LOCK_FILE
from quorate.files.replacement import open_replacement
from quorate.files.saved_text import read_text
from quorate.model.runs.run_settings import CLOCK_MS_MAX, Readings
from quorate.model.units import KIB, MIB
from quorate.texts.strict_parsers import read_toml, typed

FORMAT = 2
"""Format 1 lacks `common_clock_ms` and `start`."""
BYTES_MAX = 32 * MIB
LINE_BYTES_MAX = 256 * KIB
_HEADING = "# Quorate writes this file. Commit it, so that every copy of the project knows its results and packages."
_IGNORED_LINE = re.compile(r"\s*(#|$)|<{7}|\|{7}|={7}|>{7}")
_REPAIR = f"correct or delete that line, or restore the file with git checkout {LOCK_FILE}"
ZONE_NAME = r"\A(?![/:]|.*\.\.)[\w+,.:<>/-]{0,100}\Z"
"""Matches a time zone name or a POSIX TZ rule, but no path that leaves the zoneinfo directory."""
Name: TypeAlias = Annotated[str, msgspec.Meta(min_length=1, max_length=4096, pattern=r"\A[^\x00]*\Z")]

ClockMs: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=CLOCK_MS_MAX)]


class Result(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A file that the script `step` has written. `arguments` is a prefix of the digest of the script's arguments."""

    step: Name
    sha256: Sha256
    arguments: Annotated[str, msgspec.Meta(pattern=r"\A([0-9a-f]{8})?\Z")] = ""


class PublishedStart(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The `seed` and the clock with which a bundle has the `result` of the script `step`. Each is empty if the user
    has named it. They apply while the step reads the files in `read`, and those and its packages have the digest
    `inputs`."""

    step: Name
    seed: Annotated[str, msgspec.Meta(pattern=r"\A([0-9a-f]{64})?\Z")]
    clock_ms: ClockMs
    inputs: Sha256
    result: Sha256
    read: list[Name]
    readings: Readings = b""


class Entries(msgspec.Struct, forbid_unknown_fields=True):
    """The entries of a file, or of one line.

    `steps` are the scripts that the saved command has or has had. `folder` has the step that created each directory of
    results. `project_packages` defines and checks the tables in `packages`. `common_clock_ms` is that of the record.
    """

    format: int | None = None
    time_zone: Annotated[str, msgspec.Meta(pattern=ZONE_NAME)] = ""
    steps: list[Name] = []
    folder: dict[Name, Name] = {}
    packages: dict[Name, dict[str, Any]] = {}
    result: dict[Name, Result] = {}
    start: dict[Name, PublishedStart] = {}
    common_clock_ms: ClockMs = 0


def read_lock() -> list[Entries]:
    """Return the lines of the lock, or none if there is no file. Raises a UserError for any other content."""
    return parse_lock(_read_file()) if os.path.lexists(LOCK_FILE) else []


def parse_lock(text: str) -> list[Entries]:
    """Return each line of a lock. After a conflicting merge, several may have the same name."""
    lines = []
    for number, line in enumerate(text.split("\n"), 1):
        if _IGNORED_LINE.match(line):
            continue
        place = f"{LOCK_FILE}, line {number}"
        try:
            entries = typed(read_toml(line.encode(), place, bytes_max=LINE_BYTES_MAX), Entries, place)
        except BadText as error:
            raise BadText(error.message, field=place, limit=error.limit, fix=_REPAIR) from None
        if entries.format not in (None, 1, FORMAT):
            raise BadText("the lock has a format that this version cannot read", field=place, fix="upgrade Quorate")
        lines.append(entries)
    if lines and lines[0].format is None:
        raise BadText("the lock does not begin with its format", field=LOCK_FILE, fix=f"add format = {FORMAT}")
    return lines


def format_lock(entries: Entries) -> str:
    return "\n\n".join([f"{_HEADING}\nformat = {FORMAT}", *_format_lines(entries)]) + "\n"


def write_lock(entries: Entries) -> None:
    """Write the lock, unless it has this content already. Raises OSError or a UserError."""
    text = format_lock(entries)
    if os.path.lexists(LOCK_FILE) and _read_file() == text:
        return
    if len(text.encode()) > BYTES_MAX:
        raise BadText("the project has too many results", field=LOCK_FILE)
    parse_lock(text)  # a file that the next run would refuse must never be written
    with open_replacement(Path(LOCK_FILE)) as file:
        file.write(text.encode())


def _read_file() -> str:
    if os.path.islink(LOCK_FILE) or not os.path.isfile(LOCK_FILE):  # opening a pipe would block
        raise UnreadableFile(f"{LOCK_FILE} is not a regular file", fix="remove or rename it")
    return read_text(LOCK_FILE, "", BYTES_MAX, f"restore the file with git checkout {LOCK_FILE}")


def _format_lines(entries: Entries) -> Iterator[str]:
    if entries.time_zone:
        yield f"time_zone = {_format_value(entries.time_zone)}"
    if entries.common_clock_ms:
        yield f"common_clock_ms = {entries.common_clock_ms}"
    if entries.steps:
        yield f"steps = {_format_value(sorted(set(entries.steps)))}"
    for section in ("folder", "packages", "result", "start"):
        for name, value in sorted(msgspec.to_builtins(getattr(entries, section)).items()):
            yield f"{section}.{_format_value(name)} = {_format_value(value)}"


def _format_value(value: object) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key} = {_format_value(item)}" for key, item in value.items()) + " }"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_format_value, value))}]"
    # TOML spells strings, numbers and booleans as JSON does, except that it forbids a bare DEL.
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
