"""Finds where two runs of one program differ, and the likely cause. The bytes come from untrusted providers, so every
search is bounded, and every excerpt is short and printable."""

from __future__ import annotations

import math
import re
import sys
from collections.abc import Iterator
from itertools import chain
from pprint import pformat
from typing import Literal, NamedTuple

from quorate.client.results.array_elements import Element
from quorate.client.results.chunk_ends import runs_of_chunk
from quorate.client.results.large_files import LargeContent, hash_content, list_contents
from quorate.errors import MalformedBytes
from quorate.files.file_formatting import printable
from quorate.guest.calling import RAISED, RETURNED
from quorate.guest.chunks import ENDS
from quorate.guest.values import UnknownClass, unpack
from quorate.model.runs.trap import RunStatus
from quorate.model.units import KIB, MIB

LikelyCause = Literal["order", "digits", "time", "address", "binary", "memory", "fuel", "unknown"]
SHOWN_CHARACTERS = 40
PATH_CHARACTERS = 80
NEAR_BYTES = 200
"""How many bytes of a line are searched for a cause, on each side of the difference."""
SORTED_LINES_MAX = 2_000_000
LAST_DIGITS = 1e-4
"""The relative error that rounding explains, even in 32-bit floats. Only messages use it: a vote is exact."""

_NUMBER = re.compile(r"-?\d+\.\d+(?:[eE][-+]?\d+)?|-?\d+[eE]-\d+")
_ADDRESS = re.compile(r"0x[0-9a-fA-F]{6,}")
_CLOCK = re.compile(r"\d+:\d\d(?::\d\d(?:\.\d+|,\d{3} )?)?|\b1\d{9}(?:\.\d+|\d{3}|\d{9})\b")
_DURATION = re.compile(
    r"\d[\d.]*(?:e-\d+)? ?(?:[mnuµ]?s|secs?|seconds?|min|minutes?|\w{1,5}/s)\b"
    r"|(?:time|took|elapsed|duration|seconds)\D{1,12}[\d.]+(?:e-\d+)?",
    re.IGNORECASE,
)
_LIMITS: dict[str, tuple[str, LikelyCause]] = {
    RunStatus.MEMORY_LIMIT: ("the memory limit", "memory"),
    RunStatus.OUT_OF_FUEL: ("the limit of processor time", "fuel"),
}


class RunDifference(NamedTuple):
    said: str  # the description for the user
    cause: LikelyCause = "unknown"


def run_differences(one: Element, other: Element) -> Iterator[RunDifference]:
    """Yield the differences between two runs. If they ran a chunk (a group of function calls, whose outcomes are in the
    file `ENDS`), compare each call first."""
    if ENDS in one.files and ENDS in other.files:
        try:
            chunks = [runs_of_chunk(each, b"", sys.maxsize) for each in (one, other)]
        except MalformedBytes:
            chunks = []
        for first, second in zip(*chunks, strict=False):
            where = f"in call {first.element.place} of the chunk, " if len(chunks[0]) > 1 else ""
            logs = byte_differences("the log", first.log, second.log)
            for found in chain(_differences(first.element, second.element), logs):
                yield found._replace(said=where + found.said)
    yield from _differences(one, other)


def _differences(one: Element, other: Element) -> Iterator[RunDifference]:
    """Yield the differences in status, files, output and record. The status is first, as it explains the others."""
    if one.status != other.status and (reached := sorted(_LIMITS.keys() & {one.status, other.status})):
        limit, cause = _LIMITS[reached[0]]
        yield RunDifference(f"only some providers reached {limit}", cause)
    if (one.status, one.exit_code) != (other.status, other.exit_code):
        yield RunDifference(
            f"the run ended with {_describe_end(one)} at one provider, and with {_describe_end(other)} at another"
        )
    first = list_contents(one.files)
    second = list_contents(other.files)
    for path in sorted(first.keys() | second.keys()):
        name = {RETURNED: "the returned value", RAISED: "the error"}.get(path, printable(path[-PATH_CHARACTERS:]))
        if path not in one.files or path not in other.files:
            yield RunDifference(f"only some providers wrote {name}")
            continue
        if isinstance(first[path], LargeContent) or isinstance(second[path], LargeContent):
            if hash_content(first[path]) != hash_content(second[path]):
                yield RunDifference(f"the large file {name} has another digest at one provider than at another")
            continue
        if path in (RETURNED, RAISED) and one.files[path] != other.files[path]:
            yield from byte_differences(name, _as_text(one.files[path]), _as_text(other.files[path]))
        yield from byte_differences(name, one.files[path], other.files[path])
    yield from byte_differences("the output", one.written, other.written)
    if one.record != other.record:
        yield RunDifference("the script looked for other files or variables at one provider than at another")


def _describe_end(run: Element) -> str:
    if run.status in (RunStatus.SUCCESS, RunStatus.NONZERO_EXIT):
        return f"exit code {run.exit_code}"
    return printable(run.status[:SHOWN_CHARACTERS].replace("_", " "))


def _as_text(packed: bytes) -> bytes:
    """Format a function's packed value with one item on each line. The text is empty if it is large or unreadable."""
    try:
        text = pformat(unpack(packed), width=1, sort_dicts=False) if len(packed) <= MIB else ""
    except (ImportError, UnknownClass, ValueError, RecursionError):
        return b""
    return "\n".join(line.strip(" ,[](){}") for line in text.split("\n")).encode(errors="replace")


def byte_differences(name: str, one: bytes, other: bytes) -> Iterator[RunDifference]:
    """Yield the first difference between two byte strings, if any. `name` is what the message calls them."""
    if one == other:
        return
    place = count_common_bytes(one, other)
    if b"\0" in one or b"\0" in other:
        yield RunDifference(f"{name} is binary, and differs from byte {place + 1:,} on", "binary")
    elif len(one) == len(other) and _sorted_lines(one) == _sorted_lines(other):
        yield RunDifference(f"{name} has the same lines in another order", "order")
    else:
        what, cause = _guess_cause(text_near(one, place, NEAR_BYTES), text_near(other, place, NEAR_BYTES))
        shown = " and ".join(f'"{printable(text_near(data, place, SHOWN_CHARACTERS // 2))}"' for data in (one, other))
        line = one.count(b"\n", 0, place) + 1
        yield RunDifference(f"line {line:,} of {name} {what}: {shown}", cause)


def count_common_bytes(one: bytes, other: bytes) -> int:
    """Return the length of the common prefix of two byte strings, which must differ."""
    place = 0
    for step in (64 * KIB, 256, 1):
        while one[place : place + step] == other[place : place + step]:
            place += step
    return place


def _sorted_lines(data: bytes) -> list[bytes]:
    return sorted(data.split(b"\n", SORTED_LINES_MAX))


def text_near(data: bytes, place: int, reach: int) -> str:
    """Return the part of the line around `place`."""
    before = data[max(0, place - reach) : place].rpartition(b"\n")[2]
    after = data[place : place + reach].partition(b"\n")[0]
    text = (before + after).decode(errors="replace").rstrip("\r")
    return text.rstrip("\ufffd") if len(after) == reach else text  # the limit may have cut a character in two


def _guess_cause(one: str, other: str) -> tuple[str, LikelyCause]:
    if one == other:
        return "ends in another way", "unknown"
    place = next((at for at, pair in enumerate(zip(one, other, strict=False)) if pair[0] != pair[1]), None)
    place = min(len(one), len(other)) if place is None else place

    def there(pattern: re.Pattern[str]) -> list[str]:
        """Return each line's match of `pattern` at the difference, or [] unless both exist and differ."""
        found = [
            next((match[0] for match in pattern.finditer(line) if match.start() <= place <= match.end()), "")
            for line in (one, other)
        ]
        return found if all(found) and found[0] != found[1] else []

    if sorted(re.findall(r"[\w.]+|\S", one)) == sorted(re.findall(r"[\w.]+|\S", other)) and len(one) == len(other):
        return "has the same items in another order", "order"
    if there(_ADDRESS):
        return "has a memory address", "address"
    rel_tol = 1e-14 if there(_CLOCK) else LAST_DIGITS  # two readings of a clock are always close
    if (pair := there(_NUMBER)) and math.isclose(float(pair[0]), float(pair[1]), rel_tol=rel_tol, abs_tol=1e-9):
        return "differs in the last digits", "digits"
    if there(_CLOCK) or there(_DURATION):
        return "has a time or a duration", "time"
    return "differs", "unknown"
