"""Reads `--buy` and the options that belong to it."""

from __future__ import annotations

import math
import re
from datetime import datetime, timedelta

from quorate.cli.job_options import JobOptions
from quorate.client.drafting.builder import Builder
from quorate.errors import InvalidField, UserError

OPTION_OF_TERM = {
    "price_micro": "price",
    "answer_ms": "bid-seconds",
    "jobs": "batch",
    "from_ms": "from",
    "until_ms": "until",
}
UNITS = {"s": "seconds", "m": "minutes", "h": "hours", "d": "days"}
JUST_PAST = timedelta(hours=6)
"""A time of day that was so short a while ago is a mistake, and does not book tomorrow."""


def give_way_to_buy(builder: Builder, options: JobOptions) -> None:
    now = datetime.now().astimezone()
    start = None if options.from_ is None else moment_of(options.from_, "from", now)
    end = None if options.until is None else moment_of(options.until, "until", start or now)
    if options.bid_seconds is not None and not 0.001 <= options.bid_seconds <= 3600:
        limit = "0.001 to 3600 seconds"
        raise InvalidField(f"{options.bid_seconds:g}", field="bid-seconds", limit=limit, fix="choose another time")
    try:
        builder.buy(
            options.buy or "now",
            price_micro=options.price,
            answer_ms=None if options.bid_seconds is None else round(options.bid_seconds * 1000),
            jobs=options.batch,
            from_ms=_ms(start),
            until_ms=_ms(end),
            machines=options.machines,
        )
    except UserError as fault:
        fault.field = OPTION_OF_TERM.get(fault.field, fault.field)
        fault.fix = re.sub("^buy ", "--buy ", fault.fix)
        raise


def _ms(moment: datetime | None) -> int | None:
    return None if moment is None else math.floor(moment.timestamp() * 1000)


def moment_of(text: str, option: str, after: datetime) -> datetime:
    """Reads +2h (later than `after`), 18:00 (the next such time after `after`) or 2030-01-31T18:00, in local time."""
    try:
        if later := re.fullmatch(r"\+(\d{1,6})([smhd])", text):
            return after + timedelta(**{UNITS[later[2]]: int(later[1])})
        if clock := re.fullmatch(r"(\d{1,2}):(\d\d)", text):
            moment = after.replace(hour=int(clock[1]), minute=int(clock[2]), second=0, microsecond=0)
            return moment + timedelta(days=after - moment > JUST_PAST)
        return datetime.fromisoformat(text).astimezone()
    except (ValueError, OverflowError):
        fix = "give a time such as 18:00, +2h or 2030-01-31T18:00"
        raise InvalidField(repr(text[:40]), field=option, fix=fix) from None
