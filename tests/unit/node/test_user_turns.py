"""A provider gives a free slot to the user who holds the fewest."""

from __future__ import annotations

import asyncio

from quorate.node.roles.provider.selling.user_turns import UserTurns


class Provider:
    """A job's user is the first letter of its name."""

    def __init__(self, slots):
        self.turns = UserTurns(slots)
        self.entered, self.cancelled, self._tasks = [], [], []

    async def arrive(self, *jobs):
        async def enter(job):
            (self.entered if await self.turns.enter(job.encode(), job[0].encode()) else self.cancelled).append(job)

        self._tasks += [asyncio.ensure_future(enter(job)) for job in jobs]
        await asyncio.sleep(0)

    async def leave(self, *jobs):
        for job in jobs:
            self.turns.leave(job.encode())
        await asyncio.sleep(0)


async def test_a_sweep_enters_only_as_far_as_there_are_slots_and_another_user_is_next():
    provider = Provider(2)
    await provider.arrive("a1", "a2", "a3", "a4")
    assert provider.entered == ["a1", "a2"]
    await provider.arrive("b1", "b2")
    assert provider.entered[2:] == ["b1"]
    await provider.leave("a1")
    assert provider.entered[3:] == [], "the engine gives that slot to b1"
    await provider.leave("b1")
    assert provider.entered[3:] == ["b2"]
    await provider.leave("b2")
    assert provider.entered[4:] == ["a3"]


async def test_a_job_that_is_cancelled_while_it_waits_or_just_after_its_turn_takes_no_slot():
    provider = Provider(1)
    await provider.arrive("a1", "a2", "a3", "a4")
    await provider.leave("a2", "a1", "a3")
    assert (provider.entered, provider.cancelled) == (["a1", "a4"], ["a2", "a3"])
