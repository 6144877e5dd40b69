"""Providers that cannot be reached are not drawn, and no job waits for one that has said goodbye."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest
from tests.world.simulation.computers import Computer
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate.errors import CohortTooLarge
from quorate.jobs.member.statements import build_ack
from quorate.jobs.requester.state import JobState, replace
from quorate.model.units import Millis, NodeId
from quorate.node.peers.presence import FLAP_MS, GOODBYE_MS, Presence

pytestmark = pytest.mark.slow


RUNS = Weather(run_ms_min=300, run_ms_max=600, delay_ms_min=10, delay_ms_max=10)
GONE_S = FLAP_MS / 1000 + 1


async def until(holds: Callable[[], object], step_s: float = 0.002) -> None:
    while not holds():
        await asyncio.sleep(step_s)


def state_of(world: World, job: str) -> JobState:
    return world.nodes[0].role.jobs.get(bytes.fromhex(job))


def computer_of(world: World, node: NodeId) -> Computer:
    return next(computer for computer in world.computers.values() if computer.node_id == node)


async def left_out(world: World) -> list[tuple[str, str, str]]:
    """Runs a job, and returns what `explain` says about the providers that were not in its roster."""
    job = await world.submit(world.draft(b"abc"))
    assert await world.result(job) == b"cba"
    return [(one.node, one.rule, one.why) for one in (await world.customers[0].explain(job)).removed]


@pytest.mark.parametrize("restarts", [False, True], ids=["", "and the requester's node restarts"])
def test_a_dead_provider_is_not_drawn_until_it_is_back(restarts: bool) -> None:
    async def story(world: World) -> None:
        dead = world.computers["p00"]
        await dead.kill()
        if restarts:
            await world.nodes[0].kill()
            await world.nodes[0].start()
        await asyncio.sleep(GONE_S)
        assert await left_out(world) == [(dead.node_id.hex()[:8], "unreachable", "cannot be reached from this node")]
        with pytest.raises(CohortTooLarge, match="3 can run this job, and 1 more cannot be reached"):
            await world.result(await world.submit(world.draft(b"abc", "quorum of 4")))
        await dead.start()
        assert await left_out(world) == []

    play(story, providers=4)


def test_a_link_that_is_down_for_a_moment_costs_no_place_in_the_roster() -> None:
    async def story(world: World) -> None:
        await asyncio.sleep(GONE_S)
        world.wire.network.partition([world.computers["p00"].node_id], [world.nodes[0].node_id])
        await asyncio.sleep(1)
        asyncio.get_running_loop().call_later(1, world.wire.network.heal)
        assert await left_out(world) == []

    play(story, providers=4)


MOMENTS: dict[str, Callable[[JobState], list[NodeId]]] = {
    "drawn": lambda state: [slot.member for slot in state.current.slots],
    "running": lambda state: [slot.member for slot in state.current.slots if slot.started_ms],
    "committed": lambda state: [slot.member for slot in state.current.slots if slot.commit],
    "closed": lambda state: list(state.current.close.members) if state.current.close else [],
}


@pytest.mark.parametrize("moment", MOMENTS)
def test_no_job_waits_for_a_member_that_was_stopped(moment: str) -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(b"abc"))
        await until(lambda: state_of(world, job).rounds and MOMENTS[moment](state_of(world, job)))
        stopped = computer_of(world, MOMENTS[moment](state_of(world, job))[0])
        await stopped.stop()
        async with asyncio.timeout(1.5):
            assert await world.result(job) == b"cba"
        assert await left_out(world) == [(stopped.node_id.hex()[:8], "unreachable", "has said goodbye")]
        await stopped.start()
        await asyncio.sleep(0.5)
        assert await left_out(world) == []

    play(story, weather=RUNS)


def test_nor_for_one_that_stopped_between_roster_and_draw() -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(b"abc", "quorum 3 of 4"))
        await world.computers["p00"].stop()
        async with asyncio.timeout(1.5):
            assert await world.result(job) == b"cba"
        assert (await world.customers[0].status(job)).setbacks == ("said goodbye",)
        await world.computers["p00"].start()

    play(story, weather=RUNS, providers=4)


def test_a_job_that_needs_the_member_survives_its_restart() -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(b"abc"))
        await until(lambda: state_of(world, job).begun)
        await world.computers["p00"].stop()
        await asyncio.sleep(4)
        await world.computers["p00"].start()
        assert await world.result(job) == b"cba"

    play(story, weather=RUNS, providers=3)


def test_a_refusal_in_a_closed_round_does_not_make_the_node_end_the_round_twice() -> None:
    async def story(world: World) -> None:
        job, member = await world.submit(world.draft(b"abc")), world.computers["p00"]
        await until(lambda: state_of(world, job).stage == "opening")
        (lease,) = member.role.leases.live.values()
        refusal = build_ack(replace(lease, refusal="too late"))
        member.node.put(lambda turn: turn.send(refusal.to, refusal.value, after_save=False))
        assert await world.result(job) == b"cba"

    play(story, weather=RUNS, providers=3)


def test_late_and_lost_greetings_do_not_mislead() -> None:
    peer = NodeId(bytes(32))
    presence = Presence(lambda: frozenset({peer}))
    presence.poll(Millis(1))
    assert presence.goodbye(peer, 50, Millis(2))
    presence.hello(peer, 49)
    assert presence.departed == {peer}
    presence.hello(peer, 51)
    assert not presence.goodbye(peer, 50, Millis(3))
    assert presence.goodbye(peer, 60, Millis(4))
    assert presence.poll(Millis(5 + GOODBYE_MS)) == {peer}
    assert not presence.absence(peer)
