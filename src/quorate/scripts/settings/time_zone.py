"""Finds the user's time zone as the C library would, in the form of a TZif file (RFC 8536)."""

from __future__ import annotations

import io
import os
import struct
import time
from datetime import datetime, timedelta
from typing import NamedTuple

from quorate.errors import InvalidField

LOCAL_FILE = "/etc/localtime"
TZIF_BYTES_MAX = 1 << 16
_UTC_NAMES = ("", "UTC", "UTC0", "Etc/UTC")
_YEAR_S = 31_557_600


class Zone(NamedTuple):
    """A time zone as a TZif file. `constants` has the values of time.timezone, altzone, daylight and tzname."""

    tzif: bytes
    constants: dict[str, object]


def zone_of(given: str | None = None) -> Zone | None:
    """Return the zone that this value of TZ names, or else that of this process; None for UTC. Raises InvalidField."""
    name = os.environ.get("TZ", LOCAL_FILE) if given is None else given
    path = name.removeprefix(":")
    if path == LOCAL_FILE and (not os.path.exists(path) or os.path.realpath(path).endswith("/UTC")):
        return None
    if path in _UTC_NAMES:
        return None
    from zoneinfo import ZoneInfo  # a user in UTC should not wait for it

    try:
        tzif = _file_of(path) or _of_rule(path)
        if not tzif.endswith(b"\n"):  # zoneinfo would look for the end of a cut file forever
            raise ValueError(path)
        zone = ZoneInfo.from_file(io.BytesIO(tzif))
    except (ValueError, AssertionError, struct.error):
        fix = "pass a known zone, such as --env TZ=Europe/Berlin"
        raise InvalidField(f"TZ={name[:60]} is not a time zone that this machine knows", field="env", fix=fix) from None
    january_s = time.time() // _YEAR_S * _YEAR_S
    seasons = [datetime.fromtimestamp(january_s + half * _YEAR_S / 2, zone) for half in (0, 1)]
    winter, summer = sorted(seasons, key=_west_s, reverse=True)
    names = (winter.tzname(), summer.tzname())
    if names == ("UTC", "UTC"):
        return None
    west_s = _west_s(winter)
    summer_west_s = _west_s(summer)
    daylight = int(west_s != summer_west_s)
    return Zone(tzif, {"timezone": west_s, "altzone": summer_west_s, "daylight": daylight, "tzname": names})


def utc_zone() -> Zone:
    return Zone(_of_rule("UTC0"), {})


def _west_s(moment: datetime) -> int:
    return -int((moment.utcoffset() or timedelta()).total_seconds())


def _file_of(name: str) -> bytes:
    from importlib.util import find_spec
    from zoneinfo import TZPATH

    package = find_spec("tzdata")
    packaged = os.path.join(os.path.dirname(package.origin), "zoneinfo") if package and package.origin else None
    for folder in filter(None, (os.environ.get("TZDIR"), *TZPATH, packaged)):
        path = os.path.join(folder, name)
        if os.path.isfile(path) and os.access(path, os.R_OK):
            with open(path, "rb") as file:
                return file.read(TZIF_BYTES_MAX)
    return b""


def _of_rule(rule: str) -> bytes:
    """Build a TZif file without transitions for a POSIX rule such as CET-1CEST,M3.5.0,M10.5.0/3."""
    if not any(map(str.isdigit, rule)):
        raise ValueError(rule)
    block = b"TZif2" + bytes(15) + struct.pack(">6l", 0, 0, 0, 0, 1, 1) + bytes(7)
    return block * 2 + f"\n{rule}\n".encode()
