"""A run that is cancelled ends within two seconds. It is paid for, whatever the requester's side shows to the
ledger."""

from __future__ import annotations

import asyncio

import pytest
from tests.world.simulation.genesis import LIMITS, WINDOW_MS
from tests.world.simulation.guests import PROGRAM, SLOTS
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.client.draft import Draft, ResourceLimits
from quorate.model.signing.signed_statements import INLINE_BLOB_BYTES_MAX

LONG = b"long 600"


def long_draft(given: bytes = LONG) -> Draft:
    limits = ResourceLimits(fuel=10**12, run_ms=LIMITS.run_ms // 2)
    return Job.builder().wasm(PROGRAM).public_input(given).limits(limits).replication(3).budget(10**9).build()


async def fees(world: World, after_s: float) -> list[str]:
    """Why members were paid for a long job that was cancelled `after_s` seconds after its submission."""
    job = await world.submit(long_draft())
    await asyncio.sleep(after_s)
    await world.customers[0].cancel(job)
    await asyncio.sleep(2 * WINDOW_MS / 1000 + 10)
    (settled,) = world.money.settlements.values()
    return [item.reason for item in settled.payments if item.reason != "refund"]


@pytest.mark.parametrize("requesters", [{}, {"hides_acks": 1}], ids=["honest", "hides what members said"])
@pytest.mark.slow
def test_a_run_that_is_cancelled_before_its_end_is_paid(requesters: dict[str, int]) -> None:
    """120 such runs filled all slots of a network for nothing."""

    async def story(world: World) -> None:
        assert await fees(world, 90) == ["price"] * 3

    play(story, providers=4, nodes=1, requesters=requesters)


@pytest.mark.slow
def test_a_job_that_nobody_has_started_is_cancelled_for_nothing() -> None:
    async def story(world: World) -> None:
        assert await fees(world, 0) == []

    play(story, providers=4, nodes=1)


async def cancel_in_time(world: World, job: str) -> None:
    async with asyncio.timeout(2):
        assert (await world.customers[0].cancel(job)).state == "cancelled"


def guests(world: World) -> int:
    return sum(len(world.computers[name].role.engine._running) for name in world.town.providers)


@pytest.mark.parametrize(("away", "before"), [("sequencer", True), ("p00", True), ("p00", False)])
def test_a_cancellation_waits_for_nobody_who_is_away(away: str, before: bool) -> None:
    """A provider that comes back starts its guest again, and is stopped at its first pulse."""

    async def story(world: World) -> None:
        submitted = asyncio.ensure_future(world.submit(long_draft()))
        await asyncio.sleep(0 if before else 2)
        await world.computers[away].kill()
        await asyncio.sleep(1)
        await cancel_in_time(world, await submitted)
        await world.computers[away].start()
        await asyncio.sleep(3)
        assert guests(world) == 0

    play(story, providers=3, nodes=1)


@pytest.mark.slow
def test_jobs_that_run_and_one_that_waits_for_a_worker_are_cancelled() -> None:
    async def story(world: World) -> None:
        jobs = [await world.submit(long_draft()) for _ in range(SLOTS)]
        await asyncio.sleep(1)
        waiting = await world.submit(long_draft())
        await asyncio.sleep(2)
        assert (await world.customers[0].live(waiting)).stages == "3 preparing"
        for job in (waiting, *jobs):
            await cancel_in_time(world, job)
        assert guests(world) == 0

    play(story, providers=3, nodes=1)


@pytest.mark.slow
@pytest.mark.parametrize(("slow", "stage"), [("line", "fetching"), ("disk", "preparing")])
def test_a_job_is_cancelled_while_its_input_is_read_and_never_starts(slow: str, stage: str) -> None:
    async def story(world: World) -> None:
        for name in world.town.providers:
            ports = world.computers[name].node.ports
            delay(*((ports.transport, "fetch") if slow == "line" else (ports.blobs, "get")), 3)
        job = await world.submit(long_draft(LONG + b" " * 2 * INLINE_BLOB_BYTES_MAX))
        while (await world.customers[0].live(job)).stages != f"3 {stage}":
            await asyncio.sleep(0.5)
        await cancel_in_time(world, job)
        await asyncio.sleep(20)
        assert guests(world) == 0

    play(story, providers=3, nodes=1)


def delay(port: object, method: str, seconds: float) -> None:
    answer = getattr(port, method)

    async def late(*asked: object) -> object:
        await asyncio.sleep(seconds)
        return await answer(*asked)

    setattr(port, method, late)
