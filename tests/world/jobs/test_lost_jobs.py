"""After a restore, a node lists and counts the jobs that the ledger has charged for, whether they come back or not."""

from __future__ import annotations

import asyncio

import pytest
from tests.world.jobs.test_job_copies import list_holders
from tests.world.network.tenants import person
from tests.world.network.test_goodbyes import RUNS, state_of, until
from tests.world.network.test_restore import restore
from tests.world.simulation.world import World, play

from quorate.errors import UnknownJob
from quorate.market.amount_formatting import in_credits

pytestmark = pytest.mark.slow


def list_prices(world: World) -> dict[str, int]:
    return {one.job.hex(): one.paid_micro for one in world.money.settlements.values()}


async def recover(world: World, backup: list) -> None:
    await restore(world, world.nodes[0], backup)
    await until(lambda: world.nodes[0].node.drain.takes_work, 0.5)
    await asyncio.sleep(30)


def test_a_job_that_was_open_at_the_loss_is_listed_with_its_price() -> None:
    async def story(world: World) -> None:
        node, client = world.nodes[0], world.customers[0]
        backup = node.backup()
        restored = await world.submit(world.draft(b"abc"))
        await client.wait_settled(restored)
        await asyncio.sleep(5)
        lost = await world.submit(world.draft(b"xyz"))
        await until(lambda: state_of(world, lost).begun)
        await recover(world, backup)
        await node.kill()
        await node.start()

        prices = list_prices(world)
        assert prices[lost] > 0
        listed = [(view.job, view.state, view.is_lost, view.paid_micro) for view in await client.list()]
        assert listed == [(lost, "failed", True, prices[lost]), (restored, "completed", False, prices[restored])]
        first = await client.page(1)
        assert [view.job for view in (await client.page(1, cursor=first.next)).jobs] == [restored]
        assert [view.job for view in await client.list(state="completed")] == [restored]
        for ask in (client.status, client.result, client.receipt, client.explain, client.wait):
            for name in (lost, lost[:8]):
                with pytest.raises(UnknownJob, match=f"was lost .* cost {in_credits(prices[lost])}"):
                    await ask(name)
        total = (await client.counts(per="hour", last=24)).total
        assert (total.jobs, total.completed, total.failed, total.paid_micro) == (2, 1, 1, sum(prices.values()))

    play(story, copies=True, providers=3, weather=RUNS)


def test_a_job_that_ended_before_the_restore_is_found_in_the_movements_of_the_account() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        kept = (await client.wait_settled(await world.submit(world.draft(b"abc")))).job
        backup = world.nodes[0].backup()
        lost = await client.wait_settled(await world.submit(world.draft(b"xyz")))
        await recover(world, backup)
        assert [(view.job, view.is_lost) for view in await client.list()] == [(lost.job, True), (kept, False)]
        assert (await client.counts()).total.paid_micro == sum(list_prices(world).values())

    play(story, providers=3)


def test_a_job_that_was_open_in_the_backup_and_comes_back_is_counted_once() -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(b"abc"))
        await until(lambda: state_of(world, job).begun)
        backup = world.nodes[0].backup()
        await world.customers[0].wait_settled(job)
        await asyncio.sleep(5)
        holders = list_holders(world)
        for holder in holders:
            await holder.kill()
        await recover(world, backup)
        assert (await world.customers[0].counts()).total.failed == 1
        world.jobs.states.clear()  # The abandoned job ends again, as it really did.
        for holder in holders:
            await holder.start()
        await asyncio.sleep(90)
        total = (await world.customers[0].counts()).total
        assert (total.jobs, total.completed, total.failed, total.paid_micro) == (1, 1, 0, list_prices(world)[job])

    play(story, copies=True, providers=3, weather=RUNS)


def test_only_its_own_tenant_learns_of_a_lost_job() -> None:
    async def story(world: World) -> None:
        ann, bob = await person(world, "ann", "research"), await person(world, "bob", "sales")
        backup = world.nodes[0].backup()
        job = await ann.client.submit(world.draft(b"abc"))
        await until(lambda: state_of(world, job).begun)
        await recover(world, backup)
        for tenant in ("research", "sales"):
            await world.customers[0].access.resume_tenant(tenant)
        for one, jobs, message in ((ann, [job], "was lost"), (bob, [], "no such job")):
            assert [view.job for view in await one.client.list()] == jobs
            assert (await one.client.counts()).total.jobs == len(jobs)
            with pytest.raises(UnknownJob, match=message):
                await one.client.status(job)

    play(story, copies=True, providers=3, weather=RUNS)
