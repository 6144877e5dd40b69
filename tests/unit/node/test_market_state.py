"""A requester's node weighs providers by what the ledger says of them and by the work they have from it."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec
import pytest
from tests.support.job_town import Play, Sealed, Town
from tests.support.values import NO_DEMANDS, quorum

from quorate.client.drafting.defaults import TRUST
from quorate.crypto.signing import Identity
from quorate.jobs.requester.state import JobState, Matched, Unmatched
from quorate.market.matching import Match, match
from quorate.model.agreement import Roster
from quorate.model.serialization.codec import encode
from quorate.model.signing.identity import Suite
from quorate.model.transaction import Standing, StandingEntry
from quorate.model.units import Millis, NodeId
from quorate.node.roles.requester.buying.market_state import MarketState

SCORE = 5_000


class Waiting(Play):
    """A job whose members have it and say nothing yet."""

    def __init__(self, town: Town, sealed: Sealed) -> None:
        super().__init__(town, sealed, dict.fromkeys(range(len(town.providers)), "silent"), "")


def trade_of(town: Town, scores: Mapping[NodeId, int], word_of: NodeId | None = None) -> MarketState:
    """The trade of the town's node, which knows every offer and heard `scores` from the ledger, or from another."""
    trade = MarketState(town.genesis, town.network, town.node.node_id, town.sequencer.node_id.__eq__, keys=town.bundles)
    entries = []
    for listing in town.listings():
        trade.learn(listing.signed, listing.offer)
        who = listing.offer.provider
        entries.append(
            StandingEntry(who, listing.operator, listing.neighbourhood, listing.digest, scores.get(who, SCORE))
        )
    answer = Standing(network=town.network, height=1, entries=tuple(entries))
    trade.standing(word_of or town.sequencer.node_id, encode(answer))
    return trade


def weights(roster: Roster) -> dict[NodeId, int]:
    return {entry.provider: entry.weight for entry in roster.entries}


def matched(town: Town, trade: MarketState, jobs: list[JobState]) -> Matched | Unmatched:
    return trade.match(Waiting(town, town.job(quorum(3))).state, jobs, Millis(town.now + 1))


def test_a_provider_of_less_reputation_weighs_less(town: Town) -> None:
    poor = town.providers[2].node_id
    found = matched(town, trade_of(town, {poor: SCORE // 2}), [])
    assert isinstance(found, Matched)
    weighed = weights(found.roster)
    assert {weight for who, weight in weighed.items() if who != poor} == {max(weighed.values())}
    assert weighed[poor] < max(weighed.values())


def test_a_provider_at_work_for_this_node_weighs_less_except_in_a_vote(town: Town) -> None:
    trade = trade_of(town, {})
    play = Waiting(town, town.job(quorum(3)))
    found = trade.match(play.state, [], Millis(town.now))
    assert isinstance(found, Matched)
    assert len(set(weights(found.roster).values())) == 1
    play.feed(found)
    assert play.state.stage == "round"
    busy = {slot.member for slot in play.state.current.live}
    assert len(busy) == 3
    vote = trade.match(Waiting(town, town.job(quorum(3))).state, [play.state], Millis(town.now + 1_000))
    assert isinstance(vote, Matched)
    assert vote.roster == found.roster
    request, listings, scores = trade.market_for(
        Waiting(town, town.job(TRUST)).state, [play.state], Millis(town.now + 1_000)
    )
    later = match(request, listings, scores)
    assert isinstance(later, Match)
    weighed = weights(later.roster)
    assert {who for who, weight in weighed.items() if weight < max(weighed.values())} == busy


def test_nobody_but_the_ledger_says_who_stands(town: Town) -> None:
    found = matched(town, trade_of(town, {}, word_of=town.stranger.node_id), [])
    assert isinstance(found, Unmatched)


@pytest.mark.parametrize("gate", [SCORE, SCORE + 1])
def test_reputation_below_the_gate_of_a_job_leaves_a_provider_out(town: Town, gate: int) -> None:
    poor = town.providers[2].node_id
    job = town.job(quorum(3), demands=msgspec.structs.replace(NO_DEMANDS, reputation_min=gate))
    state = Waiting(town, job).state
    found = trade_of(town, {who.node_id: SCORE + 1 for who in town.providers} | {poor: SCORE}).match(
        state, [], Millis(town.now)
    )
    assert isinstance(found, Matched)
    assert (poor in weights(found.roster)) == (gate == SCORE)


def test_a_job_finds_the_post_quantum_providers_of_a_network_that_accepts_others_too() -> None:
    town = Town()
    hybrid = Identity.generate(Suite.ED25519_ML_DSA_65, town.draw).bundle
    strong = {who.node_id for who in town.providers[:4]}
    town.bundles |= dict.fromkeys(strong, hybrid)
    town.genesis = msgspec.structs.replace(town.genesis, suites=(Suite.ED25519, Suite.ED25519_ML_DSA_65))
    job = town.job(quorum(3), demands=msgspec.structs.replace(NO_DEMANDS, require_post_quantum=True))
    found = trade_of(town, {}).match(Waiting(town, job).state, [], Millis(town.now))
    assert isinstance(found, Matched)
    assert weights(found.roster).keys() == strong
