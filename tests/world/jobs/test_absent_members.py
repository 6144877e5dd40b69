"""A member that missed a roll call is back on the market as soon as the ledger reaches it."""

from __future__ import annotations

import asyncio

import pytest
from tests.products.contracts.world.test_contract_calls import KEEPER, deposit, names, panel
from tests.world.simulation.genesis import WINDOW_MS
from tests.world.simulation.world import World, play

from quorate.errors import JobRejected
from quorate.ledger.contract_panels import is_absent

pytestmark = pytest.mark.slow

AGAIN_S = 5
"""More than `ROLL_AGAIN_MS` and the time for an answer."""


def absent(world: World) -> list[str]:
    """The providers that stand for nothing because they missed a roll call."""
    ledger = world.computers["sequencer"].role
    now = ledger.node.ports.clock.now_ms()
    return [
        name for name in world.town.providers if is_absent(ledger.state.accounts[world.computers[name].node_id], now)
    ]


@pytest.mark.parametrize("restarts", [False, True], ids=["", "and the sequencer restarts"])
def test_a_member_whose_link_was_down_is_back_at_once(restarts: bool) -> None:
    """Its process never stopped, so nothing makes it post its offer again."""

    async def story(world: World) -> None:
        contract = await world.customers[0].deploy(KEEPER)
        before = (await panel(world, contract)).members
        cut = before[:2]
        others = [computer.node_id for computer in world.computers.values() if computer.node_id not in cut]
        world.wire.network.partition(cut, others)
        with pytest.raises(JobRejected):
            await deposit(world, contract)
        await asyncio.sleep(3 * WINDOW_MS / 1000)
        assert set(absent(world)) == set(names(world, cut))
        if restarts:
            await world.computers["sequencer"].kill()
            await world.computers["sequencer"].start()
        world.wire.network.heal()
        await asyncio.sleep(AGAIN_S)
        assert not absent(world)
        assert (await panel(world, contract)).members == before
        async with asyncio.timeout(120):
            while world.nodes[0].role.market.standing_offers() < len(world.town.providers):
                await asyncio.sleep(1)

    play(story, providers=7)
