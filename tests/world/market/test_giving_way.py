"""A node that gives way to its API between all steps of its work. In the world it never does so by itself, because
work takes no time there."""

from __future__ import annotations

import asyncio
from itertools import count
from typing import Any

import pytest
from tests.world.network.test_restore import BUSY, RUSH
from tests.world.simulation.computers import Computer
from tests.world.simulation.world import World, play

from quorate.api.endpoints.registry import REQUESTER
from quorate.errors import InvalidField
from quorate.model.submission import Order
from quorate.model.units import JobId
from quorate.node.loop.loop_pacing import WATCHED_MS, Pacing
from quorate.node.roles.requester.job_handler import JobHandler


@pytest.fixture(autouse=True)
def always(monkeypatch: pytest.MonkeyPatch) -> None:
    aside = Pacing.aside

    async def slowly(pacing: Pacing, signing: object) -> object:
        await asyncio.sleep(0.004 * pacing.gives_way)
        return await aside(pacing, signing)

    monkeypatch.setattr(Pacing, "_is_due", lambda pacing, began: True)
    monkeypatch.setattr(Pacing, "aside", slowly)


@pytest.mark.slow
def test_jobs_and_money_stay_right_through_crashes() -> None:
    async def story(world: World) -> None:
        work = asyncio.ensure_future(world.work(30, RUSH))
        for _ in range(3):
            await asyncio.sleep(0.7)
            await world.nodes[0].kill()
            await world.nodes[0].start()
        await work

    assert play(story, weather=BUSY).ends() == {"completed": 30}


def test_others_run_between_the_jobs_of_a_batch_and_it_still_begins_whole_or_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    begin, calls, seen = JobHandler._begin, count(1), list[int]()

    def failing(desk: JobHandler, order: Order, *rest: Any) -> JobId:
        if next(calls) == 4:
            raise InvalidField("refused late", field="job")
        asyncio.get_running_loop().call_soon(lambda: seen.append(len(desk._jobs.live)))
        return begin(desk, order, *rest)

    async def story(world: World) -> None:
        with pytest.raises(InvalidField, match="refused late"):
            await world.customers[0].submit_many([world.draft(b"%d" % number, "trust") for number in range(5)])
        assert seen == [1, 2, 3]
        await asyncio.sleep(5)
        assert await world.customers[0].list() == ()
        assert not world.money.open
        (requester,) = world.nodes[0].node.roles
        assert (requester.blob_access._needs, requester.blob_access._jobs) == ({}, {})
        assert not world.computers["sequencer"].node.pacing.gives_way

    monkeypatch.setattr(JobHandler, "_begin", failing)
    play(story, providers=1)


@pytest.mark.slow
def test_a_node_gives_way_only_for_a_while_after_somebody_has_looked() -> None:
    async def story(world: World) -> None:
        pacing = world.nodes[0].node.pacing
        (job,) = await world.customers[0].submit_many([world.draft(b"batch", "trust")])
        await world.customers[0].wait_all([job])
        assert not pacing.is_watched
        await world.customers[0].status(job)
        assert pacing.is_watched
        await asyncio.sleep(WATCHED_MS / 1000 + 1)
        assert not pacing.is_watched

    play(story, providers=1)


def hold_saves(computer: Computer) -> asyncio.Event:
    room, save = asyncio.Event(), computer.node.disk.save

    async def late(*given: Any) -> None:
        await room.wait()
        await save(*given)

    computer.node.disk.save = late
    return room


@pytest.mark.slow
def test_a_second_cancellation_is_not_answered_before_the_first_is_saved() -> None:
    async def story(world: World) -> None:
        job = JobId(bytes.fromhex(await world.submit(world.draft(b"stop"))))
        desk, room = world.nodes[0].handlers[REQUESTER], hold_saves(world.nodes[0])
        first = asyncio.ensure_future(desk.cancel(job))
        await asyncio.sleep(0.05)
        assert desk.state(job).ended_ms
        second = asyncio.ensure_future(desk.cancel(job))
        await asyncio.sleep(0.05)
        answered = (first.done(), second.done())
        room.set()
        await asyncio.gather(first, second)
        assert answered == (False, False)

    assert play(story, providers=3).ends() == {"cancelled": 1}


@pytest.mark.slow
def test_a_repeated_submission_is_not_answered_before_the_first_is_saved() -> None:
    """The client asks for the status of the job under its key, and takes any answer as the acknowledgement."""

    async def story(world: World) -> None:
        customer, draft, room = world.customers[0], world.draft(b"once", "trust"), hold_saves(world.nodes[0])
        first = asyncio.ensure_future(customer.submit(draft, "key"))
        await asyncio.sleep(0.05)
        first.cancel()
        await asyncio.wait([first])
        assert world.nodes[0].node.roles[0].jobs.live
        second = asyncio.ensure_future(customer.submit(draft, "key"))
        await asyncio.sleep(0.05)
        is_early = second.done()
        room.set()
        world.submitted[await second] = draft
        assert not is_early

    assert play(story, providers=1).ends() == {"completed": 1}
