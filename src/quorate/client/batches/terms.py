"""Derives the terms of a batch from the quote for one of its jobs."""

from __future__ import annotations

from typing import TypedDict

from quorate.client.drafting.defaults import Fitted
from quorate.model.demands import Proof
from quorate.model.responses.views import Quote


class VoteTerms(TypedDict):
    """The fields of a `BatchOrder` that keep the odds of its first quote."""

    proof: Proof
    operators: tuple[str, ...]
    operators_min: int


def compute_most_micro(quote: Quote) -> int:
    """Return the most that one job with this quote can cost."""
    return quote.most_micro + quote.attempts_micro + quote.bond_fees_micro


def read_vote_terms(fitted: Fitted) -> VoteTerms:
    quote = fitted.quote
    return VoteTerms(
        proof=fitted.draft.proof,
        operators=tuple(sorted({offer.operator for offer in quote.offers})),
        operators_min=max(quote.risk.thin_operators, quote.replicas) if quote.risk else 0,
    )
