"""Parses the dates and times that users type. It never guesses a missing year, or the order of day and month."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta

from quorate.client.user_text.typed_numbers import CHARACTERS_MAX, span_ms
from quorate.errors import InvalidField

JUST_PAST = timedelta(hours=6)
"""When booking, a time of day at most this far in the past counts as a mistake. An earlier one means tomorrow."""

_DAYS_FROM_TODAY = {"YESTERDAY": -1, "TODAY": 0, "TOMORROW": 1}
_NUMERIC_DATES = ("%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d", "%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y", "%d-%m-%Y", "%m-%d-%Y")
_NAMED_DATES = ("%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y", "%d-%b-%Y", "%a %d %b %Y", "%a %b %d %Y")
_CLOCK = re.compile(
    r"(?:^| |(?<=\d)T)(?P<hour>\d\d?)(?P<rest>:\d\d(?::\d\d(?:\.\d+)?)?|(?= ?[AP]M))"
    r"(?: ?(?P<half>[AP])M)?(?: ?(?P<zone>Z|UTC|GMT|[+-]\d\d(?::?\d\d)?))?(?= |$)"
)


def typed_time(text: str, name: str, now: datetime, booked_from: datetime | None = None) -> datetime:
    """Parse an absolute or relative time, or raise InvalidField.

    For a reservation (`booked_from` is set), times are local, and a duration such as `2h` counts forward from
    `booked_from`. Otherwise times are in UTC, like the logs, and such a duration counts back from `now`.
    """
    words = " ".join(text.split())
    with suppress(ValueError, OverflowError):
        if len(words) <= CHARACTERS_MAX:
            moment = _relative(words, name, now, booked_from) or _absolute(words.upper(), name, now, booked_from)
            if 1970 <= moment.year < 6000:
                return moment
    fix = "write it like 2027-03-01, 2027-03-01T12:00Z, 18:00, +2h or '2d ago'"
    raise InvalidField(
        f"{text[:40]!a} is not a valid date or time", field=name, limit="the years 1970 to 5999", fix=fix
    )


def _relative(text: str, name: str, now: datetime, booked_from: datetime | None) -> datetime | None:
    if text.lower() == "now":
        return now
    found = re.fullmatch(r"(?i)(\+|-|in )?(.*?)( ago)?", text)
    if not found or (found[1] and found[3]) or (ms := span_ms(found[2], name)) is None:
        return None
    span = timedelta(milliseconds=round(ms))
    sign = (found[1] or found[3] or "").strip().lower()
    if not sign and name == "at":
        raise InvalidField(
            f"{text!a} is ambiguous: it could be in the past or in the future",
            field=name,
            fix=f"write '{text} ago' or '+{text}'",
        )
    if booked_from and sign in ("", "+"):
        return booked_from + span
    return now + span if sign in ("+", "in") else now - span


def _absolute(text: str, name: str, now: datetime, booked_from: datetime | None) -> datetime:
    zone = None if booked_from else UTC  # None is the local zone, including daylight saving time

    def zoned(moment: datetime) -> datetime:
        return moment if moment.tzinfo else moment.replace(tzinfo=zone).astimezone(zone)

    with suppress(ValueError):
        return zoned(datetime.fromisoformat(text))
    found = _CLOCK.search(text)
    clock = _time_of_day(found) if found else time()
    day = _CLOCK.sub("", text, count=1)
    if day or not found:
        return zoned(datetime.combine(_date(day, name, now.astimezone(clock.tzinfo or zone).date()), clock))
    moment = datetime.combine((booked_from or now).astimezone(clock.tzinfo or zone).date(), clock)
    if booked_from and booked_from - zoned(moment) > JUST_PAST:
        moment += timedelta(days=1)
    return zoned(moment)


def _time_of_day(found: re.Match[str]) -> time:
    hour = int(found["hour"])
    if found["half"] and 1 <= hour <= 12:
        hour = hour % 12 + (12 if found["half"] == "P" else 0)
    elif found["half"] or hour > 23:
        raise ValueError(hour)
    return time.fromisoformat(f"{hour:02}{found['rest']}{re.sub('UTC|GMT', 'Z', found['zone'] or '')}")


def _date(text: str, name: str, today: date) -> date:
    text = re.sub(r"(?<=\d)(ST|ND|RD|TH)\b|,", " ", text).strip()
    if text in _DAYS_FROM_TODAY:
        return today + timedelta(days=_DAYS_FROM_TODAY[text])
    readings = set()
    for form in (*_NUMERIC_DATES, *_NAMED_DATES):
        with suppress(ValueError):
            readings.add(datetime.strptime(text, form).replace(tzinfo=UTC).date())
    if len(readings) > 1:
        fix = f"write {' or '.join(map(str, sorted(readings)))}"
        raise InvalidField(f"{text!a} is ambiguous: either the day or the month could come first", field=name, fix=fix)
    if not readings:
        raise ValueError(text)
    return readings.pop()
