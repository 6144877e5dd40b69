"""A run that is cancelled is paid for, whatever the requester's side shows to the ledger."""

from __future__ import annotations

import asyncio

import pytest
from tests.world.genesis import LIMITS, WINDOW_MS
from tests.world.guests import PROGRAM
from tests.world.world import World, play

from quorate import Job
from quorate.client.draft import Draft, ResourceLimits

LONG = b"long 600"


def long_draft() -> Draft:
    limits = ResourceLimits(fuel=10**12, run_ms=LIMITS.run_ms // 2)
    return Job.builder().wasm(PROGRAM).public_input(LONG).limits(limits).replication(3).budget(10**9).build()


async def fees(world: World, after_s: float) -> list[str]:
    """Why members were paid for a long job that was cancelled `after_s` seconds after its submission."""
    job = await world.submit(long_draft())
    await asyncio.sleep(after_s)
    await world.customers[0].cancel(job)
    await asyncio.sleep(2 * WINDOW_MS / 1000 + 10)
    (settled,) = world.money.settlements.values()
    return [item.reason for item in settled.payments if item.reason != "refund"]


@pytest.mark.parametrize("requesters", [{}, {"hides_acks": 1}], ids=["honest", "hides what members said"])
def test_a_run_that_is_cancelled_before_its_end_is_paid(requesters: dict[str, int]) -> None:
    """120 such runs filled all slots of a network for nothing."""

    async def story(world: World) -> None:
        assert await fees(world, 90) == ["attempt"] * 3

    play(story, providers=4, nodes=1, requesters=requesters)


def test_a_job_that_nobody_has_started_is_cancelled_for_nothing() -> None:
    async def story(world: World) -> None:
        assert await fees(world, 0) == []

    play(story, providers=4, nodes=1)
