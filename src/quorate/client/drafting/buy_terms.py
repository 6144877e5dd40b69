"""Validates the options that specify how a job is bought. An option that does not apply is rejected, never ignored. A
*way* is a key of `WAYS`: `NOW` (at posted prices), negotiate, auction, stoppable, reserved or friend."""

from __future__ import annotations

from typing import TypedDict, cast

from quorate.errors import ContradictoryOptions, Fix, InvalidField, Options
from quorate.model.buying import ANSWER_MS, BATCH_JOBS_MAX, MACHINES_MAX, NOW, WAYS, Buy, Way
from quorate.model.units import AMOUNT_MAX, HOUR_MS, MicroCredits, Millis


class BuyTerms(TypedDict, total=False):
    price_micro: int | None
    answer_ms: int | None  # how long providers have to respond or to bid
    jobs: int | None  # the number of equal jobs that share one auction
    from_ms: int | None  # the start of a reservation of `machines` machines
    until_ms: int | None
    machines: int | None


TERM_MAXIMA = {"answer_ms": HOUR_MS, "jobs": BATCH_JOBS_MAX, "machines": MACHINES_MAX}


def buy_of(way: str, terms: BuyTerms) -> Buy | None:
    """Return the job's purchase terms, or None to buy at the standing prices. Raises a UserError."""
    if way not in WAYS:
        raise InvalidField(
            f"{repr(way)[:40]} is not a known way to buy compute for a job",
            field="buy",
            limit=", ".join(WAYS),
            fix="choose one of these values",
        )
    given = {name: amount for name, amount in terms.items() if amount is not None}
    amounts = {name: _validate_term(way, name, amount) for name, amount in given.items()}
    if missing := [name for name in WAYS[way].needed if name not in amounts]:
        raise InvalidField(
            f"buying with {way} needs this option, which is missing from the job",
            field=missing[0],
            fix="set it, or choose another way to buy",
        )
    if way == NOW:
        return None
    return Buy(
        way=cast(Way, way),
        price_micro=MicroCredits(amounts.get("price_micro", 0)),
        answer_ms=Millis(amounts.get("answer_ms", ANSWER_MS)),
        jobs=amounts.get("jobs", 1),
        from_ms=Millis(amounts.get("from_ms", 0)),
        until_ms=Millis(amounts.get("until_ms", 0)),
        machines=amounts.get("machines", 1 if "machines" in WAYS[way].terms else 0),
    )


def is_of_one(buy: Buy | None) -> bool:
    """Return whether this way of buying defaults to one provider, as a quorum cannot resume a stopped, saved run."""
    return buy is not None and WAYS[buy.way].is_of_one


def _validate_term(way: str, name: str, amount: object) -> int:
    if name not in WAYS[way].terms:
        ways = [Options(buy=other) for other, traits in WAYS.items() if name in traits.terms]
        fix = Fix(Fix.join(" or ", ways), " accepts it; use that, or " if ways else "", "omit this option")
        raise ContradictoryOptions(
            f"this option cannot be used with buy {way}, the chosen way to pay for the job", field=name, fix=fix
        )
    maximum = TERM_MAXIMA.get(name, AMOUNT_MAX)
    if type(amount) is not int or not 1 <= amount <= maximum:
        raise InvalidField(
            f"{repr(amount)[:40]} is not a valid value for this option",
            field=name,
            limit=f"1 to {maximum}",
            fix="pass an integer within the limit",
        )
    return amount
