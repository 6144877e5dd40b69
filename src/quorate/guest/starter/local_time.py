"""The functions of `time` and `datetime` that depend on the local zone, for a C library that knows only UTC."""

import io
import os
import time
from datetime import UTC, date, datetime, timedelta, timezone

from . import record
from .zone import built_in, tzif

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_EPOCH, _SECOND = datetime(1970, 1, 1), timedelta(seconds=1)
_OLD_NAMES = ("EST5EDT", "CST6CDT", "MST7MDT", "PST8PDT")
_MONTH_S = 30 * 86_400
_zone: "Any" = UTC
if tzif:
    _zone = __import__("zoneinfo").ZoneInfo.from_file(io.BytesIO(tzif))
_first = _zone


def tzset() -> None:
    global _zone
    name, kind = os.environ.get("TZ"), __import__("zoneinfo").ZoneInfo
    if name is None:
        _zone = _first
    elif name in ("", "UTC", "GMT"):
        _zone = timezone(timedelta(), name or "UTC")
    elif any(map(str.isdigit, name)) and "/" not in name.partition(",")[0] and name not in _OLD_NAMES:
        block = b"TZif2" + bytes(34) + b"\1\0\0\0\1" + bytes(7)  # a file without transitions
        _zone = kind.from_file(io.BytesIO(block * 2 + f"\n{name}\n".encode()))
    else:
        _zone = kind(name.removeprefix(":"))
    year = time.gmtime().tm_year
    winter, summer = sorted((datetime(year, month, 1, tzinfo=_zone) for month in (1, 7)), key=_west_s, reverse=True)
    vars(time).update(timezone=_west_s(winter), altzone=_west_s(summer), tzname=(winter.tzname(), summer.tzname()))
    time.daylight = int(time.timezone != time.altzone)


def _west_s(moment: "Any") -> int:
    return -int(moment.utcoffset().total_seconds())


def _local() -> "Any":
    if not tzif and _zone is _first:
        record["zone"] = True
    return _zone


def _at(seconds: float) -> "Any":
    return built_in["datetime_fromtimestamp"](datetime, seconds, _local())


def localtime(seconds: float | None = None, /) -> time.struct_time:
    moment = _at((time.time() if seconds is None else seconds) // 1)
    return time.struct_time(
        (*moment.timetuple()[:8], int(bool(moment.dst())), moment.tzname(), moment.utcoffset() // _SECOND)
    )


def mktime(fields: "Any", /) -> float:
    wall_s = built_in["mktime"]((*fields[:8], 0, *fields[9:]))
    seconds = wall_s - _local().utcoffset(_EPOCH + wall_s * _SECOND) // _SECOND
    if fields[8] < 0:
        return float(seconds)
    # The caller says whether it is summer time. As in glibc, the nearest such time gives the offset.
    for months in sorted(range(-200, 201), key=abs):
        near = _at(seconds + months * _MONTH_S)
        if bool(near.dst()) == bool(fields[8]):
            return float(wall_s - near.utcoffset() // _SECOND)
    return float(seconds + (-3600 if fields[8] else 3600))


def strftime(pattern: str, fields: "Any" = None, /) -> str:
    fields = localtime() if fields is None else fields
    pieces = pattern.split("%%")
    if "%Z" in pattern:
        name = getattr(fields, "tm_zone", None) or ("" if fields[8] < 0 else _name(fields))
        pieces = [piece.replace("%Z", name) for piece in pieces]
    if "%z" in pattern:
        minutes = int((getattr(fields, "tm_gmtoff", None) or 0) / 60)
        offset = f"{'-' if minutes < 0 else '+'}{abs(minutes) // 60:02}{abs(minutes) % 60:02}"
        pieces = [piece.replace("%z", "" if fields[8] < 0 else offset) for piece in pieces]
    if "%s" in pattern:
        pieces = [piece.replace("%s", str(int(mktime(fields)))) for piece in pieces]
    return str(built_in["strftime"]("%%".join(pieces), fields))


def _name(fields: "Any") -> str:
    _local()
    return time.tzname[fields[8] > 0]


def asctime(fields: "Any" = None, /) -> str:
    return str(built_in["asctime"](localtime() if fields is None else fields))


def ctime(seconds: float | None = None, /) -> str:
    return asctime(localtime(seconds))


def date_today(cls: "type[date]") -> date:
    return cls.fromtimestamp(time.time())


def date_fromtimestamp(cls: "type[date]", timestamp: float, /) -> date:
    return cls(*_at(timestamp // 1).timetuple()[:3])


def datetime_now(cls: "type[datetime]", tz: "Any" = None) -> "Any":
    return built_in["datetime_now"](cls, tz) if tz is not None else datetime_fromtimestamp(cls, time.time())


def datetime_fromtimestamp(cls: "type[datetime]", timestamp: float, tz: "Any" = None) -> "Any":
    if tz is not None:
        return built_in["datetime_fromtimestamp"](cls, timestamp, tz)
    at = _at(timestamp)
    fields = (at.year, at.month, at.day, at.hour, at.minute, at.second, at.microsecond, None)
    return cls(*fields, fold=1) if at.fold else cls(*fields)


def datetime_timestamp(self: datetime) -> "Any":
    if self.tzinfo is not None:
        return built_in["datetime_timestamp"](self)
    wall = datetime.combine(self, datetime.time(self))
    return (wall - _EPOCH - _local().utcoffset(wall)) // _SECOND + self.microsecond / 1e6


def datetime_astimezone(self: datetime, tz: "Any" = None) -> "Any":
    convert = built_in["datetime_astimezone"]
    if self.utcoffset() is None:
        self = self.replace(tzinfo=timezone(_local().utcoffset(self)))
    if tz is None:
        there = convert(self, _local())
        tz = timezone(there.utcoffset(), there.tzname())
    return convert(self, tz)
