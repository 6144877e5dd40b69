"""Reserved machines are kept against other work, and every minute of them is paid through a channel."""

from __future__ import annotations

import asyncio

import pytest
from tests.world.market.holding import at_work, fill, job_of, now_ms
from tests.world.network.tenants import restart
from tests.world.simulation.guests import SLOTS
from tests.world.simulation.world import World, play

from quorate.errors import AboveCapacity, JobRejected, NoDeal, ReservationInPast, UnaffordableJob, UnknownReservation

MINUTE_MS = 60_000
MINUTE_MICRO = 630_000
"""70 % of 300,000 times the 3 that providers ask for 10^6 of fuel."""


async def balance(world: World, name: str = "") -> int:
    return (await world.customers[0].account(name)).balance_micro


@pytest.mark.slow
def test_machines_are_kept_and_every_minute_is_paid_once_across_restarts() -> None:
    async def story(world: World) -> None:
        client, before, start_ms = world.customers[0], await balance(world), now_ms(world) + 4 * MINUTE_MS
        stoppable = await client.submit(job_of(b"long 500 saves", "stoppable"))
        await client.reservations.add(start_ms + 13 * MINUTE_MS, start_ms, SLOTS)
        with pytest.raises(JobRejected, match="its machines are reserved"):
            await client.wait((await fill(world, "p00", 1, 400))[0])
        assert (await client.wait(*await fill(world, "p00", 1, 5))).ok, "a short job still fits before it"
        stopped = await client.wait(stoppable)
        assert (stopped.status, now_ms(world) < start_ms) == ("stopped", True)
        inside = await client.run(job_of(b"abc", "reserved"))
        assert (inside.decrypt(), inside.paid_micro, now_ms(world) >= start_ms) == (b"cba", 0, True)
        running = await client.submit(job_of(b"long 30", "reserved"))
        for name in ("p00", "node0"):
            await asyncio.sleep(1)
            await restart(world, name)
            await asyncio.sleep(70)
        assert (await client.wait(running)).ok
        with pytest.raises(NoDeal, match="no machine to spare"):
            await client.run(job_of(b"abc", "stoppable"))
        last = await client.run(job_of(b"long 900 saves", "reserved", run_ms=20 * MINUTE_MS))
        assert last.status == "stopped", "a job gets its notice before the end"
        await asyncio.sleep(70)
        (view,) = await client.reservations.list()
        assert (view.why_ended, view.paid_micro) == ("its time is over", 13 * SLOTS * MINUTE_MICRO)
        assert before - await balance(world) == view.paid_micro + stopped.paid_micro + 103
        assert not await client.channels.list()

    play(story, providers=1)


@pytest.mark.slow
def test_an_early_end_costs_the_ten_minutes_that_are_paid_ahead_and_frees_the_machines() -> None:
    async def story(world: World) -> None:
        client, before = world.customers[0], await balance(world)
        running = asyncio.ensure_future(
            client.run(job_of(b"long 20", "reserved", until_ms=now_ms(world) + 30 * MINUTE_MS, machines=2))
        )
        await asyncio.sleep(5)
        firm = await fill(world, "p00", SLOTS, 30)
        assert at_work(world, "p00") == 1 + SLOTS - 2, "the idle reserved machine stays idle"
        assert (await running).ok
        await asyncio.sleep(70)
        (view,) = await client.reservations.list()
        assert (await client.reservations.end(view.reservation[:8])).paid_micro == 11 * 2 * MINUTE_MICRO
        await asyncio.sleep(10)
        assert before - await balance(world) == 11 * 2 * MINUTE_MICRO + 103 * len(firm)
        await fill(world, "p00", SLOTS, 5)
        assert at_work(world, "p00") == SLOTS
        with pytest.raises(UnknownReservation):
            await client.run(job_of(b"abc", "reserved"))

    play(story, providers=1)


@pytest.mark.slow
@pytest.mark.parametrize("away", ["p00", "node0"])
def test_nothing_more_is_paid_or_kept_once_a_side_is_gone(away: str) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        await client.reservations.add(now_ms(world) + 60 * MINUTE_MS)
        await world.computers[away].kill()
        await asyncio.sleep(610)
        await world.computers[away].start()
        await asyncio.sleep(25)
        (view,) = await client.reservations.list()
        assert (view.stage, view.paid_micro) == ("ended", 10 * MINUTE_MICRO)
        assert not world.computers["p00"].role.ways.bookings.kept()

    play(story, providers=1)


def test_a_reservation_that_cannot_be_kept_costs_nothing() -> None:
    async def story(world: World) -> None:
        desk, before, at_ms = world.customers[0].reservations, await balance(world), now_ms(world) + 60 * MINUTE_MS
        with pytest.raises(ReservationInPast, match="from: the reservation's time passed 60 min ago"):
            await desk.add(at_ms, at_ms - 120 * MINUTE_MS + 1_000)
        with pytest.raises(AboveCapacity, match=f"machines: no provider can reserve 5 machine.*; limit: {SLOTS},"):
            await desk.add(at_ms, machines=5)
        with pytest.raises(UnaffordableJob, match=f"--budget {MINUTE_MICRO}"):
            await desk.add(at_ms + MINUTE_MS, at_ms, budget_micro=5)
        assert await balance(world) == before
        both = await asyncio.gather(*(desk.add(at_ms + MINUTE_MS, at_ms, 3) for _ in "12"), return_exceptions=True)
        assert sorted(type(one).__name__ for one in both) == ["AboveCapacity", "ReservationView"]
        await asyncio.sleep(10)
        assert before - await balance(world) == 3 * MINUTE_MICRO

    play(story, providers=1)
