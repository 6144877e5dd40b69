"""The members of a native service run a draft, compare the results, and only then commit."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace
from tests.products.services.world.test_service_owners import DAY, owned, services_of
from tests.products.services.world.test_services import hosted, now_s, visitors
from tests.support.fakes.scripted_apps import NATIVE, AppScript
from tests.world.products.hosts import WorldService, opened
from tests.world.products.releases import world_app
from tests.world.simulation.world import World

from quorate.errors import WrongResult
from quorate.model.services.service_slot import SlotDecision
from quorate.model.services.web import header_of
from quorate.products.services.node.host import replica
from quorate.products.services.rules.slot_execution import START_UNDONE, UNDONE

pytestmark = pytest.mark.slow


@pytest.fixture
def script(monkeypatch: pytest.MonkeyPatch) -> AppScript:
    return AppScript.install(monkeypatch)


async def require_calm(service: WorldService, count: int) -> None:
    """Check the count of the app, and that neither the leader nor another member was blamed."""
    assert await service.check() == count
    assert service.record.term == 1
    assert not any(kept.order.wrong for kept in await service.settled())


def test_a_split_costs_only_its_message(script: AppScript) -> None:
    async def story(world: World) -> None:
        service = await opened(world, kind="python", edition=2)
        script.seat(service)
        assert await service.release(**NATIVE, label="split:aabb") == START_UNDONE
        assert (await service.release(**NATIVE)).status == 200
        bodies = (b"a", b"split:aabb", b"b", b"split:abbb", b"split:abcd", b"split:aaab", b"c")
        answers = await asyncio.gather(*(service.send(body, body) for body in bodies))
        assert [body for body, (_, reply) in zip(bodies, answers, strict=True) if reply == UNDONE] == [
            b"split:aabb",
            b"split:abcd",
        ]
        assert await service.send(b"split:aabb", b"split:aabb") == answers[1]
        assert (await service.send(b"wait:30,30,0,0"))[1].status == 200
        assert (await service.send(b"split:aabb wait:0,0,0,9"))[1] == UNDONE
        await require_calm(service, 6)

    hosted(story)


def test_a_service_of_one_member_commits_its_own_results(script: AppScript) -> None:
    async def story(world: World) -> None:
        service = await opened(world, members=1, **NATIVE)
        assert await visitors(service, 3, 2) == list(range(1, 7))
        await require_calm(service, 6)

    hosted(story)


def test_a_tick_that_always_splits_does_not_keep_visitors_out(script: AppScript) -> None:
    async def story(world: World) -> None:
        service = await opened(world, **NATIVE)
        script.seat(service)
        await service.release(**NATIVE, every_ms=100, label="tick split:aabb wait:1,1,1,1")
        await asyncio.sleep(2)
        assert [(await service.send(b"a"))[1].body for _ in range(2)] == [b"1 a", b"2 a"]
        assert service.record.term == 1

    hosted(story)


def test_three_equal_results_wait_for_neither_a_slow_member_nor_a_dead_one(script: AppScript) -> None:
    async def story(world: World) -> None:
        service = await opened(world, **NATIVE)
        script.seat(service)
        began_s, dead = now_s(), service.followers[0]
        assert (await service.send(b"wait:0,0,0,30"))[1].status == 200
        assert now_s() - began_s < 0.5
        await dead.kill()
        assert (await service.send(b"the slow member is needed"))[1].status == 200
        assert now_s() - began_s < 4
        began_s = now_s()
        assert (await service.send(b"a"))[1].status == 200
        assert now_s() - began_s < 0.5
        await dead.start()
        await require_calm(service, 3)
        assert not script.runs[1, b"a"]

    hosted(story)


@pytest.mark.parametrize("sweeps", [False, True])
def test_a_restart_of_all_members_loses_no_write_and_runs_none_again(
    script: AppScript, monkeypatch: pytest.MonkeyPatch, sweeps: bool
) -> None:
    if sweeps:
        monkeypatch.setattr(replica, "SNAPSHOT_MS", 0)
        monkeypatch.setattr(replica, "SWEEP_BYTES_MIN", 0)
        monkeypatch.setattr(replica, "RECENT_HEADS", 1)

    async def story(world: World) -> None:
        service = await opened(world, **NATIVE)
        script.seat(service)
        for number in range(3):
            await service.send(b"once split:aaab %d" % number)
        members = [service.leader, *service.followers]
        await asyncio.gather(*(member.kill() for member in members))
        await asyncio.gather(*(member.start() for member in members))
        assert (await service.send(b"next"))[1].body == b"4 next"
        assert await service.check() == 4
        assert {count for (_, body), count in script.runs.items() if body.startswith(b"once")} == {1}

    hosted(story)


@pytest.mark.parametrize("fault", ["undoes", "hides a result", "has two results", "forges results"])
def test_a_leader_whose_results_do_not_bear_out_its_block_is_replaced(script: AppScript, fault: str) -> None:
    async def story(world: World) -> None:
        service = await opened(world, **NATIVE)
        script.seat(service)
        leader = service.leader
        drafts: Any = service.kept(leader).order.drafts
        honest = drafts.decide

        def decide() -> Any:
            if len(results := [ran.signed for ran in drafts._find_results(drafts._draft.statement)]) < 4:
                return None
            block, _ = honest()
            results.sort(key=lambda one: one.by.member != leader.node_id)
            undone = replace(block, decision=SlotDecision((), (b"",)))
            own = replace(block, decision=SlotDecision(results[0].result.ends, (b"",)))
            return {
                "undoes": (undone, tuple(results)),
                "hides a result": (undone, tuple(results[:3])),
                "has two results": (block, tuple(results[1:3])),
                "forges results": (own, tuple(replace(one, result=results[0].result) for one in results)),
            }[fault]

        drafts.decide = decide
        assert (await service.send(b"split:abbb"))[1].status == 200
        assert service.leader is not leader
        assert await service.check() == 1

    hosted(story)


def test_a_replay_reruns_kept_messages_counts_undone_ones_and_reports_a_difference(script: AppScript) -> None:
    async def story(world: World) -> None:
        services = services_of(world)
        await services.serve(world_app(**NATIVE), "book", DAY)
        record = await services.record("book")
        script.seat(WorldService(world, record.service, None))  # type: ignore[arg-type]
        await services.send("book", b"a")
        assert header_of(await services.send("book", b"split:aabb"), "quorate-undone") == "1"
        await services.send("book", b"b")
        done = await services.replay("book")
        assert (done.head, done.undone) == ((await services.show("book")).head, 1)
        assert (script.runs[0, b"a"], script.runs[0, b"split:aabb"]) == (2, 1)
        await services.send("book", b"once")
        with pytest.raises(WrongResult, match="message 4 gives a different result on this machine"):
            await services.replay("book")

    owned(story)
