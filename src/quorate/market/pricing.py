"""Computes prices, and the most that an agreement can cost, in integer micro-credits. Quotes, the ledger and receipts
all use these functions.

A run costs `base`, plus `per_mega_fuel` for each started 10^6 of fuel. All elements of an array job count as one run,
with the sum of their fuel. A member that voted for the accepted result gets the price of its own offer, at most the
agreement's `price_max_micro`. A valid reveal in a round without a quorum earns the offer's attempt fee, at most
`attempt_max_micro` (protocol rule R6). If the program can be nondeterministic (`may_split`), the agreement may pay for
the work instead (`pays_split_vote`). The escrow covers the worst case.

A call of a function has the prices of that function. It also costs a sixtieth of `per_minute` for each started second,
and `per_mebibyte` for its input and its result, prorated by byte. Each of the two amounts is rounded up.

A cryptographic proof is priced by the smallest size of proof table that has a row for each cycle of the run. The proof
fixes the number of cycles, so a provider earns nothing by using a larger table than it needs.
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
from quorate.model.units import AMOUNT_MAX, COHORT_MAX, KIB, MIB, MicroCredits, Millis
from quorate.verify.methods import method_of, uses_check

MEGA_FUEL = 10**6
PADDING_FACTOR, PADDING_FLOOR_MS = 4, 500
"""A check pays at most this multiple of its lowest bill for time. A lower bill than the floor counts as the floor."""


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
    """Return the job's billing limits. Only calls of functions are billed by time and bytes."""
    core = job.core
    if not core.program.function:
        return Meter(is_proved=True) if method_of(core.proof).is_proved else NO_METER
    return Meter(-(-core.limits.run_ms // 1000), job.input_bytes, core.limits.output_bytes)


def prices_for(core: JobCore, offer: Offer) -> Prices:
    """Return the offer's prices for this job, times the factor of each requested privacy tier, rounded up."""
    function = offer.function_for(core.program)
    return in_tiers(function.prices if function else offer.prices, offer, core.privacy)


def in_tiers(prices: Prices, offer: Offer, privacy: Sequence[str]) -> Prices:
    for factor in offer.tiers:
        if factor.name in privacy:
            prices = times(prices, factor.per_mille, 1000)
    return prices


def times(prices: Prices, part: int, whole: int) -> Prices:
    """Return the prices multiplied by `part / whole`, each rounded up."""
    return prices.scaled(lambda amount: min(-(-amount * part // whole), AMOUNT_MAX))


def priced(core: JobCore, offer: Offer) -> Offer:
    """Return an unsigned copy of the offer with the prices and the engine that apply to this job."""
    if not core.privacy and not core.program.function:
        return offer
    return msgspec.structs.replace(offer, prices=prices_for(core, offer), engine=offer.engine_for(core.program))


def price(
    prices: Prices, fuel_bucket: int, seconds: int = 0, size_bytes: int = 0, is_proved: bool = False
) -> MicroCredits:
    """Return the price of a run that used the fuel `fuel_bucket`, which is rounded up to a multiple of 10^6."""
    metered = -(-prices.per_minute_micro * seconds // 60) + -(-prices.per_mebibyte_micro * size_bytes // MIB)
    run = prices.base_micro + prices.per_mega_fuel_micro * -(-fuel_bucket // MEGA_FUEL) + metered
    return MicroCredits(run + (proof_price(prices, fuel_bucket) if is_proved else 0))


def proof_price(prices: Prices, cycles: int) -> int:
    """Return the price of proving a run of `cycles` cycles, or 0 if the provider sells no proofs."""
    fitting = (amount for rows, amount in zip(PRICED_ROWS, prices.prove_micro, strict=False) if cycles <= rows)
    return next(fitting, max(prices.prove_micro, default=0))


def price_at_most(prices: Prices, fuel_limit: int, meter: Meter = NO_METER) -> MicroCredits:
    """Return the most that a run with these limits can cost."""
    return price(prices, fuel_limit, meter.seconds_max, meter.input_bytes + meter.result_bytes_max, meter.is_proved)


def job_price_at_most(prices: Prices, job: Job) -> MicroCredits:
    """Return the most that one member can be paid for `job`. `prices` must come from `prices_for`."""
    return price_at_most(prices, job.core.fuel_most, meter_of(job))


def billed_fuel(agreed: Sequence[ClaimBody]) -> int:
    """Return the fuel that each agreeing member is paid for. Processor time varies among honest members, so it is not
    voted on. Its median counts instead, which a minority cannot move beyond the honest values."""
    if agreed[0].vote.fuel_bucket != BY_PROCESSOR_TIME:
        return agreed[0].vote.fuel_bucket
    return FUEL_PER_CPU_MS * middle(body.cpu_bucket_ms for body in agreed)


def pays_split_vote(core: JobCore, offers: Iterable[Offer]) -> bool:
    """Return whether an agreement with these offers must pay members whose results differ (a *split vote*).

    A check always must. Its requester gets each result at once, and could have an accomplice contradict the lead.
    """
    is_voted = uses_check(core.proof) or (core.program.may_split and method_of(core.proof).places > 1)
    return is_voted and rules_among(offer.protocol for offer in offers).pays_split_votes


def billed_split(votes: Sequence[ClaimBody], places: int) -> Usage:
    """Return the usage to bill for a round with differing results: the median fuel over all positions. A position
    without a vote counts as 0, so that half of the members cannot raise the bill while the others are absent."""
    return Usage(middle([billed_fuel([body]) for body in votes] + [0] * (places - len(votes))))


def billed_dispute(votes: Sequence[ClaimBody]) -> Usage:
    """Return the usage to bill for a check that ends undecided: the lowest fuel of any result. Most of its few claims
    may be false, and bill enough to exhaust the budget."""
    return Usage(min(billed_fuel([body]) for body in votes))


def billed(agreed: Sequence[ClaimBody], meter: Meter) -> Usage:
    """Return the usage that each agreeing member is paid for. Seconds and sizes are not voted on, so medians count."""
    seconds = min(middle(body.seconds for body in agreed), meter.seconds_max)
    result_bytes = min(middle(body.result_bytes for body in agreed), meter.result_bytes_max)
    is_proved = meter.is_proved and bool(agreed[0].evidence)
    return Usage(billed_fuel(agreed), seconds, meter.input_bytes + result_bytes, is_proved)


def cap_padding(usage: Usage, agreed: Sequence[ClaimBody]) -> Usage:
    """Return the usage of a check, limited by its lowest bill. Two colluders control the median of three at no risk."""
    lowest_ms = max(PADDING_FLOOR_MS, min(body.cpu_bucket_ms for body in agreed))
    if agreed[0].vote.fuel_bucket == BY_PROCESSOR_TIME:
        usage = usage._replace(fuel=min(usage.fuel, PADDING_FACTOR * lowest_ms * FUEL_PER_CPU_MS))
    return usage._replace(seconds=min(usage.seconds, PADDING_FACTOR * max(1, min(body.seconds for body in agreed))))


def middle(amounts: Iterable[int]) -> int:
    ordered = sorted(amounts)
    return ordered[(len(ordered) - 1) // 2]


def member_pay(prices: Prices, usage: Usage, price_max_micro: int) -> MicroCredits:
    """Return the pay of a member that voted for the accepted result."""
    return MicroCredits(min(price(prices, *usage), price_max_micro))


def attempt_pay(prices: Prices, attempt_max_micro: int) -> MicroCredits:
    """Return the pay for a valid reveal in a round without a quorum."""
    return MicroCredits(min(prices.attempt_micro, attempt_max_micro))


def call_cost(prices: Prices, contract: Contract) -> int:
    """Return the most that one member can charge for a call of `contract` with its default cycle limit."""
    return price_at_most(prices, contract.cycles_by_default) + prices.attempt_micro


def spend_at_most(terms: Agreement) -> MicroCredits:
    """Return the most that the requester may have to pay: every position at the highest price, plus the attempt fees of
    all rounds. The budget must cover it."""
    return MicroCredits(method_of(terms.proof).places * place_micro(terms))


def place_micro(terms: Agreement) -> int:
    """Return what the escrow holds for each position. A check can add positions, as far as its budget reaches."""
    return terms.price_max_micro + terms.rounds * terms.attempt_max_micro


def count_affordable_places(terms: Agreement, budget_micro: int) -> int:
    return min(COHORT_MAX, budget_micro // place_micro(terms)) if place_micro(terms) else COHORT_MAX


def escrow_micro(terms: Agreement) -> MicroCredits:
    """Return the amount that the ledger holds for the job: `spend_at_most` plus the requester's refundable bond."""
    return MicroCredits(spend_at_most(terms) + terms.bond_micro)


def storage_price(genesis: Genesis, size_bytes: int) -> MicroCredits:
    """Return the price of storing `size_bytes` on the ledger permanently, rounded up to whole KiB."""
    return MicroCredits(genesis.kibibyte_micro * -(-size_bytes // KIB))


def term_ms_least(timeouts: Timeouts, runs: int, windows: Windows) -> Millis:
    """Return the minimum time from the block that opens an escrow to the agreement's `settle_by_ms`.

    It covers the timeouts of `runs` consecutive runs and then a vote on the ledger, so no member runs out of time.
    """
    timeouts_ms = timeouts.until_commit_ms + timeouts.verify_ms
    return Millis(runs * timeouts_ms + windows.commit_ms + windows.reveal_ms)
