"""Parses untrusted TOML and JSON strictly, so that two programs cannot interpret one document differently.

It refuses duplicate keys, NaN, infinities, integers beyond 64 bits, deep nesting, and strings with NUL or a lone
surrogate. The CEL library mishandles such strings: for example, it truncates a string at its first NUL.
"""

from __future__ import annotations

import json
import math
import re
import tomllib
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, TypeVar

import msgspec

from quorate.errors import BadText, QuorateError

TEXT_BYTES_MAX = 65_536
DEPTH_MAX = 32
_UNITS_MS = {"s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000, "y": 31_622_400_000}
"""A year counts as 366 days, so that a retention period is never shorter than in the calendar."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)", re.ASCII)
_LONG_KEY = re.compile(
    rf"(?:^[ \t\[]*+|[{{,][ \t]*+)(?:(?:[\w-]++|\"(?:[^\"\\\n]|\\.)*+\"|'[^'\n]*+')[ \t]*+\.[ \t]*+){{{DEPTH_MAX}}}",
    re.M,
)
_T = TypeVar("_T")
Refusal = type[QuorateError]


def read_toml(data: bytes, name: str, error: Refusal = BadText, bytes_max: int = TEXT_BYTES_MAX) -> dict[str, Any]:
    """Parse a TOML document. On failure, raise `error` with `name` as its field."""
    text = _text(data, name, error, bytes_max)
    try:
        if _LONG_KEY.search(text):  # tomllib takes quadratic time and memory for the parts of a dotted key
            raise RecursionError
        table = tomllib.loads(text)
        require_plain(table)
    except RecursionError:
        raise error("the document is nested too deeply", field=name, limit=f"{DEPTH_MAX} levels") from None
    except ValueError as exc:
        raise error(f"the document is not valid TOML: {str(exc)[:200]}", field=name) from None
    return table


def read_json(data: bytes, name: str, error: Refusal = BadText, bytes_max: int = TEXT_BYTES_MAX) -> Any:
    text = _text(data, name, error, bytes_max)
    try:
        value = json.loads(text, object_pairs_hook=_object)
        require_plain(value)
    except RecursionError:
        raise error("the document is nested too deeply", field=name, limit=f"{DEPTH_MAX} levels") from None
    except ValueError as exc:
        raise error(f"the document is not strict JSON: {str(exc)[:200]}", field=name) from None
    return value


def json_bytes(value: object) -> bytes:
    """Encode a value as one line of JSON with sorted keys."""
    return msgspec.json.encode(value, order="sorted")


def typed(value: object, kind: type[_T], name: str, error: Refusal = BadText) -> _T:
    """Convert `value` to the type `kind`. On failure, raise `error` with the name of the invalid key."""
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as exc:
        reason, _, place = str(exc).partition(" - at `$")
        reason = reason.replace("Object contains unknown field", "unknown key")
        reason = reason.replace("Object missing required field", "missing key")
        key = place.strip("`.")[:100]
        reason, fix = reason[0].lower() + reason[1:200], "" if key else _key_fix(reason, value, kind)
        raise error(reason, field=f"{name}: {key}" if key else name, fix=fix) from None


def _key_fix(reason: str, value: object, kind: type) -> str:
    """Return advice that lists all missing or allowed keys, so that the user can correct them in one attempt."""
    if not (isinstance(value, Mapping) and isinstance(kind, type) and issubclass(kind, msgspec.Struct)):
        return ""
    fields = msgspec.structs.fields(kind)
    if reason.startswith("missing key"):
        return "add " + ", ".join(one.encode_name for one in fields if one.required and one.encode_name not in value)
    return "use only " + ", ".join(one.encode_name for one in fields) if reason.startswith("unknown key") else ""


def require_plain(value: object, depth: int = 0) -> None:
    """Raise ValueError for a value that programs interpret differently, and RecursionError for deep nesting."""
    if depth > DEPTH_MAX:
        raise RecursionError
    if isinstance(value, str):
        if "\0" in value or (not value.isascii() and re.search("[\ud800-\udfff]", value)):
            raise ValueError("a string has NUL or half a character")
    elif isinstance(value, float):
        if not math.isfinite(value):
            raise ValueError("NaN and infinity are no numbers")
    elif isinstance(value, int):
        if not -(1 << 63) <= value < 1 << 63:
            raise ValueError("an integer has more than 64 bits")
    elif isinstance(value, Mapping | list | tuple):
        for each in (*value, *value.values()) if isinstance(value, Mapping) else value:
            require_plain(each, depth + 1)


def span_ms(text: str, field: str, error: Refusal = BadText) -> int:
    found = re.fullmatch(r"([1-9][0-9]{0,5})([smhdwy])", text)
    if not found or int(found[1]) * _UNITS_MS[found[2]] > 200 * _UNITS_MS["y"]:
        fix = 'write a number and s, m, h, d, w or y, such as "2h"'
        raise error(f"{text[:40]!r} is not a valid duration", field=field, limit="200y", fix=fix)
    return int(found[1]) * _UNITS_MS[found[2]]


def ms_of(moment: datetime) -> int:
    return (moment - _EPOCH) // timedelta(milliseconds=1)


def moment_of(at_ms: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=at_ms)


def time_ms(text: object, field: str, error: Refusal = BadText) -> int:
    """Parse an RFC 3339 time, which must include its zone, into milliseconds since 1970."""
    try:
        if isinstance(text, str) and _TIME.fullmatch(text):
            return ms_of(datetime.fromisoformat(text).astimezone(UTC))
    except (ValueError, OverflowError):
        pass
    raise error(f"{str(text)[:40]!r} is not a valid time", field=field, fix="write it like 2030-06-01T06:00:00Z")


def time_text(at_ms: int) -> str:
    moment = moment_of(at_ms)
    return moment.isoformat(timespec="milliseconds" if at_ms % 1000 else "seconds").replace("+00:00", "Z")


def _text(data: bytes, name: str, error: Refusal, bytes_max: int) -> str:
    if len(data) > bytes_max:
        raise error(
            f"the document has {len(data):,} bytes, which is too large", field=name, limit=f"{bytes_max:,} bytes"
        )
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise error("the document is not UTF-8", field=name) from None


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, value in pairs:
        if key in found:
            raise ValueError(f"the key {key[:60]!r} is given twice")
        found[key] = value
    return found
