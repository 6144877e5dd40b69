"""Estimates for a quote how likely colluders are to get a wrong result accepted, also when providers are busy."""

from __future__ import annotations

from collections.abc import Callable
from math import ceil, isinf

from msgspec.structs import replace

from quorate.cohort.check_evidence import CheckTerms
from quorate.cohort.selection import operators
from quorate.market.matching import Match
from quorate.market.slot_waits import (
    LATE_SUBSTITUTES_MAX,
    LONG_TIMEOUT_MS_MIN,
    caps_substitutes,
    keeps_waiting_members,
    may_prefer_idle_providers,
)
from quorate.model.buying import FIRM
from quorate.model.job import JobCore
from quorate.model.responses.views import Risk
from quorate.privacy.tiers import tier_of
from quorate.verify import collusion_odds
from quorate.verify.check.odds import CERTAIN_PPB, compute_odds, count_colluders
from quorate.verify.check.user_checks import DISTRUST_CHECKS
from quorate.verify.collusion_odds import Odds, compute_worst_wrong_ppb, panel_odds
from quorate.verify.methods import method_of, uses_check

ONLY_IDLE_SELL = "Only providers with free slots sell in this mode, so on a busy network colluders can get every place."
BATCHES_PREFER_IDLE = "These odds are for one job. In a batch, a provider that answers sooner gets more of the jobs."
SHORT_TIMEOUT = (
    "These odds do not hold on a busy network: a provider that has not started after {seconds:g} s is replaced, so "
    "idle colluders can get every place. --transfer-seconds {least:g} prevents that."
)
WORST_CASE = (
    "If honest providers are busy or go away, substitutes and further rounds raise the odds of a wrong result to at "
    "most {percent:.3g} %."
)


def estimate_risk(core: JobCore, found: Match, colluders_per_mille: int) -> Risk:
    """Return the odds that the job gets a wrong result, and no result, if some operators collude.

    `found` has the job's terms and the operators that could run it. `colluders_per_mille` is the colluding share in
    thousandths.
    """
    proof = found.agreement.proof
    if uses_check(proof):
        return _estimate_check_risk(core, found, colluders_per_mille)
    rounds = found.agreement.rounds
    pool = operators(found.roster)
    colluders = count_colluders(pool, colluders_per_mille)
    by_price = False
    weights = _list_weights(found)
    if core.call:
        least = method_of(proof).least
        colluders = max(colluders, least)  # fewer colluders never control a call
        odds = panel_odds(pool, colluders, proof.replicas, least)
        sentence = (
            f"If {colluders} of the {pool} operators here work together, they control the contract's calls on "
            f"{odds.wrong_ppb} of 10^9 days, and they can hold them up on {odds.stall_ppb}."
        )
    elif core.buy and core.buy.is_auction:
        by_price = True
        method = method_of(proof)
        odds = method.odds(max(colluders, method.places), colluders, 1)
        if colluders < rounds * (method.places - method.least + 1):  # too few to spoil every round
            odds = odds._replace(stall_ppb=0)
        sentence = (
            f"If {colluders} of the {pool} operators here collude and bid least: a wrong result is accepted in "
            f"{odds.wrong_ppb} of 10^9 jobs, no result is reached in {odds.stall_ppb}."
        )
    else:
        odds = _compute_weighted_odds(found, weights, colluders, method_of(proof).odds)
        sentence = (
            f"If {colluders} of the {pool} operators here collude: a wrong result is accepted in {odds.wrong_ppb} of "
            f"10^9 jobs, no result is reached in {odds.stall_ppb} of 10^9; the colluders are taken to have the "
            "highest weights in the draw."
        )
    risk = Risk(
        operators=pool,
        colluders=colluders,
        colluders_per_mille=colluders_per_mille,
        wrong_ppb=odds.wrong_ppb,
        stall_ppb=odds.stall_ppb,
        sentence=sentence,
        by_price=by_price,
    )
    return risk if core.call or by_price else _add_load_risk(risk, core, found, weights)


def _estimate_check_risk(core: JobCore, found: Match, colluders_per_mille: int) -> Risk:
    """The odds of a check hold whoever is busy or asleep. A minority can delay it, but not stop it."""
    terms = CheckTerms.of(core, found.roster)
    pool = len(terms.weights)
    colluders = count_colluders(pool, colluders_per_mille)
    odds = compute_odds(terms.weights, colluders, terms.copies, terms.allows_thin_pool)
    awake = {one.operator for one in found.roster.entries if one.provider in found.awake}
    premise = f"If {colluders} of the {pool} operators here {'lies' if colluders == 1 else 'collude'}"
    if isinf(odds.mean):
        sentence = f"{premise}, they can get any result accepted."
    elif odds.mean:
        sentence = (
            f"{premise}, at most {odds.mean:.2g} of any {DISTRUST_CHECKS:,} of your results are wrong on average."
        )
    else:
        sentence = f"{premise}, no wrong result is accepted."
    wrong_ppb = round(odds.of_one_job * CERTAIN_PPB)
    return Risk(
        operators=pool,
        colluders=colluders,
        colluders_per_mille=colluders_per_mille,
        wrong_ppb=wrong_ppb,
        stall_ppb=CERTAIN_PPB * (pool - colluders < terms.enough),
        sentence=sentence,
        worst_wrong_ppb=wrong_ppb,
        mean_wrong_ppb=None if isinf(odds.mean) else ceil(odds.mean * CERTAIN_PPB),
        asleep=tuple(sorted(set(terms.operators.values()) - awake)),
    )


def _add_load_risk(risk: Risk, core: JobCore, found: Match, weights: list[int]) -> Risk:
    """Return the risk with the odds that hold however busy or absent the honest providers are."""
    method = method_of(found.agreement.proof)
    if method.is_proved or tier_of(core).is_joint:
        return risk
    worst_ppb = max(risk.wrong_ppb, _compute_worst_ppb(core, found, weights, risk.colluders))
    sentences = [_describe_load_risk(core)] if risk.operators > method.places else []
    if worst_ppb > risk.wrong_ppb:
        sentences.append(WORST_CASE.format(percent=worst_ppb / 10**7))
    return replace(risk, under_load=" ".join(filter(None, sentences)), worst_wrong_ppb=worst_ppb)


def _describe_load_risk(core: JobCore) -> str:
    """Return how being idle helps a colluder to get a place in this job, or "" if it does not."""
    if core.buy and core.buy.hold.kind != FIRM.kind:
        return ONLY_IDLE_SELL
    if not keeps_waiting_members(core.timeouts):
        return SHORT_TIMEOUT.format(seconds=core.timeouts.transfer_ms / 1000, least=LONG_TIMEOUT_MS_MIN / 1000)
    return BATCHES_PREFER_IDLE if may_prefer_idle_providers(core) else ""


def _compute_worst_ppb(core: JobCore, found: Match, weights: list[int], colluders: int) -> int:
    """Return the odds of a wrong result if the job uses all of its substitutes and rounds in the colluders' favour."""
    terms = found.agreement
    method = method_of(terms.proof)

    def compute_vote_odds(pool: int, count: int, _: int) -> Odds:
        if caps_substitutes(core):
            late = LATE_SUBSTITUTES_MAX
            return Odds(compute_worst_wrong_ppb(pool, count, method.places, method.least, terms.rounds, late), 0)
        candidates = min(pool, terms.rounds * method.places + terms.reserves)  # each of them can become a member
        return collusion_odds.odds(pool, count, candidates, method.least, 1)

    return _compute_weighted_odds(found, weights, colluders, compute_vote_odds).wrong_ppb


def _list_weights(found: Match) -> list[int]:
    """Return the weight of each operator in the draw, lowest first."""
    weights: dict[str, int] = {}
    for entry in found.roster.entries:
        weights[entry.operator] = max(entry.weight, weights.get(entry.operator, 0))
    return sorted(weights.values())


def _compute_weighted_odds(
    found: Match, weights: list[int], colluders: int, odds_of: Callable[[int, int, int], Odds]
) -> Odds:
    """Return the odds of a draw among operators with these ascending `weights`, if each colluder has the highest.

    Scores rise with finished jobs, so operators that are never busy tend to have that weight. An honest operator with
    half of it counts as half an operator. That is conservative: two such operators are drawn sooner than one of full
    weight, and can fill two places. `odds_of` takes the numbers of operators, colluders and rounds of a uniform draw.
    """
    places = method_of(found.agreement.proof).places
    highest = weights[-1]
    honest, part = divmod(sum(weights[: len(weights) - colluders]), highest)

    def compute_vote_odds(count: int) -> Odds:
        pool = min(len(weights), max(places, count))
        return odds_of(pool, colluders, min(found.agreement.rounds, pool // places))

    fewer = compute_vote_odds(colluders + honest)
    more = compute_vote_odds(colluders + honest + 1)
    between = (low - (low - high) * part // highest for low, high in zip(fewer, more, strict=True))
    # A smaller pool has fewer rounds, in which colluders could also win.
    return Odds(*map(max, between, compute_vote_odds(len(weights))))
