"""Derives the terms of a batch from the quote for one of its jobs."""

from __future__ import annotations

from typing import NamedTuple, TypedDict

from quorate.client.drafting.defaults import Fitted
from quorate.client.formatting.units import odds
from quorate.model.demands import Proof
from quorate.model.responses.views import Quote, Risk
from quorate.verify.collusion_odds import repeat_ppb

REDRAWS_MAX = 3
COLLUDERS_PER_MILLE = 200
SEGMENTS_DEFAULT = 10
"""Without a budget, a chain may cost as much as this many segments that use all of their limits."""
SEGMENTS_QUOTED = 100
ODDS_UNKNOWN = "your node is too old to include absent providers and fresh draws in these odds"


class VoteTerms(TypedDict):
    """The fields of a `BatchOrder` that keep the odds of its first quote."""

    proof: Proof
    operators: tuple[str, ...]
    operators_min: int


def compute_most_micro(quote: Quote) -> int:
    """Return the most that one job with this quote can cost."""
    return quote.most_micro + quote.attempts_micro + quote.bond_fees_micro


def compute_batch_most_micro(runs: int, run_most_micro: int, *, are_chains: bool = False) -> int:
    """Return the default limit for the price of these runs. It has room for lost jobs, whose fees may be charged."""
    jobs = runs * SEGMENTS_DEFAULT if are_chains else runs
    return (jobs + REDRAWS_MAX) * run_most_micro if runs else 0


def compute_worst_ppb(risk: Risk) -> int | None:
    """Return the odds of a wrong result for a run that gets all of its draws from the thinnest pool that is used."""
    return None if risk.thin_wrong_ppb is None else repeat_ppb(risk.thin_wrong_ppb, 1 + REDRAWS_MAX)


def describe_odds(risk: Risk) -> str:
    """Return the odds of a wrong result for one run, or "" if the assumed colluders are too few to get one."""
    worst_ppb = compute_worst_ppb(risk)
    if not (risk.wrong_ppb or worst_ppb):
        return ""
    usual = (
        f"if {risk.colluders} of the {risk.operators} operators collude, a result is wrong in {odds(risk.wrong_ppb)}"
    )
    if worst_ppb is None:
        return f"{usual}; {ODDS_UNKNOWN}"
    return (
        f"{usual}; with only {risk.thin_operators} operators online and {1 + REDRAWS_MAX} draws for a run, in at most "
        f"{worst_ppb / 10**7:.3g} %"
    )


class ChainOdds(NamedTuple):
    """The odds that a chain of this many `segments` has a wrong result. `wrong_ppb` is None if they are unknown."""

    segments: int
    wrong_ppb: int | None

    @classmethod
    def of(cls, quote: Quote) -> ChainOdds:
        return cls(SEGMENTS_QUOTED, repeat_ppb(quote.risk.wrong_ppb, SEGMENTS_QUOTED) if quote.risk else None)

    def describe(self) -> str:
        line = "the price and the odds are for one segment, and both add up"
        if self.wrong_ppb:
            wrong = "always wrong" if self.wrong_ppb >= 10**9 else f"wrong in {odds(self.wrong_ppb)}"
            return f"{line}: after {self.segments} segments, the result is {wrong}"
        return f"{line}; one wrong segment would make all later ones wrong"


def read_vote_terms(fitted: Fitted) -> VoteTerms:
    quote = fitted.quote
    return VoteTerms(
        proof=fitted.draft.proof,
        operators=tuple(sorted({offer.operator for offer in quote.offers})),
        operators_min=max(quote.risk.thin_operators, quote.replicas) if quote.risk else 0,
    )
