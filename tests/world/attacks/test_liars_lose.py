"""A fifth of the providers lie. They earn less, and lose their work once a majority has outvoted them."""

from __future__ import annotations

import asyncio
from collections import Counter
from statistics import mean

import pytest
from tests.support.long_mode import LARGE
from tests.world.simulation.crowd import play_crowd
from tests.world.simulation.world import World

from quorate.jobs.requester.state import JobState
from quorate.model.units import JobId

pytestmark = pytest.mark.slow

AT_ONCE = 10
NEW_NAMES = 4


async def worked(world: World, jobs: int) -> list[JobState]:
    """So many settled jobs, for which three of four must agree."""
    client, done = world.customers[0], list[str]()
    for _ in range(jobs // AT_ONCE):
        done += await client.submit_many([world.draft(b"abc", "quorum 3 of 4")] * AT_ONCE)
        await client.wait_all(done[-AT_ONCE:])
    return [world.jobs.states[JobId(bytes.fromhex(job))] for job in done]


def share_of_liars(world: World, states: list[JobState]) -> float:
    liars = world.town.liars()
    return mean(slot.member in liars for state in states for past in state.rounds for slot in past.slots)


def earnings(states: list[JobState]) -> Counter[bytes]:
    earned = Counter[bytes]()
    for state in states:
        for paid in state.settled.payments if state.settled else ():
            earned[paid.account] += paid.amount_micro * (paid.reason in ("price", "attempt"))
    return earned


@pytest.mark.parametrize(
    ("providers", "learning", "counted"),
    [(20, 120, 30), pytest.param(*(1_000, 200, 100) if LARGE else (100, 60, 40))],
)
def test_liars_and_new_names_earn_less(providers: int, learning: int, counted: int) -> None:
    async def story(world: World) -> None:
        first = await worked(world, learning)
        assert share_of_liars(world, first[:20]) > 0.05, "at first nobody knows them"
        honest = {world.computers[name].node_id: name for name in world.town.providers if name not in world.town.ways}
        known = [honest[node] for node, _ in earnings(first).most_common() if node in honest]
        leaving, staying = known[: 2 * NEW_NAMES : 2], known[1 : 2 * NEW_NAMES : 2]  # of equal standing
        for name in leaving:
            await world.computers[name].stop()
        again = [await world.join(f"p{providers + number}") for number in range(NEW_NAMES)]
        await asyncio.sleep(3)
        # Among a thousand, the buyer would hardly find them, and they would earn nothing for that reason alone.
        world.nodes[0].role.offers.follow([one.node_id for one in again])
        await asyncio.sleep(3)
        last = await worked(world, counted)
        earned = earnings(last)
        assert 2 * mean(earned[liar] for liar in world.town.liars()) < mean(earned[one] for one in honest)
        new, old = (
            sum(earned[one.node_id] for one in some) for some in (again, map(world.computers.__getitem__, staying))
        )
        assert new < old
        if providers == 20:  # in a larger network, no majority has outvoted a liar yet, and these jobs reach only some
            assert (share_of_liars(world, last) < 0.02, new > 0) == (True, True)
        for name in leaving:
            await world.computers[name].start()

    play_crowd(story, providers, members={"wrong_byte": providers // 5})
