"""The resource limits that a user has set explicitly for a job."""

from __future__ import annotations

import math

import msgspec

from quorate.errors import InvalidField
from quorate.model.units import AMOUNT_MAX

SECONDS_MAX = 10**6


class NamedLimits(msgspec.Struct, frozen=True, kw_only=True):
    """The limits that a user has set for each run. None means that the user did not set that limit."""

    memory_bytes: int | None = None
    fuel: int | None = None
    run_ms: int | None = None
    output_bytes: int | None = None

    @property
    def named(self) -> dict[str, int]:
        return {name: amount for name, amount in msgspec.structs.asdict(self).items() if amount is not None}


def require_milliseconds(option: str, seconds: float) -> int:
    """Return the duration in milliseconds. Raises InvalidField if it is out of range."""
    if not math.isfinite(seconds) or not 0.001 <= seconds <= SECONDS_MAX:
        message = f"a duration of {seconds:g} seconds is out of range"
        limit = f"0.001 to {SECONDS_MAX} seconds"
        raise InvalidField(message, field=option, limit=limit, fix="pass a number of seconds in this range")
    return round(seconds * 1000)


def require_amounts(**given: tuple[str, int | None, int]) -> dict[str, int]:
    """Validate and scale the amounts that are not None. Each keyword maps a field to its option name, count and
    unit."""
    return {
        field: require_amount(name, count, unit) for field, (name, count, unit) in given.items() if count is not None
    }


def require_amount(option: str, count: int, unit: int = 1) -> int:
    """Return `count * unit`. Raises InvalidField if the count is out of range."""
    count_max = AMOUNT_MAX // unit
    if not 1 <= count <= count_max:
        message = f"the value {count} is out of range"
        raise InvalidField(message, field=option, limit=f"1 to {count_max}", fix="pass a number in this range")
    return count * unit
