"""The same work costs as much among a thousand simulated nodes as among two hundred. A benchmark runs ten thousand."""

from __future__ import annotations

import asyncio

import pytest
from tests.world.market.test_finding import questions_of
from tests.world.network.growth import DISTANT, NEWCOMERS, admit_together, measure_phases
from tests.world.simulation.crowd import play_crowd
from tests.world.simulation.world import World, play

from quorate.model.market.discovery import WANTED
from quorate.model.network_membership import MemberNews
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Envelope
from quorate.model.units import NodeId

pytestmark = pytest.mark.slow


def test_jobs_and_idling_cost_no_more_among_a_thousand_nodes() -> None:
    few, many = measure_phases(200), measure_phases(1_000)
    for phase, factor in {"start": 5, "idle": 1, "jobs": 1}.items():
        assert many[phase].messages <= 1.3 * factor * few[phase].messages, phase
        assert many[phase].size_bytes <= 1.3 * factor * few[phase].size_bytes, phase
    assert many["start"].messages < 10 * 1_000
    assert many["joins"].messages < 3 * NEWCOMERS * 1_000, "one message to each node, and its acknowledgement"


def test_providers_that_leave_are_replaced_without_a_new_question() -> None:
    async def story(world: World) -> None:
        buyer, asked = world.nodes[0].role, questions_of(world)
        followed = [one for one in world.computers.values() if buyer.offers.follows(one.node_id)]
        for computer in followed[:3]:
            await world.remove(computer.name)
        await asyncio.sleep(8)
        assert sum(buyer.offers.follows(one.node_id) for one in world.computers.values()) == WANTED + 3
        assert buyer.market.standing_offers() == WANTED
        assert not asked

    play_crowd(story, 100)


def count_changes(envelope: bytes) -> int:
    bodies = (said.body for said in decode(envelope, Envelope).plain if said.noun == "member_news")
    return sum(len(decode(body, MemberNews).changes) for body in bodies)


def test_a_member_hears_once_of_each_of_many_newcomers() -> None:
    async def story(world: World) -> None:
        await admit_together(world, 1)
        member, told = world.computers["p00"].node_id, list[int]()
        world.wire.taps.append(lambda source, target, data: told.append(count_changes(data) * (target == member)))
        await admit_together(world, 20)
        assert 20 <= sum(told) <= 30, "only those that are on their way at the full second come twice"

    play(story, providers=2, weather=DISTANT)


def test_a_lost_change_is_repeated_while_further_ones_keep_coming() -> None:
    async def story(world: World) -> None:
        await admit_together(world, 1)
        member, lost = world.computers["p00"], list[bytes]()

        def lose_first(source: NodeId, target: NodeId, data: bytes) -> bytes | None:
            if lost or target != member.node_id or not count_changes(data):
                return data
            lost.append(data)
            return None

        world.wire.meddlers.append(lose_first)
        for number in range(3, 8):
            await world.join(f"p{number:02}")
            await asyncio.sleep(0.3)
        assert lost
        assert member.node.members.known == 6

    play(story, providers=2)
