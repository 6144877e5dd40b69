"""One node that runs jobs for others and orders jobs for its own users."""

from __future__ import annotations

import asyncio

import pytest
from tests.products.contracts.world.test_contract_calls import KEEPER, panel
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.client.drafting.defaults import QUORUM
from quorate.model.units import JobId

pytestmark = pytest.mark.slow


def members(world: World, job: str) -> set[str]:
    """The names of those that had a place in the job."""
    names = {computer.node_id: name for name, computer in world.computers.items()}
    state = world.jobs.states[JobId(bytes.fromhex(job))]
    return {names[slot.member] for held in state.rounds for slot in held.slots}


def test_a_node_with_both_roles_works_for_others_and_has_jobs_of_its_own() -> None:
    async def story(world: World) -> None:
        own = [await world.submit(world.draft(b"own", "rerun 1 in 2", private=True), 0) for _ in range(3)]
        others = [await world.submit(world.draft(b"abc", private=True), 1) for _ in range(3)]
        assert [await world.result(job, 0) for job in own] == [b"nwo"] * 3
        assert [await world.result(job, 1) for job in others] == [b"cba"] * 3
        await world.customers[1].wait_settled(others[-1])
        assert {name for job in own for name in members(world, job)} <= set(world.town.providers), "never its own judge"
        assert all("node0" in members(world, job) for job in others), "no other member is left"

    play(story, providers=3, nodes=2, both=1, shared=3)


def test_a_node_on_the_panel_can_cancel_the_call_of_its_user() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        contract = await client.deploy(KEEPER, proof=QUORUM)  # a panel of all four
        assert world.nodes[0].node_id in (await panel(world, contract)).members
        job = await client.submit(Job.builder().call(await client.contract(contract), "keep").build())
        while not world.money.open:
            await asyncio.sleep(0.0005)
        await client.cancel(job)

    (state,) = play(story, providers=3, both=1).jobs.states.values()
    assert state.settled is not None
    assert state.settled.cause == "cancel"


def test_both_roles_continue_after_kills() -> None:
    async def story(world: World) -> None:
        work = asyncio.ensure_future(world.work(30))
        for _ in range(8):
            await asyncio.sleep(1)
            await world.computers["node0"].kill()
            await asyncio.sleep(0.2)
            await world.computers["node0"].start()
        await work

    world = play(story, providers=5, nodes=2, both=1)
    assert world.computers["node0"].kills == 8
    assert set(world.ends()) == {"completed"}
