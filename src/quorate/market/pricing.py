"""Computes prices, and the most that an agreement can cost. Quote, ledger and receipt use these same functions. Amounts
are integers in micro-credits.

A run costs `base`, and `per_mega_fuel` for each 10^6 of fuel begun. All elements of an array count as one run, with the
sum of their fuel. A member that agreed gets the price of its own offer, at most `price_max_micro` of the agreement. A
valid opening in a round without a quorum earns the attempt fee of the offer, at most `attempt_max_micro` (protocol R6),
unless the agreement `pays_split_vote`. The escrow holds enough for the worst case, so that everybody can be paid.

A call of a function has the prices of that function. It also costs a sixtieth of `per_minute` for each second begun,
and `per_mebibyte` for its input and its result, byte by byte. Each of the two amounts is rounded up.

A proof costs the amount for the smallest class of table that has a row for each cycle of the run. The proof fixes the
cycles, so a provider earns nothing by proving in a larger table than it needs.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import msgspec

from quorate.model.agreement import Agreement
from quorate.model.claim import BY_PROCESSOR_TIME, FUEL_PER_CPU_MS, ClaimBody
from quorate.model.contracts.contract import Contract
from quorate.model.demands import Timeouts
from quorate.model.job import Job, JobCore
from quorate.model.network import Genesis, Windows
from quorate.model.offer import PRICED_ROWS, Offer, Prices
from quorate.model.protocols import rules_among
from quorate.model.units import AMOUNT_MAX, KIB, MIB, MicroCredits, Millis
from quorate.verify.methods import method_of

MEGA_FUEL = 10**6


class Meter(msgspec.Struct, frozen=True):
    """The time, the bytes and the proof that a job can be billed for, whatever its members claim."""

    seconds_max: int = 0
    input_bytes: int = 0
    result_bytes_max: int = 0
    is_proved: bool = False


NO_METER = Meter()


class Usage(NamedTuple):
    """What a run is billed for: the arguments of `price`."""

    fuel: int
    seconds: int = 0
    size_bytes: int = 0
    is_proved: bool = False


def meter_of(job: Job) -> Meter:
    """Only calls of functions are billed by time and bytes."""
    core = job.core
    if not core.program.function:
        return Meter(is_proved=True) if method_of(core.proof).is_proved else NO_METER
    return Meter(-(-core.limits.run_ms // 1000), job.input_bytes, core.limits.output_bytes)


def prices_for(core: JobCore, offer: Offer) -> Prices:
    """The prices of an offer for this job: times the factor of each privacy tier that it asks for, rounded up."""
    function = offer.function_for(core.program)
    return in_tiers(function.prices if function else offer.prices, offer, core.privacy)


def in_tiers(prices: Prices, offer: Offer, privacy: Sequence[str]) -> Prices:
    for factor in offer.tiers:
        if factor.name in privacy:
            prices = times(prices, factor.per_mille, 1000)
    return prices


def times(prices: Prices, part: int, whole: int) -> Prices:
    """Each amount times the fraction, rounded up."""
    return prices.scaled(lambda amount: min(-(-amount * part // whole), AMOUNT_MAX))


def priced(core: JobCore, offer: Offer) -> Offer:
    """A copy of the offer with its prices and its engine for this job. Nobody has signed it."""
    if not core.privacy and not core.program.function:
        return offer
    return msgspec.structs.replace(offer, prices=prices_for(core, offer), engine=offer.engine_for(core.program))


def price(
    prices: Prices, fuel_bucket: int, seconds: int = 0, size_bytes: int = 0, is_proved: bool = False
) -> MicroCredits:
    """The price of a run that used `fuel_bucket`. Each 10^6 of fuel begun counts."""
    metered = -(-prices.per_minute_micro * seconds // 60) + -(-prices.per_mebibyte_micro * size_bytes // MIB)
    run = prices.base_micro + prices.per_mega_fuel_micro * -(-fuel_bucket // MEGA_FUEL) + metered
    return MicroCredits(run + (proof_price(prices, fuel_bucket) if is_proved else 0))


def proof_price(prices: Prices, cycles: int) -> int:
    """0 for a provider that does not prove."""
    fitting = (amount for rows, amount in zip(PRICED_ROWS, prices.prove_micro, strict=False) if cycles <= rows)
    return next(fitting, max(prices.prove_micro, default=0))


def price_at_most(prices: Prices, fuel_limit: int, meter: Meter = NO_METER) -> MicroCredits:
    """The most that a run with these limits can cost."""
    return price(prices, fuel_limit, meter.seconds_max, meter.input_bytes + meter.result_bytes_max, meter.is_proved)


def job_price_at_most(prices: Prices, job: Job) -> MicroCredits:
    """The most that one member can be paid for `job`. `prices` are those for this job."""
    return price_at_most(prices, job.core.fuel_most, meter_of(job))


def billed_fuel(agreed: Sequence[ClaimBody]) -> int:
    """The fuel that each of the agreeing members is paid for. Honest members measure different processor times, so
    these are no part of the vote. The middle one counts, which a minority cannot move past the honest ones."""
    if agreed[0].vote.fuel_bucket != BY_PROCESSOR_TIME:
        return agreed[0].vote.fuel_bucket
    return FUEL_PER_CPU_MS * middle(body.cpu_bucket_ms for body in agreed)


def pays_split_vote(core: JobCore, offers: Iterable[Offer]) -> bool:
    """What an agreement with these offers has to say."""
    is_voted = core.program.may_split and method_of(core.proof).places > 1
    return is_voted and rules_among(offer.protocol for offer in offers).pays_split_votes


def billed_split(votes: Sequence[ClaimBody], places: int) -> Usage:
    """The usage of a split round. Nobody has agreed on its fuel, so the middle of all places counts. One without a vote
    has used none, so that half of the places cannot raise the bill while the others are absent."""
    return Usage(middle([billed_fuel([body]) for body in votes] + [0] * (places - len(votes))))


def billed(agreed: Sequence[ClaimBody], meter: Meter) -> Usage:
    """What each of the agreeing members is paid for. Seconds and sizes are no part of the vote either."""
    seconds = min(middle(body.seconds for body in agreed), meter.seconds_max)
    result_bytes = min(middle(body.result_bytes for body in agreed), meter.result_bytes_max)
    is_proved = meter.is_proved and bool(agreed[0].evidence)
    return Usage(billed_fuel(agreed), seconds, meter.input_bytes + result_bytes, is_proved)


def middle(amounts: Iterable[int]) -> int:
    ordered = sorted(amounts)
    return ordered[(len(ordered) - 1) // 2]


def member_pay(prices: Prices, usage: Usage, price_max_micro: int) -> MicroCredits:
    """The pay of a member that agreed."""
    return MicroCredits(min(price(prices, *usage), price_max_micro))


def attempt_pay(prices: Prices, attempt_max_micro: int) -> MicroCredits:
    """The pay for a valid opening in a round without a quorum."""
    return MicroCredits(min(prices.attempt_micro, attempt_max_micro))


def call_cost(prices: Prices, contract: Contract) -> int:
    """The most that one member can ask for a call of `contract`, with the default limit of a call."""
    return price_at_most(prices, contract.cycles_by_default) + prices.attempt_micro


def spend_at_most(terms: Agreement) -> MicroCredits:
    """The most that the requester can have to pay: every place at the highest price, and the attempt fees of all
    rounds. The budget must cover it."""
    width = method_of(terms.proof).places
    return MicroCredits(width * terms.price_max_micro + width * terms.rounds * terms.attempt_max_micro)


def escrow_micro(terms: Agreement) -> MicroCredits:
    """What the ledger takes from the requester's balance: `spend_at_most`, and the requester's bond, which is paid
    back."""
    return MicroCredits(spend_at_most(terms) + terms.bond_micro)


def storage_price(genesis: Genesis, size_bytes: int) -> MicroCredits:
    """The price of a place on the ledger for ever. Each KiB begun counts."""
    return MicroCredits(genesis.kibibyte_micro * -(-size_bytes // KIB))


def term_ms_least(timeouts: Timeouts, runs: int, windows: Windows) -> Millis:
    """The shortest time that an escrow stays open: all clocks of each run in a row, and then the windows of a
    forced round. So no member runs out of time. `settle_by_ms` of an agreement must be at least this long after the
    block that opens the escrow."""
    clocks = timeouts.until_commit_ms + timeouts.verify_ms
    return Millis(runs * clocks + windows.commit_ms + windows.reveal_ms)
