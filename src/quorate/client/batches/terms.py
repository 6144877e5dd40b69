"""Derives the terms of a batch from the quote for one of its jobs."""

from __future__ import annotations

from typing import TypedDict

from quorate.client.batches.confirm_terms import ConfirmTerms, add_price_margin, count_jobs_max
from quorate.client.drafting.defaults import Fitted
from quorate.model.demands import Proof
from quorate.model.responses.views import Quote
from quorate.verify.patient_odds import REDRAWS_MAX

SEGMENTS_DEFAULT = 10
"""Without a budget, a chain may cost as much as this many segments that use all of their limits."""


class VoteTerms(TypedDict):
    """The fields of a `BatchOrder` that keep the odds of its first quote."""

    proof: Proof
    operators: tuple[str, ...]
    operators_min: int


def compute_most_micro(quote: Quote) -> int:
    """Return the most that one job with this quote can cost."""
    return quote.most_micro + quote.attempts_micro + quote.bond_fees_micro


def compute_batch_most_micro(
    runs: int, run_most_micro: int, *, are_chains: bool = False, confirm: ConfirmTerms | None = None
) -> int:
    """Return the default limit for the price of these runs. It has room for lost jobs, whose fees may be charged."""
    jobs = runs * SEGMENTS_DEFAULT if are_chains else runs
    if confirm:
        jobs = count_jobs_max(confirm.pool, jobs)
        run_most_micro = add_price_margin(run_most_micro)
    return (jobs + REDRAWS_MAX) * run_most_micro if runs else 0


def read_vote_terms(fitted: Fitted) -> VoteTerms:
    quote = fitted.quote
    return VoteTerms(
        proof=fitted.draft.proof,
        operators=tuple(sorted({offer.operator for offer in quote.offers})),
        operators_min=max(quote.risk.thin_operators, quote.replicas) if quote.risk else 0,
    )
