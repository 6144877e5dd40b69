"""Providers fetch large inputs from the nodes of requesters. A node that announces inputs and never sends them delays
only its own jobs."""

from __future__ import annotations

import asyncio

import pytest
from tests.unit.node.test_blob_fetcher import BLOB, Holder, download
from tests.world.network.job_traffic import make_strangers
from tests.world.simulation.world import World, play

pytestmark = pytest.mark.slow


BAITS = 12
HONEST_S = 12


@pytest.mark.parametrize("baits", [0, BAITS])
def test_inputs_that_never_arrive_hold_up_no_others(baits: int) -> None:
    """Three honest jobs of 50 KB failed while the inputs of others were awaited."""

    async def story(world: World) -> None:
        now = asyncio.get_running_loop().time
        for number in range(baits):
            await world.submit(world.draft(bytes([number]) * 50_000, "quorum of 3"), 1)
        await asyncio.sleep(3)
        for number in range(3):
            began = now()
            await world.result(await world.submit(world.draft(b"x%d" % number * 25_000, "quorum of 3")))
            assert now() - began < HONEST_S

    play(story, providers=4, nodes=2, requesters={"never_sends_inputs": 1}, longest_s=3_000)


def test_a_shared_input_is_fetched_from_whoever_sends_it() -> None:
    """Both nodes announce the same bytes. The first one to be asked never sends them."""
    given = b"the same" * 10_000

    async def story(world: World) -> None:
        now = asyncio.get_running_loop().time
        await world.submit(world.draft(given, "quorum of 3"), 1)
        await asyncio.sleep(1)
        began = now()
        await world.result(await world.submit(world.draft(given, "quorum of 3")))
        assert now() - began < HONEST_S

    play(story, providers=4, nodes=2, requesters={"never_sends_inputs": 1}, longest_s=3_000)


def test_a_member_gets_its_input_from_a_fellow_that_is_a_stranger() -> None:
    async def story(world: World) -> None:
        def serve_only_first(peer, *wanted):
            first.setdefault("peer", peer)
            return serve(peer, *wanted) if peer == first["peer"] else asyncio.sleep(10**6)

        make_strangers(world)
        first = {}
        transport = world.nodes[0].node.ports.transport
        serve, transport._blobs = transport._blobs, serve_only_first
        job = await world.submit(world.draft(b"x" * 500_000))
        assert await asyncio.wait_for(world.result(job), HONEST_S) == b"x" * 500_000

    play(story, providers=3)


@pytest.mark.parametrize("ranges_s", [(0, 0, 0), (0.05,) * 4, (0.5, 0.5, 0.5), (0.05, 0.2, 1), (3, 3, 3)], ids=str)
def test_several_honest_holders_send_little_more_than_the_blob(ranges_s: tuple[float, ...]) -> None:
    holders = [Holder(range_s) for range_s in ranges_s]
    assert download(*holders).whole
    assert sum(holder.sent > 1 for holder in holders) > 1, "they share the work"
    assert sum(holder.sent for holder in holders) < 1.25 * len(BLOB)
