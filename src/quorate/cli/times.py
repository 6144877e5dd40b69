"""Reads a time that a person has typed."""

from __future__ import annotations

from datetime import UTC, datetime

from quorate.errors import InvalidField


def typed_time_ms(text: str, field: str) -> int:
    """A day or a time. It is in UTC unless it names its zone. The answer is never 0, which stands for no time."""
    try:
        moment = datetime.fromisoformat(text)
        if 1970 <= moment.year < 6000:
            return max(1, round(1000 * moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()))
    except ValueError:
        pass
    fix = "write it like 2027-03-01 or 2027-03-01T12:00"
    raise InvalidField(f"{text[:40]!a} is no time", field=field, limit="the years 1970 to 5999", fix=fix)
