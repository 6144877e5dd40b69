"""Builds a job's roster of candidates from the offers that responded to its request for offers (its *ask*).

These offers must pass the same rules as listed ones. In an auction (`is_sealed`) the price then decides: the winners
get the greatest possible weight in the draw, and the next bidders the least, so that they serve as substitutes. Without
an auction, the draw chooses among all providers that made an offer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from quorate.crypto.digests import body_digest, digest, remembered_digest
from quorate.market.amount_formatting import in_credits
from quorate.market.asks.buyer import AskState
from quorate.market.matching import Match, MatchRequest, NoMatch, Removal, Scores, match, terms_among
from quorate.market.offer_book import Listing
from quorate.market.pricing import job_price_at_most, priced, prices_for
from quorate.model.buying import WAYS
from quorate.model.market.request_for_offers import Ask
from quorate.model.offer import Offer
from quorate.model.serialization.codec import decode
from quorate.model.units import AMOUNT_MAX, ROUNDS_MAX, MicroCredits, NodeId
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of

WINNER_WEIGHT, RESERVE_WEIGHT = 1_000_000, 1


class Tender(NamedTuple):
    """A revealed bid: `cost_micro` for each of at most `slots` positions. A job takes at most one bid of each `group`:
    the operator or, for a job on secret shares (`is_joint`), the neighbourhood, which is a group of related
    operators."""

    provider: NodeId
    group: str
    cost_micro: int
    slots: int


def ranked(tenders: Iterable[Tender], seed: bytes) -> list[Tender]:
    """Return the bids, cheapest first. Ties are broken by the secret `seed`, so no bidder can pick a key that wins."""
    return sorted(tenders, key=lambda one: (one.cost_micro, digest("auction-tie", seed, one.provider)))


def teams(tenders: Iterable[Tender], jobs: int, places: int, seed: bytes) -> list[list[Tender]] | None:
    """Return the winners of each of several equal jobs at the lowest total cost, or None if the bids cannot fill them.

    An operator wins at most one position in each job. Taking the cheapest bids first is optimal, because the limits are
    nested: a provider's slots count towards its operator's limit, which counts towards the total.
    """
    won: list[Tender] = []
    of_group: Counter[str] = Counter()
    for one in ranked(tenders, seed):
        count = min(jobs * places - len(won), one.slots, jobs - of_group[one.group])
        won += [one] * count
        of_group[one.group] += count
    if len(won) < jobs * places:
        return None
    # A group's wins are adjacent in `row` and number at most `jobs`, so dealing them out gives no job two of them.
    row = sorted(won, key=lambda one: digest("auction-deal", seed, one.group.encode()))
    return [row[job::jobs] for job in range(jobs)]


def next_best(tenders: Iterable[Tender], team: Iterable[Tender], count: int, seed: bytes) -> list[Tender]:
    """Return up to `count` substitutes for one job: the cheapest bid of each group that is not in its `team`."""
    taken, firsts = {one.group for one in team}, dict[str, Tender]()
    for one in ranked(tenders, seed):
        if one.group not in taken:
            firsts.setdefault(one.group, one)
    return list(firsts.values())[:count]


def at_any_price(request: MatchRequest) -> MatchRequest:
    """Return the request with an unlimited budget, because the budget cannot be checked until the prices are known."""
    core = replace(request.job.core, budget_micro=MicroCredits(AMOUNT_MAX))
    return request._replace(job=replace(request.job, core=core))


def estimate_terms(request: MatchRequest, listings: Sequence[Listing], scores: Scores) -> Match | NoMatch:
    """Return the expected terms for a quote. A job's own price limit caps them, whatever the listed prices are."""
    core = request.job.core
    limit = core.buy.price_micro if core.buy else 0
    if not limit or limit * method_of(core.proof).places > core.budget_micro:
        return match(request, listings, scores)
    found = match(at_any_price(request), listings, scores)
    if isinstance(found, NoMatch):
        return found
    return found._replace(
        agreement=replace(found.agreement, price_max_micro=min(limit, found.agreement.price_max_micro))
    )


def award(request: MatchRequest, asking: AskState, scores: Scores) -> Match | NoMatch:
    """Return the terms of one of the jobs in `asking`. They are deterministic, and so the same after a restart."""
    scores = scores._replace(
        reputation={one.provider: one.reputation for one in asking.bidders}, absence=lambda provider: "", unheard=()
    )
    listings, lost = _collect_offers(request, asking)
    fit = match(_limit_to_bidders(at_any_price(request), listings), listings, scores)
    lost += fit.removed
    if isinstance(fit, NoMatch):
        return _no_deal(asking, len(listings), lost)
    fitting = {entry.provider for entry in fit.roster.entries}
    listings = [
        one._replace(offer=priced(request.job.core, one.offer)) for one in listings if one.offer.provider in fitting
    ]
    if not asking.ask.is_sealed:
        return terms_among(request, listings, scores, lost)
    return _award_auction(request, asking, listings, scores, lost)


def highest_winning(request: MatchRequest, asking: AskState, found: Match) -> int:
    """Return the most that a run can cost at any of this job's auction winners."""
    winners = {entry.provider for entry in found.roster.entries if entry.weight == WINNER_WEIGHT}
    offers = (decode(one.offer.body, Offer) for one in asking.bidders if one.offer and one.provider in winners)
    return max(job_price_at_most(prices_for(request.job.core, offer), request.job) for offer in offers)


def _limit_to_bidders(request: MatchRequest, listings: Sequence[Listing]) -> MatchRequest:
    """Return the request without the named operators that made no offer, so that one may decline without failing it."""
    core, present = request.job.core, {one.operator for one in listings}
    demands = replace(core.demands, operators=tuple(name for name in core.demands.operators if name in present))
    return request._replace(job=replace(request.job, core=replace(core, demands=demands)))


def _collect_offers(request: MatchRequest, asking: AskState) -> tuple[list[Listing], list[Removal]]:
    listings = list[Listing]()
    lost = list[Removal]()
    limit = asking.ask.price_micro
    for one in sorted(asking.bidders, key=lambda one: one.provider):
        if one.loss or one.offer is None:
            lost.append(Removal(one.provider, one.loss, one.why))
            continue
        offer = decode(one.offer.body, Offer)
        cost = job_price_at_most(prices_for(request.job.core, offer), request.job)
        if WAYS[asking.ask.way].is_free and (cost or offer.prices.attempt_micro):
            lost.append(
                Removal(one.provider, "price", f"charges money for a job that is bought with --buy {asking.ask.way}")
            )
        elif limit and cost > limit:
            lost.append(
                Removal(
                    one.provider, "price", f"charges {in_credits(cost)} per run, but the limit is {in_credits(limit)}"
                )
            )
        else:
            listings.append(
                Listing(body_digest("offer", one.offer.body), offer, one.offer, one.operator, one.neighbourhood)
            )
    return listings, lost


def _award_auction(
    request: MatchRequest, asking: AskState, listings: Sequence[Listing], scores: Scores, lost: list[Removal]
) -> Match | NoMatch:
    ask, tenders = asking.ask, [_tender(request, one) for one in listings]
    dealt = teams(tenders, ask.jobs, ask.places, asking.secret)
    if dealt is None:
        return _no_deal(asking, len(listings), lost)
    team = dealt[asking.jobs.index(request.job_id)]
    reserves = next_best(tenders, team, (ROUNDS_MAX - 1) * ask.places, asking.secret)
    weights = {one.provider: WINNER_WEIGHT for one in team} | {one.provider: RESERVE_WEIGHT for one in reserves}
    highest = max(one.cost_micro for one in team)
    for one in tenders:
        if one.provider not in weights:
            why = f"bid {in_credits(one.cost_micro)}, and the winners bid at most {in_credits(highest)}"
            lost.append(Removal(one.provider, "outbid", why))
    found = terms_among(request, [one for one in listings if one.offer.provider in weights], scores, lost)
    if isinstance(found, NoMatch):
        return found
    roster = replace(
        found.roster, entries=tuple(replace(one, weight=weights[one.provider]) for one in found.roster.entries)
    )
    return Match(replace(found.agreement, roster=remembered_digest(roster)), roster, found.removed)


def _tender(request: MatchRequest, listing: Listing) -> Tender:
    """Return the offer as a bid at its worst-case cost, because the job's actual use is not yet known."""
    offer, is_joint = listing.offer, tier_of(request.job.core).is_joint
    cost = job_price_at_most(offer.prices, request.job) + offer.prices.attempt_micro
    return Tender(offer.provider, listing.neighbourhood if is_joint else listing.operator, cost, offer.slots)


def _no_deal(asking: AskState, offers: int, lost: Sequence[Removal]) -> NoMatch:
    ask = asking.ask
    needs = "the job needs" if ask.jobs == 1 else f"each of {ask.jobs} jobs needs"
    rules = ", ".join(f"{count} {rule}" for rule, count in sorted(Counter(one.rule for one in lost).items()))
    reason = next((f" (one {one.sentence})" for one in lost if one.rule == "declined"), "")
    needs += f" {ask.places} operator{'s' if ask.places > 1 else ''}"
    detail = f"{needs}; {offers} of {len(asking.bidders)} providers made an acceptable offer"
    return NoMatch("NoDeal", f"{detail}{'; ' if lost else ''}{rules}{reason}; fix: {_advice(ask, lost)}", tuple(lost))


def _advice(ask: Ask, lost: Sequence[Removal]) -> str:
    rules = {one.rule for one in lost}
    if rules & {"late bid", "silent"}:
        return "increase --bid-seconds, or omit --buy"
    if ask.way == "friend":
        return "ask your friend to allow more, or first to run: quorate friend add YOUR-NODE"
    if ask.price_micro and rules & {"declined", "price"}:
        return "increase --price, lower the job's limits, or omit --buy"
    return "lower --batch" if ask.jobs > 1 and not rules else "try again, or omit --buy"
