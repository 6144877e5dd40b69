"""What the command line prints about a check: its odds, who may read its input, and the operators that it waits for."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace
from tests.world.check.test_checked_jobs import draft_of, play_told, put_to_sleep, settle, state_of
from tests.world.simulation.world import World, play

from quorate.cli.jobs.explain_output import print_explanation, print_short_quote
from quorate.cli.jobs.progress import LineDisplay, follow
from quorate.client.formatting.run_endings import advise_on_wait
from quorate.jobs.timeline import build_timeline
from quorate.model.responses.views import JobView

pytestmark = pytest.mark.slow


def test_a_quote_and_a_waiting_job_name_the_sleepers(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def read() -> str:
        return " ".join("".join(capsys.readouterr()).split())

    async def story(world: World) -> None:
        client, sleepers = world.customers[0], world.town.providers[2:]

        async def poll(job: str) -> AsyncIterator[JobView]:  # the simulated node has no stream of events
            while True:
                yield await client.status(job)
                await asyncio.sleep(5)

        await put_to_sleep(world, sleepers)
        quote = await client.quote(draft_of(world))
        print_short_quote(quote)
        printed = read()
        assert "odds If 1 of the 4 operators here lies, no wrong result is accepted. asleep " in printed
        assert all(words in printed for words in ("operator-2", "operator-3", "up to all 4 in a dispute"))
        print_short_quote(quote, is_anonymous=True)
        assert "this job's result is wrong: never" in read()
        print_short_quote(await client.quote(draft_of(world, allow=("thin-pool",))))
        assert "The job allows thin-pool" in read()

        job = await world.submit(draft_of(world))
        monkeypatch.setattr(client, "watch", poll)
        following = asyncio.create_task(follow(client, job, LineDisplay(lambda line: None)))
        await asyncio.sleep(120)
        in_a_pipe = read()
        print_explanation(await client.explain(job), await client.status(job))
        explained = read()
        for printed in (in_a_pipe, explained):
            assert printed.count("waiting for operators to return (operator-2, operator-3") == 1
            assert all(way in printed for way in ("--operators", "--allow thin-pool", "quorate network remove"))
        assert "round:" not in explained
        for name in sleepers:
            await world.computers[name].start()
        assert (await following).has_result

    play(story, providers=4)


def test_a_pipe_gets_one_note_for_each_kind_of_wait(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story(world: World) -> None:
        client, job = world.customers[0], await world.submit(draft_of(world))
        view = replace(await client.status(job), elapsed_ms=60_000)

        async def watch(job: str) -> AsyncIterator[JobView]:
            for changes in 2 * ({"is_held": True}, {"awaited": ("operator-3",)}):
                yield replace(view, **changes)

        monkeypatch.setattr(client, "watch", watch)
        await follow(client, job, LineDisplay(lambda line: None))
        printed = " ".join("".join(capsys.readouterr()).split())
        assert (printed.count("waiting for an earlier job"), printed.count("waiting for operators")) == (1, 1)

    play(story, providers=4)


def test_a_quote_names_an_operator_that_has_vanished_although_its_offer_is_valid() -> None:
    async def story(world: World) -> None:
        await world.computers[world.town.providers[3]].kill()
        await asyncio.sleep(30)
        assert (await world.customers[0].quote(draft_of(world))).risk.asleep == ("operator-3",)

    play(story, providers=4)


def test_a_dispute_that_waits_says_so_and_offers_no_smaller_pool() -> None:
    async def story(world: World) -> None:
        await put_to_sleep(world, world.town.providers[3:])
        job = await world.submit(draft_of(world))
        await asyncio.sleep(60)
        view = await world.customers[0].status(job)
        assert view.line.endswith(", because results differ")
        assert "wait, or run quorate cancel" in advise_on_wait(view)
        assert not any(way in advise_on_wait(view) for way in ("--operators", "thin-pool"))
        for name in world.town.providers[3:]:
            await world.computers[name].start()
        assert await world.result(job) == b"cba"

    play_told(story, {"p00": lambda given: b"lie"}, providers=5)


def test_a_result_that_an_earlier_job_holds_back_says_so() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        await put_to_sleep(world, world.town.providers[2:])
        earlier = await world.submit(draft_of(world))
        await asyncio.sleep(30)
        state = state_of(world, earlier)
        jobs = [await world.submit(draft_of(world, b"%d" % n, proof="confirm of 2")) for n in range(12)]
        await asyncio.sleep(30)
        held = [view for job in jobs if (view := await client.status(job)).is_held]
        assert state.check.awaited
        assert {view.line for view in held} == {"waiting for an earlier job of yours that one of its operators leads"}
        for name in world.town.providers[2:]:
            await world.computers[name].start()
        for job in (earlier, *jobs):
            await client.wait_settled(job)

    play(story, providers=4)


def test_the_timeline_of_a_check_has_all_its_steps() -> None:
    async def story(world: World) -> None:
        state, _ = await settle(world, await world.submit(draft_of(world)))
        steps = build_timeline(state)
        assert {step.state for step in steps} == {"done"}
        assert [step.detail for step in steps[2:5]] == ["3 asked", "3 of 3 answered", "3 of 3 agree"]

    play(story, providers=7)
