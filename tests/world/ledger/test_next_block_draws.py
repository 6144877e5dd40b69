"""A network in which the next block draws the members: jobs and calls of contracts complete although the sequencer is
killed between the two blocks."""

from __future__ import annotations

import asyncio

import pytest
from tests.products.contracts.world.test_contract_calls import KEEPER, deposit
from tests.world.simulation.world import World, play

from quorate.model.agreement import EscrowOpened
from quorate.model.serialization.codec import decode
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


async def waits(world: World) -> None:
    """Until something waits for its draw on the disk of the sequencer."""
    while not world.money.state.awaits_block:
        await asyncio.sleep(0.0001)


async def proven(world: World, job: str) -> EscrowOpened:
    """The event in the receipt of a job, which everybody can verify."""
    receipt = await world.customers[0].receipt(job)
    assert check(receipt, network=world.town.network).outcome == "valid"
    return decode(receipt.escrow.event, EscrowOpened)


def test_a_job_completes_and_nobody_waits_for_another_transaction() -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(b"abc"))
        await waits(world)
        height, begun = world.money.state.height, asyncio.get_running_loop().time()
        while world.money.state.awaits_block:
            await asyncio.sleep(0.0001)
        assert asyncio.get_running_loop().time() < begun + 0.05
        assert await world.result(job) == b"cba"
        assert (await proven(world, job)).height == height + 1

    assert play(story, draw_blocks=1).ends() == {"completed": 1}


@pytest.mark.parametrize("who", ["sequencer", "node0"])
def test_who_is_killed_between_the_two_blocks_goes_on(who: str) -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(b"abc"))
        await waits(world)
        height = world.money.state.height
        await world.computers[who].kill()
        await asyncio.sleep(1)
        await world.computers[who].start()
        assert await world.result(job) == b"cba"
        assert (await proven(world, job)).height == height + 1

    assert play(story, draw_blocks=1).ends() == {"completed": 1}


def test_calls_of_a_contract_complete_too() -> None:
    """The sequencer is killed when the panel waits for its draw, and again when the escrow does."""

    async def restarted(world: World) -> None:
        await waits(world)
        await world.computers["sequencer"].kill()
        await world.computers["sequencer"].start()

    async def story(world: World) -> None:
        deploying = asyncio.ensure_future(world.customers[0].deploy(KEEPER))
        await restarted(world)
        contract = await deploying
        calling = asyncio.ensure_future(deposit(world, contract))
        await restarted(world)
        await calling

    assert play(story, draw_blocks=1, providers=7).ends() == {"completed": 1}
