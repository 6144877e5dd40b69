"""A provider lists its runs with their outcomes, and its sums are those of the ledger."""

from __future__ import annotations

import asyncio

import pytest
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.guests import LONG, PROGRAM
from tests.world.simulation.world import CLOCKS_MS, World, play

from quorate import Job, ResourceLimits
from quorate.api.endpoints.earnings import LatestWork, own_earnings
from quorate.client.draft import Draft
from quorate.errors import InvalidField, NotAllowed
from quorate.model.responses.earnings_views import EarningsView
from quorate.node.roles.provider import work_history

pytestmark = pytest.mark.slow


async def read(world: World, name: str, **wanted: int) -> EarningsView:
    return await InnerDoor(world.computers[name]).ask(own_earnings, LatestWork(**wanted))


def draft_long(seconds: int, replicas: int) -> Draft:
    job = Job.builder().wasm(PROGRAM).limits(ResourceLimits(run_ms=300_000)).timeouts(**CLOCKS_MS)
    return job.proof("quorum", threshold=replicas).replication(replicas).public_input(LONG + b"%d" % seconds).build()


async def require_sums_of_the_ledger(world: World) -> None:
    for name in world.town.offering:
        view = await read(world, name)
        assert view.earned_micro == (await world.customers[0].account(view.node)).earned_micro, name


def test_paid_and_cancelled_runs_are_listed_and_survive_a_kill() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        paid = await world.submit(draft_long(20, 4))
        await asyncio.sleep(10)
        (running,) = (await read(world, "p01")).runs
        assert (running.job, running.outcome, 8_000 < running.duration_ms <= 10_000) == (paid, "open", True)
        await client.wait_settled(paid)
        cancelled = await world.submit(draft_long(50, 4))
        await asyncio.sleep(5)
        await client.cancel(cancelled)
        await client.wait_settled(cancelled)
        await asyncio.sleep(1)
        views = {name: await read(world, name) for name in world.town.offering}
        for view in views.values():
            second, first = view.runs
            assert (first.job, first.outcome, second.job, second.outcome) == (paid, "paid", cancelled, "paid")
            assert 4_000 < second.duration_ms < 6_000  # a cancelled run is paid for what it has used
            assert view.unpaid_runs == 0
            assert 19_000 < first.duration_ms < 21_000
        for job, place in ((paid, 1), (cancelled, 0)):
            assert sum(view.runs[place].pay_micro for view in views.values()) == (await client.status(job)).paid_micro
        await require_sums_of_the_ledger(world)
        await world.computers["p01"].kill()
        await world.computers["p01"].start()
        assert await read(world, "p01") == views["p01"]

    play(story, providers=4)


def test_a_wrong_result_is_outvoted() -> None:
    async def story(world: World) -> None:
        await world.customers[0].wait_settled(await world.submit(world.draft(b"abc", "quorum of 4")))
        await asyncio.sleep(1)
        outcomes = [(await read(world, name)).runs[0].outcome for name in world.town.offering]
        assert sorted(outcomes) == ["outvoted", "paid", "paid", "paid"]
        await require_sums_of_the_ledger(world)

    play(story, providers=4, members={"wrong_byte": 1})


def test_a_vote_without_a_result_pays_only_the_attempt_fee() -> None:
    async def story(world: World) -> None:
        await world.customers[0].wait_settled(await world.submit(world.draft(b"abc", "quorum 3 of 3")))
        await asyncio.sleep(1)
        runs = [run for name in world.town.offering for run in (await read(world, name, unpaid=True)).runs]
        assert {(run.outcome, run.pay_micro > 0) for run in runs} == {("attempt_fee", True)}
        await require_sums_of_the_ledger(world)

    play(story, providers=3, members={"wrong_byte": 1})


@pytest.mark.parametrize("outcome", ["lost_place", "gave_up"], ids=["cut off", "switched off"])
def test_the_run_of_a_provider_that_was_away_is_unpaid_work(outcome: str) -> None:
    async def story(world: World) -> None:
        job = await world.submit(draft_long(100, 3))
        await asyncio.sleep(70)
        name = next(name for name in world.town.offering if world.computers[name].role.leases.live)
        away = world.computers[name]
        world.wire.network.partition(
            [away.node_id], [one.node_id for one in world.computers.values() if one is not away]
        )
        if outcome == "gave_up":  # After its restart, it can no longer fetch the job's input.
            await away.kill()
        await world.customers[0].wait_settled(job)
        world.wire.network.heal()
        if not away.up:
            await away.start()
        await asyncio.sleep(200)
        view = await read(world, name, unpaid=True)
        assert [(run.job, run.outcome, run.pay_micro) for run in view.runs] == [(job, outcome, 0)]
        assert (view.unpaid_runs, view.unpaid_ms) == (1, view.runs[0].duration_ms)
        assert view.unpaid_ms >= 60_000
        await require_sums_of_the_ledger(world)

    play(story, providers=5)


def test_old_runs_leave_the_list_and_stay_in_the_totals(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        jobs = [(await client.wait_settled(await world.submit(world.draft(b"%d" % n, "trust")))).job for n in range(5)]
        await asyncio.sleep(1)
        await world.computers["p00"].kill()
        await world.computers["p00"].start()
        first = await read(world, "p00", limit=2)
        rest = await read(world, "p00", cursor=first.next)
        assert [run.job for run in (*first.runs, *rest.runs)] == jobs[:1:-1]
        assert (rest.next, [(total.outcome, total.runs) for total in first.totals]) == (0, [("paid", 5)])
        assert len(list(world.computers["p00"].disk.store.scan(work_history.RUN_ROWS))) == 3
        await require_sums_of_the_ledger(world)
        with pytest.raises(InvalidField):
            await read(world, "p00", limit=0)

    monkeypatch.setattr(work_history, "RUNS_KEPT", 3)
    play(story, providers=1)


def test_a_channel_is_billed_what_its_payer_pays() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        channel = await client.channels.open("p00", 10**6)
        job = await client.wait_settled(await world.submit(world.draft(b"abc", "trust")))
        await client.channels.close(channel.channel)
        view = await read(world, "p00")
        assert [(run.outcome, run.pay_micro) for run in view.runs] == [("billed", job.paid_micro)]
        assert (view.earned_micro, view.billed_micro) == (0, (await client.account(view.node)).earned_micro)

    play(story, providers=1)


def test_no_token_reads_the_runs() -> None:
    async def story(world: World) -> None:
        node = world.nodes[0]
        made = await world.customers[0].access.new_token("operator", ["node:operate", "jobs:read"])
        assert (await InnerDoor(node).ask(own_earnings, LatestWork())).runs == ()
        with pytest.raises(NotAllowed):
            await InnerDoor(node, token=made.token, tcp=True).ask(own_earnings, LatestWork())

    play(story, providers=1, both=1)
