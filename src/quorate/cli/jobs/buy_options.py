"""Reads `--buy` and the options that belong to it."""

from __future__ import annotations

from quorate.cli.options.job_options import JobOptions
from quorate.client.drafting.builder import Builder
from quorate.errors import InvalidField, UserError

OPTION_OF_TERM = {
    "price_micro": "price",
    "answer_ms": "bid-seconds",
    "jobs": "batch",
    "from_ms": "from",
    "until_ms": "until",
}


def give_way_to_buy(builder: Builder, options: JobOptions) -> None:
    if options.bid_seconds is not None and not 0.001 <= options.bid_seconds <= 3600:
        limit = "0.001 to 3600 seconds"
        raise InvalidField(
            f"a bidding time of {options.bid_seconds:g} seconds is out of range",
            field="bid-seconds",
            limit=limit,
            fix="choose a duration in this range",
        )
    try:
        builder.buy(
            options.buy or "now",
            price_micro=options.price,
            answer_ms=None if options.bid_seconds is None else round(options.bid_seconds * 1000),
            jobs=options.batch,
            from_ms=_ms(options.from_, "from"),
            until_ms=_ms(options.until, "until"),
            machines=options.machines,
        )
    except UserError as fault:
        fault.field = OPTION_OF_TERM.get(fault.field, fault.field)
        raise


def _ms(text: str | None, option: str) -> int | None:
    if text is None:
        return None
    from quorate.texts.strict_parsers import time_ms

    return time_ms(text, option, InvalidField)
