"""A stoppable job is cheaper, gives way to firm work after a notice, and goes on elsewhere from what it saved."""

from __future__ import annotations

import asyncio
import dataclasses

import pytest
from tests.world.market.holding import at_work, fill, job_of, now_ms, operator
from tests.world.simulation.guests import PROGRAM, SLOTS
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.errors import ContradictoryOptions, InvalidField, JobStopped, NoDeal
from quorate.ledger.penalties.jury import preview_dispute
from quorate.model.demands import Proof
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


def busy(world: World) -> str:
    return next(name for name in world.town.providers if at_work(world, name))


async def story_of(world: World, job: str) -> str:
    return repr(await world.customers[0].explain(job))


def test_a_stopped_job_pays_for_its_fuel_and_goes_on_at_the_next_provider() -> None:
    async def story(world: World) -> None:
        client, legs, began_ms = world.customers[0], [], now_ms(world)
        running = asyncio.ensure_future(
            client.run(job_of(b"long 100 saves", "stoppable"), 1, lambda j, _: legs.append(j))
        )
        await asyncio.sleep(60)
        first = busy(world)
        await fill(world, first, SLOTS - 1, 90)
        assert len(legs) == 1, "it stays while there is a slot for everybody"
        await fill(world, first, 1, 90)
        result = await running
        assert (result.ok, result.decrypt(), result.files()) == (True, b"so far sevas 001 gnol", {})
        assert now_ms(world) - began_ms < 115_000, "it did not start again"
        assert "gave 30 s of notice: firm or reserved work needs the machine" in await story_of(world, legs[0])
        assert [leg.paid_micro for leg in (*result.earlier, result.own)] in ([42, 43], [43, 42]), "40 % of 100 + 3"
        assert (await client.result(legs[1])).decrypt() == result.decrypt()
        assert check(await client.receipt(legs[0]), network=world.town.network).outcome == "valid"

    play(story, providers=2)


def test_a_job_without_a_save_gets_its_30_s_costs_nothing_and_ends_by_name() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        before, job = await client.account(), await client.submit(job_of(b"long 100", "stoppable"))
        await asyncio.sleep(5)
        await operator(world, "p00").drain()
        await asyncio.sleep(28)
        assert at_work(world, "p00")
        with pytest.raises(JobStopped, match="before the program had saved; nothing is due"):
            await client.wait(job)
        assert "takes it out of service" in await story_of(world, job)
        assert (await client.account()).balance_micro == before.balance_micro

    play(story, providers=1)


def test_with_one_provider_a_stopped_job_waits_for_room_and_can_be_resumed_by_hand() -> None:
    async def story(world: World) -> None:
        client, draft = world.customers[0], job_of(b"long 50 saves", "stoppable")
        job, running = await client.submit(draft), asyncio.ensure_future(client.run(draft))
        await asyncio.sleep(20)
        await fill(world, "p00", SLOTS, 40)
        with pytest.raises(NoDeal, match="it has no machine to spare"):
            await client.run(draft)
        assert (await running).decrypt() == b"so far sevas 05 gnol"
        assert (await client.wait(job)).status == "stopped"
        whole = await client.run(await client.resumed(draft, job))
        assert whole.decrypt() == b"so far sevas 05 gnol"
        with pytest.raises(InvalidField, match="was not stopped"):
            await client.resumed(draft, whole.job)

    play(story, providers=1)


def test_in_a_quorum_a_stopped_member_is_replaced_and_no_save_goes_on() -> None:
    async def story(world: World) -> None:
        draft = dataclasses.replace(job_of(b"long 60 saves", "stoppable", 3), proof=Proof("quorum", 3, 3, 1))
        job = await world.submit(draft)
        await asyncio.sleep(5)
        await operator(world, busy(world)).drain()
        assert await world.result(job) == b"sevas 06 gnol"
        assert "stopped before the program had saved" in await story_of(world, job)

    play(story, providers=4)


def test_no_jury_judges_where_a_job_was_stopped() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        job = await client.submit(Job.builder().wasm(PROGRAM).public_input(b"long 20 saves").buy("stoppable").build())
        await asyncio.sleep(5)
        await operator(world, busy(world)).drain()
        await client.wait(job)
        news = preview_dispute(world.money.state, now_ms(world), bytes.fromhex(job))
        assert (news.status, news.detail) == ("not_disputable", "stoppable")

    play(story, providers=5)


def test_what_cannot_be_stopped_is_refused_by_name() -> None:
    async def story(world: World) -> None:
        draft = job_of(b"abc", "stoppable")
        with pytest.raises(ContradictoryOptions, match="privacy padded cannot be stopped"):
            await world.customers[0].submit(dataclasses.replace(draft, privacy=("padded",)))
        with pytest.raises(ContradictoryOptions, match="spot cannot check"):
            await world.customers[0].submit(dataclasses.replace(draft, proof=Proof("spot", 1, 0, 20)))

    play(story, providers=1)
