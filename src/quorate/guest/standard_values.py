"""Dates, decimals, counters and other values of the standard library, as plain parts."""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict
from datetime import date, datetime, time, timedelta, timezone

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_FACTORIES = (None, int, float, str, list, set, dict, Counter)


def exactly(kind: type, part: Any) -> Any:
    """Constructors take many types, and some make a gigabyte of a small number. So each part has one type."""
    if type(part) is not kind:
        raise TypeError(f"a part is no {kind.__name__}")
    return part


def taken_apart(value: Any) -> tuple[str, dict[str, Any]] | None:
    kind = type(value)
    name, library = kind.__name__, kind.__module__.partition(".")[0]
    if kind in (datetime, time):
        return name, {"text": value.replace(tzinfo=None).isoformat(), "tzinfo": value.tzinfo, "fold": value.fold}
    if kind is timedelta:
        return name, {"days": value.days, "seconds": value.seconds, "microseconds": value.microseconds}
    if kind is timezone:
        return name, {"offset": value.utcoffset(None)}
    if kind is bytearray:
        return name, {"data": bytes(value)}
    if kind in (Counter, OrderedDict):
        return name, {"items": dict(value)}
    if kind is defaultdict and value.default_factory in _FACTORIES:
        return name, {"items": dict(value), "factory": _FACTORIES.index(value.default_factory)}
    if kind is range:
        return name, {"start": value.start, "stop": value.stop, "step": value.step}
    if kind in (date, complex) or f"{library}.{name}" in ("decimal.Decimal", "zoneinfo.ZoneInfo", "pathlib.PosixPath"):
        return name, {"text": str(value)}
    return None


def _decimal(text: str) -> object:
    from decimal import Decimal

    return Decimal(exactly(str, text))


def _zone(text: str) -> object:
    from zoneinfo import ZoneInfo

    return ZoneInfo(exactly(str, text))


def _path(text: str) -> object:
    from pathlib import Path

    return Path(exactly(str, text))


def _range(start: int, stop: int, step: int) -> range:
    if any(exactly(int, number).bit_length() > 1024 for number in (start, stop, step)):
        raise ValueError("a range is too long to measure")
    return range(start, stop, step)


MAKERS: dict[str, Any] = {
    "date": lambda text: date.fromisoformat(text),
    "datetime": lambda text, tzinfo, fold: datetime.fromisoformat(text).replace(tzinfo=tzinfo, fold=fold),
    "time": lambda text, tzinfo, fold: time.fromisoformat(text).replace(tzinfo=tzinfo, fold=fold),
    "timedelta": timedelta,
    "timezone": timezone,
    "complex": lambda text: complex(exactly(str, text)),
    "bytearray": lambda data: bytearray(exactly(bytes, data)),
    "Counter": lambda items: Counter(exactly(dict, items)),
    "OrderedDict": lambda items: OrderedDict(exactly(dict, items)),
    "defaultdict": lambda items, factory: defaultdict(_FACTORIES[factory], exactly(dict, items)),
    "range": _range,
    "Decimal": _decimal,
    "ZoneInfo": _zone,
    "PosixPath": _path,
}
