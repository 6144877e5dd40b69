"""The terms of `--proof confirm` that follow from a quote: the pool with its weights, the limits, and the odds."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from math import ceil
from statistics import median_high, median_low
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from quorate import errors
from quorate.client.formatting.units import PARTS, odds
from quorate.errors import Fix, Options
from quorate.market.load_balancing import SLOTS_CAP_FACTOR
from quorate.market.price_weights import DEAR_BELOW_PPM, FULL_PPM
from quorate.market.vote_weights import FACTOR_MIN_PPM
from quorate.model.job import JobLimits
from quorate.model.program import Program
from quorate.model.responses.monitoring_views import ProviderView
from quorate.model.responses.views import OfferLine, Quote
from quorate.model.units import MicroCredits
from quorate.verify.confirmation.bound import bound_wrong_results, compute_risk
from quorate.verify.confirmation.state import BATCH_COPIES, OPERATORS_MIN, SEQUENCE_COPIES, Operator, Pool

if TYPE_CHECKING:
    from quorate.client.draft import Draft

PLACES_PER_SLOT = 1.75
RUNS_AT_ONCE = 4
VOTE_MEMBERS = 4
PRICE_MARGIN = 1.25


class ConfirmTerms(msgspec.Struct, frozen=True):
    """What all runs of a batch share. If each were fitted to the offers of the moment, colluders that are always online
    could choose limits or a `program` that the honest operators cannot run."""

    pool: Pool
    program: Program
    limits: JobLimits
    scratch_bytes: int

    def pin(self, draft: Draft) -> Draft:
        """Return the draft with these limits, which no fitting changes."""
        return dataclasses.replace(
            draft, limits=self.limits, scratch_bytes=self.scratch_bytes, left_open=frozenset(), hold="named"
        )


def build_pool(offers: Sequence[OfferLine], providers: Sequence[ProviderView], copies: int) -> Pool:
    """Return the operators of these offers, weighted by size and price as in a vote. Raises CohortTooLarge."""
    by_operator = {offer.operator: offer for offer in sorted(offers, key=lambda offer: offer.most_micro)}
    needed = max(OPERATORS_MIN, copies)
    if len(by_operator) < needed:
        message = f"only {len(by_operator)} of the {needed} operators that confirmation needs can run the job"
        fix = Fix("add providers, or choose ", Options(proof="trust"), ": nobody checks the result then")
        if len(by_operator) >= OPERATORS_MIN:
            fix = Fix("add providers, or pass ", Options(replication=len(by_operator)))
        raise errors.CohortTooLarge(message, field="proof", fix=fix)
    slots = dict.fromkeys(by_operator, 0)
    sizes = dict.fromkeys(by_operator, 0)
    for provider in providers:
        if provider.state == "ready" and provider.operator in by_operator:
            slots[provider.operator] += provider.slots
            sizes[provider.operator] += provider.slots * max(1, provider.fuel_per_s)
    # An operator states its own size, so a claim above the median earns no weight.
    size_cap = max(1, median_low(sizes.values()))
    slots_cap = SLOTS_CAP_FACTOR * median_low(slots.values())
    price_factors = _compute_price_factors(list(by_operator.values()))
    operators = {}
    for name, offer in sorted(by_operator.items()):
        size_ppm = max(FACTOR_MIN_PPM, FULL_PPM * min(sizes[name], size_cap) // size_cap)
        own_slots = max(1, min(slots[name], slots_cap))
        operators[name] = Operator(
            weight=max(1, size_ppm * price_factors[name] // FULL_PPM),
            slots=own_slots,
            places=ceil(PLACES_PER_SLOT * own_slots),
            is_dear=price_factors[name] < DEAR_BELOW_PPM,
            base_micro=offer.base_micro,
            per_mega_fuel_micro=offer.per_mega_fuel_micro,
        )
    return Pool(operators, copies)


def _compute_price_factors(offers: Sequence[OfferLine]) -> dict[str, int]:
    """Apply the rule of `market.price_weights` to the prices that a quote shows."""
    factors = {offer.operator: FULL_PPM for offer in offers}
    for amounts in ([one.most_micro for one in offers], [one.least_micro + one.attempt_micro for one in offers]):
        median = median_high(amounts)
        for offer, amount in zip(offers, amounts, strict=True):
            if amount > median:
                factors[offer.operator] = min(factors[offer.operator], FULL_PPM * median**2 // amount**2)
    return factors


def add_price_margin(quoted_micro: int) -> int:
    """Return the most that a copy may cost, since prices change. An operator that asks for more counts as away."""
    return max(1, ceil(PRICE_MARGIN * quoted_micro))


def share_budget(draft: Draft, runs: int) -> Draft:
    """Return the draft with the budget of one copy, which decides its fuel unless the user has set that.

    By default a copy gets as much as a member of a vote. A named budget is for all `runs`, a few of which run at once.
    """
    if "fuel" not in draft.left_open:
        return draft
    shares = PRICE_MARGIN * draft.copies * min(runs, RUNS_AT_ONCE) if draft.hold == "named" else VOTE_MEMBERS
    share_micro = int(draft.budget_micro / shares)
    return dataclasses.replace(draft, budget_micro=MicroCredits(max(1, share_micro)))


def count_jobs_max(pool: Pool, runs: int) -> int:
    """Return the number of jobs that the default budget allows: each copy twice, and the disputes."""
    operators = len(pool.operators)
    return min(runs * operators, 2 * pool.copies * runs + operators * (pool.departures_max + 1))


class ConfirmOdds(NamedTuple):
    """If `colluders` of the `operators` collude, at most `wrong_runs_max` results are wrong, with 99 % certainty, and
    `any_wrong_ppb` are the odds that any is. The `thin` figures hold if a third of the operators drop out."""

    copies: int
    operators: int
    colluders: int
    wrong_runs_max: int
    thin_wrong_runs_max: int
    any_wrong_ppb: int
    thin_any_wrong_ppb: int
    dispute_readers: int

    @classmethod
    def of(cls, pool: Pool, colluders_per_mille: int, runs: int) -> ConfirmOdds:
        operators = len(pool.operators)
        colluders = -(-operators * colluders_per_mille // 1000)
        return cls(
            copies=pool.copies,
            operators=operators,
            colluders=colluders,
            wrong_runs_max=bound_wrong_results(pool, colluders, runs),
            thin_wrong_runs_max=bound_wrong_results(pool, colluders, runs, pool.departures_max),
            any_wrong_ppb=ceil(PARTS * compute_risk(pool, colluders)),
            thin_any_wrong_ppb=ceil(PARTS * compute_risk(pool, colluders, lost=pool.departures_max)),
            dispute_readers=pool.majority,
        )

    def describe(self, runs: int | None, what: str = "any result") -> str:
        """Return the bound for this many `runs`, or with None the chance that `what` is wrong."""
        condition = f"if {self.colluders} of the {self.operators} operators collude"
        if self.colluders == 1:
            condition = f"if 1 of the {self.operators} operators lies"
        if not self.thin_any_wrong_ppb:
            return f"{condition}, no wrong result is confirmed"
        if self.any_wrong_ppb >= PARTS:
            return f"{condition}, all results can be wrong; confirmation needs an honest majority"
        if runs is None:
            usual, thin = odds(self.any_wrong_ppb), odds(self.thin_any_wrong_ppb)
            return f"{condition}, the chance that {what} is wrong is at most {usual} ({thin} if a third drop out)"
        return (
            f"{condition}, at most {self.wrong_runs_max:,} of all {runs:,} results are wrong, with 99 % certainty "
            f"({self.thin_wrong_runs_max:,} if a third drop out)"
        )


def describe_bound(pool: Pool, colluders_per_mille: int, runs: int, *, are_chains: bool = False) -> str:
    bound = ConfirmOdds.of(pool, colluders_per_mille, runs)
    if are_chains:
        return bound.describe(None, "any segment, however many there are,")
    return bound.describe(runs) if runs > 1 else bound.describe(None, "the result")


def describe_disputes(pool: Pool) -> str:
    return (
        f"{pool.copies} operators run each job; if they differ, at least {pool.majority} of all "
        f"{len(pool.operators)} run it, and can read its input too"
    )


def describe_confirm_offer(
    draft: Draft, quote: Quote, providers: Sequence[ProviderView], colluders_per_mille: int, runs: int
) -> str:
    """Return what `--proof confirm` would change for this many voted runs, or "" if it cannot take them."""
    copies = SEQUENCE_COPIES if draft.segment else BATCH_COPIES
    if quote.replicas == 1 or draft.privacy or len({offer.operator for offer in quote.offers}) < OPERATORS_MIN:
        return ""
    pool = build_pool(quote.offers, providers, copies)
    line = describe_bound(pool, colluders_per_mille, runs, are_chains=bool(draft.segment))
    return f"--proof confirm pays for about {copies} runs of each in place of {quote.replicas}; {line}"
