"""Finds the offers that fit a job, and creates its agreement (message 3 of docs/spec/protocol.md).

Each offer must pass the rules here and in `market.offer_fit`; `quorate explain` prints the first rule that it fails.
The remaining offers are then filtered as a group: by price relative to the majority (`outlier_filter`), to one
execution engine, to the nearest providers (`offer_search`), and to the budget, dropping the most expensive first.
The result is the *roster*: the candidates, sorted by provider, each with its weight in the random draw. A price above
the median lowers that weight (`market.price_weights`), and in a vote so does a size below it (`market.vote_weights`).
Roster and budget limit the rounds and substitutes (rule R7).

A check keeps sleeping and expensive operators in its roster (`market.check_pool`), and no score changes its weights.

For a contract call, the ledger chooses the members (the contract's *panel*). The agreement covers the prices that the
ledger reports for the panel, so the budget removes no offer. Until a panel exists, the fitting offers give an estimate.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import islice
from statistics import median_low
from types import MappingProxyType
from typing import NamedTuple

import msgspec

from quorate.crypto.checkpoints import trust_of
from quorate.crypto.digests import digest, remembered_digest
from quorate.crypto.signing import node_id
from quorate.execute.engine import RELEASED_ENGINE, UNRELEASED
from quorate.execute.kinds import agreed_engine
from quorate.market.amount_formatting import above_budget, in_credits
from quorate.market.bonds import fee_micro, surety_micro
from quorate.market.check_pool import (
    Absentee,
    Silent,
    add_silent_entries,
    describe_unknown_majority,
    find_highest_prices,
    select_silent,
)
from quorate.market.crash_bills import extend_term_ms
from quorate.market.local_reputation import GATE, STRANGER, left_out
from quorate.market.offer_book import Listing
from quorate.market.offer_fit import misfit, unwanted
from quorate.market.offer_search import Seats, distance
from quorate.market.outlier_filter import TOO_DEAR, common_engine, dear_above, no_common_engine
from quorate.market.price_weights import DEAR_BELOW_PPM, FULL_PPM, compute_price_factors
from quorate.market.pricing import job_price_at_most, meter_of, pays_split_vote, price_at_most, priced, term_ms_least
from quorate.market.shortage_report import absent_operator, too_few
from quorate.market.slot_waits import TERM_MARGIN_MS, caps_substitutes, may_prefer_idle_providers, waits_for_sleepers
from quorate.market.vote_weights import cap_at_median, compute_size_factors
from quorate.model.agreement import Agreement, Roster, RosterEntry
from quorate.model.checks import SLEEP_MS_MAX
from quorate.model.demands import THIN_POOL, Timeouts
from quorate.model.job import Job, JobCore
from quorate.model.network import Genesis, Windows
from quorate.model.offer import Prices
from quorate.model.protocols import OLDEST, rules_among
from quorate.model.sentences.unreachable_advice import NO_PROVIDERS, UNREACHABLE
from quorate.model.signing.identity import POST_QUANTUM, Suite
from quorate.model.units import ROUNDS_MAX, Digest, JobId, MicroCredits, Millis, NodeId
from quorate.privacy.tiers import tier_of
from quorate.verify.check.counting import count_enough
from quorate.verify.methods import method_of, uses_check

OPENING_MARGIN_MS = 10_000
"""An offer must be valid for this much longer, so that it has not expired when the escrow opens."""
SETTLING_MARGIN_MS = 60_000
"""Extra time between the last timeout and `settle_by_ms`, to allow for clock skew and for posting the settlement."""
SCORE_MAX = 10_000
FAR_SHOWN_MAX = 8  # how many offers beyond a full roster are listed as removed


class MatchRequest(NamedTuple):
    """A job to match. `audit_seed` is the node's secret that selects reruns; the agreement has only its digest (R13).

    For a contract call, `panel` has the prices of the members that the ledger has chosen, or is empty if it has chosen
    none yet. `protocol` is the network's current protocol version.
    """

    job: Job
    job_id: JobId
    genesis: Genesis
    network: Digest
    node: NodeId
    audit_seed: Digest
    now_ms: Millis
    panel: tuple[Prices, ...] = ()
    protocol: int = OLDEST


class Scores(NamedTuple):
    """This node's information about providers.

    `reputation` has the published score of each provider with a valid offer on the ledger, and `suites` its signature
    suite. `absence` returns why a provider is unreachable, or "". `unheard` lists providers whose offers are on the
    ledger but never reached this node. `answer_ms` has response times, and `experience` gives this node's private
    scores of operators; one below `GATE` is bad. `refused` returns the offers that the node's policy rejects for a job.
    Only a check counts the `absentees`.
    """

    reputation: Mapping[NodeId, int]
    load_per_mille: Mapping[NodeId, int]
    suites: Mapping[NodeId, Suite] = MappingProxyType({})
    absence: Callable[[NodeId], str] = lambda provider: ""
    unheard: Sequence[NodeId] = ()
    answer_ms: Mapping[NodeId, int] = MappingProxyType({})
    experience: Callable[[JobCore], Callable[[str], int]] = lambda core: lambda operator: STRANGER
    refused: Callable[[JobCore, Sequence[Listing]], Mapping[NodeId, Removal]] = lambda core, listings: {}
    free_stakes: Mapping[NodeId, int] = MappingProxyType({})  # in micro-credits
    absentees: Mapping[NodeId, Absentee] = MappingProxyType({})


class Removal(NamedTuple):
    """An offer that a `rule` has excluded. `sentence` gives the reason, and completes the phrase "the provider ..."."""

    provider: NodeId
    rule: str
    sentence: str

    @property
    def line(self) -> str:
        """The removal as a line for the job's notes."""
        return f"rule {self.rule} removed {self.provider.hex()[:8]}: it {self.sentence}"


class Match(NamedTuple):
    """The terms of a job. `price_factors` has the factors by which prices have lowered the weights of the roster, in
    parts per million. It is empty for a job whose draw does not weigh prices. A check also has the `sleepers`' last
    offers, and the `highest` of each price."""

    agreement: Agreement
    roster: Roster
    removed: tuple[Removal, ...]
    price_factors: Mapping[NodeId, int] = MappingProxyType({})
    sleepers: tuple[Listing, ...] = ()
    highest: Prices | None = None
    awake: frozenset[NodeId] = frozenset()
    """The providers of a check that have a valid offer and can be reached."""

    def is_dear(self, provider: NodeId) -> bool:
        """Return whether the provider is so expensive that it must get no extra jobs for being idle."""
        return self.price_factors.get(provider, FULL_PPM) < DEAR_BELOW_PPM


class NoMatch(NamedTuple):
    """No agreement is possible now. `error` is the name of an error class, `detail` a sentence with the numbers. If the
    budget is too small, `needed_micro` is the budget that would be enough."""

    error: str
    detail: str
    removed: tuple[Removal, ...]
    needed_micro: MicroCredits = MicroCredits(0)


def match(request: MatchRequest, listings: Sequence[Listing], scores: Scores) -> Match | NoMatch:
    """Return the terms on which this job can run now, or the reason why it cannot."""
    if uses_check(request.job.core.proof):
        return _match_check(request, listings, scores)
    passed, removed, _ = _filter_offers(request, listings, scores)
    removed[:0] = _list_unreachable(scores.unheard, scores)
    fitting = [listing._replace(offer=priced(request.job.core, listing.offer)) for listing in passed]
    if request.job.core.call:
        return _match_call(request, sorted(fitting, key=_provider), removed, scores)
    if absent := absent_operator(request.job.core, listings):
        return NoMatch("CohortTooLarge", absent, tuple(removed))
    alike = _filter_group(request, fitting)
    removed += sorted(alike.removed)
    if alike.divided:
        return NoMatch("CohortTooLarge", alike.divided, tuple(removed))
    fitting, avoided = _drop_distrusted(request, alike.listings, scores)
    fitting, others = _fill_roster(request, fitting)
    removed += avoided + others
    if _count_positions(request, fitting) < method_of(request.job.core.proof).places:
        rules = [removal.rule for removal in removed]
        detail = too_few(request.job.core, _count_positions(request, fitting), listings, rules)
        return NoMatch("CohortTooLarge", detail if listings or removed else NO_PROVIDERS, tuple(removed))
    return terms_among(request, fitting, scores, removed)


def _list_unreachable(providers: Iterable[NodeId], scores: Scores) -> list[Removal]:
    return [Removal(provider, UNREACHABLE, why) for provider in providers if (why := scores.absence(provider))]


def _match_check(request: MatchRequest, valid: Sequence[Listing], scores: Scores) -> Match | NoMatch:
    core = request.job.core
    usable = {key: last for key, one in scores.absentees.items() if (last := one.get_usable_offer(request.now_ms))}
    listings = (*valid, *usable.values())
    awake = {_provider(item) for item in valid if not scores.absence(_provider(item))}
    answers_ms = {key: answer_ms for key, answer_ms in scores.answer_ms.items() if key in awake}
    # Sleepers count as near as the median, or else a full roster would follow whoever is awake.
    assumed_ms = dict.fromkeys(map(_provider, listings), median_low(answers_ms.values())) if answers_ms else {}
    patient = scores._replace(
        reputation={**{key: one.reputation for key, one in scores.absentees.items()}, **scores.reputation},
        absence=lambda provider: "",
        answer_ms=assumed_ms | answers_ms,
        experience=Scores({}, {}).experience,  # distrust takes the place of private scores
    )
    passed, removed, _ = _filter_offers(request, listings, patient)
    if absent := absent_operator(core, listings):
        return NoMatch("CohortTooLarge", absent, tuple(removed))
    alike = _filter_group(request, [item._replace(offer=priced(core, item.offer)) for item in passed])
    fitting, others = _fill_roster(request, alike.listings)
    removed += sorted(alike.removed) + others
    if alike.divided:
        return NoMatch("CohortTooLarge", alike.divided, tuple(removed))
    if awake.isdisjoint(map(_provider, fitting)):  # more likely this node is cut off than everybody asleep
        removed += _list_unreachable(map(_provider, fitting), scores)
        fitting = []
    if operators(fitting) < core.proof.replicas:
        removed += _list_unreachable(scores.unheard, scores)
        detail = too_few(core, operators(fitting), listings, [removal.rule for removal in removed])
        return NoMatch("CohortTooLarge", detail if listings or removed else NO_PROVIDERS, tuple(removed))
    kept = {removal.provider for removal in removed if removal.rule in ("price", "expired")}
    unknown = [Silent(*one[:3]) for key, one in scores.absentees.items() if key not in usable and one.may_fit(core)]
    pool = [*unknown, *(Silent.of(item) for item in listings if _provider(item) in kept)]
    silent = select_silent(fitting, pool)
    size = operators(fitting) + len(silent)
    enough = count_enough(size, core.proof.replicas, THIN_POOL in core.demands.allow)
    if operators(fitting) < enough:
        return NoMatch("CohortTooLarge", describe_unknown_majority(silent, size), tuple(removed))
    found = _within_budget(request, fitting, enough)
    removed += found.removed
    if found.terms is None:
        return NoMatch("UnaffordableJob", found.detail, tuple(removed), found.needed_micro)
    factors = compute_price_factors(request.job, fitting)
    equal = Scores(dict.fromkeys(map(_provider, fitting), SCORE_MAX), {})
    entries = _weigh_roster(found.roster, equal, factors, compute_size_factors(fitting))
    silent = select_silent(found.roster, [*silent, *map(Silent.of, fitting)])
    roster = Roster(network=request.network, entries=add_silent_entries(entries, silent))
    sleepers = tuple(item for item in found.roster if _provider(item) in usable)
    agreement = _build_agreement(request, found.roster, roster, found.terms)
    highest = find_highest_prices(found.roster)
    return Match(agreement, roster, tuple(removed), factors, sleepers, highest, frozenset(awake))


def terms_among(request: MatchRequest, fit: list[Listing], scores: Scores, excluded: list[Removal]) -> Match | NoMatch:
    """Return the terms for the offers in `fit`, which are sorted, priced, and have passed all rules but the budget."""
    found = _within_budget(request, fit, method_of(request.job.core.proof).places)
    removed = excluded + found.removed
    if found.terms is None:
        return NoMatch("UnaffordableJob", found.detail, tuple(removed), found.needed_micro)
    factors = compute_price_factors(request.job, fit) if _weighs_prices(request.job.core) else {}
    scores = _hide_load_from_votes(request, scores)
    sizes: Mapping[NodeId, int] = {}
    if caps_substitutes(request.job.core):
        sizes = compute_size_factors(found.roster)
        scores = scores._replace(reputation=cap_at_median(found.roster, scores.reputation))
    roster = Roster(network=request.network, entries=_weigh_roster(found.roster, scores, factors, sizes))
    return Match(_build_agreement(request, found.roster, roster, found.terms), roster, tuple(removed), factors)


def _hide_load_from_votes(request: MatchRequest, scores: Scores) -> Scores:
    """Return the scores without the providers' load, if the job's result is compared with another.

    A cheater that returns a false result at once is never busy, so it would get up to ten times an honest weight.
    """
    return scores if may_prefer_idle_providers(request.job.core) else scores._replace(load_per_mille={})


def _weighs_prices(core: JobCore) -> bool:
    """Return whether prices lower the weights in the draw of this job.

    An auction chooses by bids instead. The receipt of a job on secret shares (`is_joint`) states the odds that
    colluding members were drawn, and those odds take no account of prices.
    """
    return not (core.buy and core.buy.is_auction) and not tier_of(core).is_joint


def _weigh_roster(
    listings: Sequence[Listing], scores: Scores, factors: Mapping[NodeId, int], sizes: Mapping[NodeId, int]
) -> tuple[RosterEntry, ...]:
    """Return the entries of a roster, with weights that follow score, load, the `factors` of the prices, and those of
    the `sizes`."""
    loads = {_provider(item): scores.load_per_mille.get(_provider(item), 0) for item in listings}
    usual_loads = [load for provider, load in loads.items() if factors.get(provider, FULL_PPM) >= DEAR_BELOW_PPM]
    usual_load = sum(usual_loads) // max(1, len(usual_loads))
    entries = []
    for listing in listings:
        provider = _provider(listing)
        factor = factors.get(provider, FULL_PPM)
        load = loads[provider]
        if factor < DEAR_BELOW_PPM:
            # An expensive provider stays idle while the others work through a batch, which must not raise its weight.
            load = max(load, usual_load)
        lowered = weight(scores.reputation.get(provider, 0), load) * factor // FULL_PPM
        entries.append(_build_entry(listing, max(1, lowered * sizes.get(provider, FULL_PPM) // FULL_PPM)))
    return tuple(entries)


def seats_free(request: MatchRequest, listings: Sequence[Listing], scores: Scores) -> int:
    """Return how many more fitting offers the roster has room for."""
    seats = _filter_offers(request, listings, scores)[2]
    return seats.count - seats.taken


def _filter_offers(
    request: MatchRequest, listings: Sequence[Listing], scores: Scores
) -> tuple[list[Listing], list[Removal], Seats]:
    """Return the nearest fitting offers that fill a roster, the removed offers, and the roster's occupancy."""
    seats = Seats(request.job.core)
    experience = scores.experience(request.job.core)
    fitting = list[Listing]()
    removed = list[Removal]()
    ranked, refused = iter(_rank_offers(request, listings, scores)), scores.refused(request.job.core, listings)
    while not seats.are_full and (listing := next(ranked, None)):
        if removal := _find_removal(request, listing, scores) or refused.get(listing.offer.provider):
            removed.append(removal)
        else:
            fitting.append(listing)
            if experience(listing.operator) >= GATE:  # an operator with a low score may still be excluded
                seats.take(listing)
    removed += (Removal(_provider(far), "roster", seats.take(far)) for far in islice(ranked, FAR_SHOWN_MAX))
    return fitting, sorted(removed), seats


def _rank_offers(request: MatchRequest, listings: Sequence[Listing], standing: Scores) -> list[Listing]:
    """Return the offers in the order in which they may enter a roster, nearest first.

    Ties go to the higher weight, and then to the next id after this node's own, so that no provider is first for every
    requester. If the job's results are compared, load affects only the order among the machines of one operator.
    """

    def rank(scores: Scores, listing: Listing) -> tuple[int, int, bool, NodeId]:
        provider = listing.offer.provider
        return distance(scores.answer_ms.get(provider)), -_weight(listing, scores), provider < request.node, provider

    machines = defaultdict[str, deque[Listing]](deque)
    for listing in sorted(listings, key=partial(rank, standing)):
        machines[listing.operator].append(listing)
    turns = sorted(listings, key=partial(rank, _hide_load_from_votes(request, standing)))
    return [machines[turn.operator].popleft() for turn in turns]


def _match_call(
    request: MatchRequest, fitting: list[Listing], removed: list[Removal], scores: Scores
) -> Match | NoMatch:
    core = request.job.core
    assert core.call is not None
    least = method_of(method_of(core.proof).agreed(request.genesis)).least
    if len(request.panel) >= least:
        pool, others = _on_engine(request, fitting, core.call.engine)
    else:  # The ledger must draw a panel first, by the same rules. Protocol 9 refuses a tie of engines.
        pool, others, divided = _filter_group(request, fitting)
        if divided:
            return NoMatch("CohortTooLarge", divided, (*removed, *others))
    excluded = (*removed, *others)
    if operators(pool) < least:
        return NoMatch(
            "CohortTooLarge",
            f"{least} operators must agree on the call, but only {operators(pool)} can run it",
            excluded,
        )
    terms = _worst_case(request, request.panel or _tariffs(pool), 1)
    if terms.total_micro > core.budget_micro:
        detail = above_budget("call", terms.total_micro, core.budget_micro)
        return NoMatch("UnaffordableJob", detail, excluded, MicroCredits(terms.total_micro))
    roster = Roster(network=request.network, entries=_weigh_roster(pool, scores, {}, {}))
    drawn = _build_agreement(request, pool, roster, terms)
    return Match(msgspec.structs.replace(drawn, roster=core.call.contract, reserves=0), roster, excluded)


def weight(reputation: int, load_per_mille: int) -> int:
    """Return a provider's draw weight before prices: its reputation (0 to 10,000) times its idle share, at least 1."""
    free = 1000 - min(max(load_per_mille, 0), 1000)
    return max(1, min(reputation, SCORE_MAX) * free // 1000)


def operators(listings: Sequence[Listing]) -> int:
    """Return the number of different operators. A cohort takes only one node of each."""
    return len({listing.operator for listing in listings})


def _count_positions(request: MatchRequest, listings: Sequence[Listing]) -> int:
    """Return how many positions of a cohort these offers can fill with independent providers. The members of a *joint*
    job, which compute on secret shares, must be from different neighbourhoods (groups of related operators)."""
    is_joint = tier_of(request.job.core).is_joint
    return len({listing.neighbourhood for listing in listings}) if is_joint else operators(listings)


def term_ms(timeouts: Timeouts, runs: int, windows: Windows) -> Millis:
    """Return the time from the escrow's opening to the settlement deadline: the ledger's minimum plus a margin."""
    return Millis(term_ms_least(timeouts, runs, windows) + windows.cancel_ms + SETTLING_MARGIN_MS)


# Rules for one offer. Each returns why the offer is left out, or an empty text.


def _check_expiry(request: MatchRequest, listing: Listing, scores: Scores) -> str:
    if listing.offer.provider in scores.absentees:  # only a check lists such an offer
        return ""
    left = listing.offer.expires_ms - request.now_ms
    return f"has an offer that expires in {max(left, 0)} ms" if left <= OPENING_MARGIN_MS else ""


def _check_network(request: MatchRequest, listing: Listing, scores: Scores) -> str:
    return "made its offer for another network" if listing.offer.network != request.network else ""


def _check_suite(request: MatchRequest, listing: Listing, scores: Scores) -> str:
    """Check the signature suite: the network must accept it, and it must be post-quantum if the job demands that."""
    accepted = request.genesis.suites
    suite = scores.suites.get(listing.offer.provider)
    if suite is not None and suite not in accepted:
        return f"signs with {suite}, but the network accepts {', '.join(accepted)}"
    if not request.job.core.demands.require_post_quantum or all(name in POST_QUANTUM for name in accepted):
        return ""
    if suite is None:
        return "has not sent its keys yet, and the job requires post-quantum signatures"
    return "" if suite.post_quantum else f"signs with {suite}, but the job requires post-quantum signatures"


def _check_on_ledger(request: MatchRequest, listing: Listing, scores: Scores) -> str:
    return "" if listing.offer.provider in scores.reputation else "has no valid offer on the ledger"


def _check_reputation(request: MatchRequest, listing: Listing, scores: Scores) -> str:
    gate = max(request.genesis.reputation_gate, request.job.core.demands.reputation_min)
    score = scores.reputation[listing.offer.provider]
    return f"has reputation {score}, below the minimum of {gate}" if score < gate else ""


def _check_bond(request: MatchRequest, listing: Listing, scores: Scores) -> str:
    wanted, free = surety_micro(request.job.core, request.genesis), scores.free_stakes.get(listing.offer.provider, 0)
    return (
        f"has {in_credits(free)} of its own stake free, but the bond needs {in_credits(wanted)}"
        if free < wanted
        else ""
    )


def _check_party(request: MatchRequest, listing: Listing, scores: Scores) -> str:
    provider = listing.offer.provider
    if provider in map(node_id, request.genesis.ledger):
        return "is a key of the ledger"
    if provider == request.node:
        return "is the requester's node"
    return "is the requester" if provider == request.job.core.requester else ""


def _check_reachable(request: MatchRequest, listing: Listing, scores: Scores) -> str:
    """Check reachability, except for a contract call, whose members the ledger chooses and probes itself."""
    return "" if request.job.core.call else scores.absence(listing.offer.provider)


OfferRule = Callable[[MatchRequest, Listing, Scores], str]
VALIDITY: tuple[tuple[str, OfferRule], ...] = (("expired", _check_expiry), ("network", _check_network))
PROVIDER: tuple[tuple[str, OfferRule], ...] = (
    ("operators", lambda request, listing, standing: unwanted(request.job.core.demands, listing.operator)),
    ("suite", _check_suite),
    ("standing", _check_on_ledger),
    ("reputation", _check_reputation),
    ("bond", _check_bond),
    ("party", _check_party),
    (UNREACHABLE, _check_reachable),
)


def _find_removal(request: MatchRequest, listing: Listing, scores: Scores) -> Removal | None:
    """Return the first rule that excludes the offer, or None. Check its validity, then its fit, then its provider."""
    provider = listing.offer.provider
    for name, rule in VALIDITY:
        if why := rule(request, listing, scores):
            return Removal(provider, name, why)
    if found := misfit(request.job.core, listing.offer):
        if found.rule == "capability" and listing.offer.engine.startswith(UNRELEASED):
            # On an unreleased engine, the runtime may have failed its self-test or may still be in preparation.
            return Removal(provider, "engine", f"runs {listing.offer.engine}, and {found.sentence}")
        return Removal(provider, found.rule, found.sentence)
    for name, rule in PROVIDER:
        if why := rule(request, listing, scores):
            return Removal(provider, name, why)
    return None


# Rules for all offers together


def _provider(listing: Listing) -> NodeId:
    return listing.offer.provider


class _Filtered(NamedTuple):
    """The offers left after filtering by price and engine. `divided` is the error text if no engine has a majority."""

    listings: list[Listing]
    removed: list[Removal]
    divided: str = ""


def _filter_group(request: MatchRequest, listings: list[Listing]) -> _Filtered:
    """Keep the moderately priced offers on the majority's engine. On success, at least half of the operators remain."""
    if not listings:
        return _Filtered([], [])
    cheap, expensive = _drop_expensive(request, listings)
    kind, count = request.job.core.program.kind, operators(listings)
    offered = [(item.operator, agreed_engine(kind, item.offer.engine)) for item in cheap]
    engine = common_engine(offered, count, RELEASED_ENGINE)
    if engine is None:
        return _Filtered([], expensive, no_common_engine(offered, count))
    same, others = _on_engine(request, cheap, engine)
    return _Filtered(same, [*expensive, *others])


def _on_engine(request: MatchRequest, listings: list[Listing], engine: str) -> tuple[list[Listing], list[Removal]]:
    """Keep the offers on `engine`. Engines count fuel differently, so results from two engines could not agree."""
    kind = request.job.core.program.kind
    same = list[Listing]()
    others = list[Removal]()
    for item in listings:
        if agreed_engine(kind, item.offer.engine) == engine:
            same.append(item)
        else:
            why = f"runs {item.offer.engine}, but the job runs on {engine}"
            others.append(Removal(_provider(item), "engine", why))
    return same, others


def _drop_distrusted(request: MatchRequest, pool: list[Listing], scores: Scores) -> tuple[list[Listing], list[Removal]]:
    """Exclude operators with a low private score, unless the user has named the operators or too few would remain."""
    core = request.job.core
    experience = scores.experience(core)
    seen = {item.operator: experience(item.operator) for item in pool}
    bad = frozenset() if core.demands.operators else left_out(seen, method_of(core.proof).places)
    kept = [item for item in pool if item.operator not in bad]
    if not bad or _count_positions(request, kept) < method_of(core.proof).places:
        return pool, []
    why = "belongs to {}, whom this node's own experience scores {:,}, below the minimum of {:,}"
    excluded = (item for item in pool if item.operator in bad)
    return kept, [
        Removal(_provider(it), "experience", why.format(it.operator, seen[it.operator], GATE)) for it in excluded
    ]


def _fill_roster(request: MatchRequest, nearest_first: Sequence[Listing]) -> tuple[list[Listing], list[Removal]]:
    seats = Seats(request.job.core)
    refusals = [(item, seats.take(item)) for item in nearest_first]
    others = [Removal(_provider(item), "roster", why) for item, why in refusals if why]
    return sorted((item for item, why in refusals if not why), key=_provider), others


def _drop_expensive(request: MatchRequest, listings: list[Listing]) -> tuple[list[Listing], list[Removal]]:
    """Remove offers that cost many times as much as most others, at either the job's highest or its lowest fuel use.

    A contract call is compared only at the highest, as on the ledger. An operator counts with its most expensive offer.
    """
    core = request.job.core
    kept = listings
    removed = list[Removal]()
    meter = meter_of(request.job)
    for fuel in (core.fuel_most,) if core.call else (core.fuel_most, core.fuel_least):
        costs = [price_at_most(item.offer.prices, fuel, meter) + item.offer.prices.attempt_micro for item in kept]
        highest: dict[str, int] = {}
        for item, cost in zip(kept, costs, strict=True):
            highest[item.operator] = max(cost, highest.get(item.operator, 0))
        limit = dear_above(highest.values())
        cheap = [item for item, cost in zip(kept, costs, strict=True) if cost <= limit]
        if 2 * operators(cheap) <= operators(listings):
            break
        removed += [
            Removal(_provider(item), "price", f"may cost {in_credits(cost)}, {TOO_DEAR}")
            for item, cost in zip(kept, costs, strict=True)
            if cost > limit
        ]
        kept = cheap
    return kept, removed


def _weight(listing: Listing, scores: Scores) -> int:
    provider = listing.offer.provider
    return weight(scores.reputation.get(provider, 0), scores.load_per_mille.get(provider, 0))


class _WorstCase(NamedTuple):
    """The most that a roster can cost: for one run, for one attempt, and in total over `rounds`. The total equals
    `pricing.spend_at_most` plus the fees for an additional bond."""

    price_micro: int
    attempt_micro: int
    rounds: int
    total_micro: int


class _Affordable(NamedTuple):
    """The roster that the budget covers, with its terms. If `terms` is None, `detail` and `needed_micro` explain
    why."""

    roster: list[Listing]
    terms: _WorstCase | None
    removed: list[Removal]
    detail: str = ""
    needed_micro: MicroCredits = MicroCredits(0)


def _cost(request: MatchRequest, listing: Listing) -> int:
    return job_price_at_most(listing.offer.prices, request.job)


def _tariffs(listings: Sequence[Listing]) -> tuple[Prices, ...]:
    return tuple(item.offer.prices for item in listings)


def _worst_case(request: MatchRequest, tariffs: Sequence[Prices], rounds: int) -> _WorstCase:
    width = method_of(request.job.core.proof).places
    price = max(job_price_at_most(prices, request.job) for prices in tariffs)
    attempt = max(prices.attempt_micro for prices in tariffs)
    fees = fee_micro(request.job.core, request.genesis) * min(len(tariffs), width * (rounds + 1))
    return _WorstCase(price, attempt, rounds, width * price + width * rounds * attempt + fees)


def _payable(request: MatchRequest, roster: Sequence[Listing]) -> _WorstCase | None:
    """Return the cost with as many rounds as roster and budget allow, or None if the budget does not cover one
    round."""
    rounds_max = 1 if tier_of(request.job.core).is_joint or uses_check(request.job.core.proof) else ROUNDS_MAX
    allowed = min(rounds_max, operators(roster) // method_of(request.job.core.proof).places)
    tariffs = _tariffs(roster)
    offered = (_worst_case(request, tariffs, rounds) for rounds in range(allowed, 0, -1))
    return next((terms for terms in offered if terms.total_micro <= request.job.core.budget_micro), None)


def _within_budget(request: MatchRequest, fitting: Sequence[Listing], least: int) -> _Affordable:
    """Remove the most expensive offers until the budget covers the worst-case cost of one round. `least` operators must
    remain."""
    budget, width = request.job.core.budget_micro, method_of(request.job.core.proof).places
    roster = list(fitting)
    excluded: list[Removal] = []
    while (terms := _payable(request, roster)) is None:
        costliest = max(
            roster, key=lambda item: (_cost(request, item) + item.offer.prices.attempt_micro, _provider(item))
        )
        rest = [item for item in roster if item is not costliest]
        if _count_positions(request, rest) < least:
            needed = _worst_case(request, _tariffs(roster), 1).total_micro
            return _Affordable(roster, None, excluded, above_budget("job", needed, budget), MicroCredits(needed))
        run, attempt = in_credits(_cost(request, costliest)), in_credits(costliest.offer.prices.attempt_micro)
        price = f"{run} per run and {attempt} per attempt"
        why = f"may cost {price}: the budget of {in_credits(budget)} does not cover {width} such provider(s)"
        excluded.append(Removal(_provider(costliest), "price", why))
        roster = rest
    return _Affordable(roster, terms, excluded)


def _build_entry(listing: Listing, draw_weight: int) -> RosterEntry:
    offer = listing.offer
    return RosterEntry(
        offer=listing.digest,
        provider=offer.provider,
        operator=listing.operator,
        neighbourhood=listing.neighbourhood,
        weight=draw_weight,
    )


def _build_agreement(
    request: MatchRequest, listings: Sequence[Listing], roster: Roster, terms: _WorstCase
) -> Agreement:
    core = request.job.core
    genesis = request.genesis
    tier = tier_of(request.job.core)
    width, runs = method_of(core.proof).places, method_of(core.proof).runs_in_a_row(terms.rounds)
    term = extend_term_ms(term_ms(core.timeouts, runs, genesis.windows), core, request.protocol, runs, genesis)
    if uses_check(core.proof) and waits_for_sleepers(core.timeouts):
        term = Millis(max(term, min(SLEEP_MS_MAX, genesis.term_ms_max) - core.timeouts.match_ms - TERM_MARGIN_MS))
    return Agreement(
        network=request.network,
        job=request.job_id,
        requester=core.requester,
        node=request.node,
        roster=remembered_digest(roster),
        proof=method_of(core.proof).agreed(genesis),
        rounds=terms.rounds,
        reserves=0
        if tier.is_joint or uses_check(core.proof)
        else min(width, operators(listings) - terms.rounds * width),
        results=tier.results,
        by_neighbourhood=tier.is_joint,
        attested=bool(tier.enclave),
        timeouts=core.timeouts,
        price_max_micro=MicroCredits(terms.price_micro),
        attempt_max_micro=MicroCredits(terms.attempt_micro),
        bond_micro=genesis.bond_micro,
        engine=agreed_engine(core.program.kind, listings[0].offer.engine),
        ledger_trust=trust_of(genesis),
        audit_commitment=digest("audit-seed", request.audit_seed),
        channel=b"",
        settle_by_ms=Millis(request.now_ms + core.timeouts.match_ms + term),
        pays_split_vote=pays_split_vote(core, (item.offer for item in listings)),
        clears_honest_votes=width > 1 and terms.rounds > 1 and rules_among([request.protocol]).clears_honest_votes,
    )
