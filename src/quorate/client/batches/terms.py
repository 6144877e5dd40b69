"""Derives the terms of a batch from the quote for one of its jobs."""

from __future__ import annotations

import dataclasses

from quorate.client.draft import Draft
from quorate.client.drafting.defaults import Fitted
from quorate.model.responses.views import JobView, Quote
from quorate.verify.check.requirements import FURTHER_READERS
from quorate.verify.methods import uses_check

SEGMENTS_DEFAULT = 10
"""Without a budget, a chain may cost as much as this many segments that use all of their limits."""
REDRAWS_MAX = 3
"""How many further jobs a run gets if its job has lost its providers."""
CHECK_MARGIN = 2
"""A check may cost this multiple of its quote, which leaves room for the fees of a long dispute."""
AWAITED = "operators to come back online"
OUTVOTED = "was outvoted, because its result differed from the accepted one"


def compute_most_micro(fitted: Fitted) -> int:
    """Return the most that this job can cost. For a check, that holds only for the draft from `limit_price`."""
    draft, quote = fitted
    quoted_micro = quote.most_micro + quote.attempts_micro + quote.bond_fees_micro
    if not uses_check(draft.proof):
        return quoted_micro
    return min(draft.budget_micro + draft.spare_micro, max(1, CHECK_MARGIN * quoted_micro))


def list_operators(quote: Quote) -> tuple[str, ...]:
    return tuple(sorted({offer.operator for offer in quote.offers}))


def limit_price(draft: Draft, most_micro: int) -> Draft:
    """Return a draft that cannot cost more, although the escrow of a check may grow to the whole signed budget.

    This changes only the spare, which may become negative, because the budget is a part of the draft's fingerprint.
    """
    return dataclasses.replace(draft, spare_micro=most_micro - draft.budget_micro) if uses_check(draft.proof) else draft


def compute_batch_most_micro(runs: int, run_most_micro: int, *, are_chains: bool = False) -> int:
    """Return the default limit for the price of these runs. It has room for lost jobs, whose fees may be charged."""
    jobs = runs * SEGMENTS_DEFAULT if are_chains else runs
    return (jobs + REDRAWS_MAX) * run_most_micro if runs else 0


def describe_odds(quote: Quote, draft: Draft) -> str:
    """Return the odds of many jobs like this one, or "". Only those of a check cover more than one job."""
    if quote.risk is None or draft.is_here:
        return ""
    if uses_check(draft.proof):
        return quote.risk.sentence
    return f"{quote.risk.sentence} This holds for one job; in many, patient colluders get more chances."


def describe_readers(quote: Quote, draft: Draft) -> str:
    """Return how many operators may come to read the input of a check, or "" if no more than its first ones."""
    if not (uses_check(draft.proof) and draft.private and quote.risk) or quote.risk.operators <= draft.proof.replicas:
        return ""
    further = f"up to all {quote.risk.operators} {FURTHER_READERS}"
    return f"{draft.proof.replicas} operators can read each input, and {further}"


def describe_outvoted(view: JobView) -> list[str]:
    """Return a note for each operator that the job has outvoted. It is the same for all of that operator's jobs."""
    return [f"{operator} {OUTVOTED}" for operator in view.outvoted]


def describe_awaited(views: list[JobView]) -> str:
    """Return the operators without which some of these jobs can have no result, in words, or ""."""
    names = sorted({operator for view in views for operator in view.awaited})
    return f"{AWAITED}: {', '.join(names)}" if names else ""
