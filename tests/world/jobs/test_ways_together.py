"""Functions, proofs and the ways to buy in one job."""

from __future__ import annotations

import pytest
from tests.world.ledger.test_channels import close_and_compare, opened, paid
from tests.world.market.test_functions import bought, call, sell, sold
from tests.world.market.test_placing import owner, reverse
from tests.world.simulation.world import World, play

from quorate.model.offer import prices_of
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


async def cost(world: World, way: str) -> int:
    """Of a call of 30 s at one provider. Its receipt must be valid."""
    view = await bought(world, call("time", b"long 30").proof("trust").buy(way))
    assert check(await world.customers[0].receipt(view.job), network=world.town.network).outcome == "valid"
    return view.paid_micro


def test_the_seconds_of_a_function_are_paid_in_an_auction_as_stoppable_and_through_a_channel() -> None:
    async def story(world: World) -> None:
        await sell(world, (sold("time"),), (sold("time", prices_of(minute=60)),))
        assert await cost(world, "auction") == 25
        assert await cost(world, "stoppable") in (10, 12)
        channel, before = await opened(world)
        assert await cost(world, "now") == paid(world) == 25
        await close_and_compare(world, channel, before)

    play(story, providers=2)


def test_a_function_that_is_not_exact_is_checked_by_another_operator() -> None:
    async def story(world: World) -> None:
        await sell(world, *[(sold("floats", exact=False),)] * 2)
        client = owner(world, "Minimal")
        result = await client.run((await client.fit(call("floats").proof("spot", one_in=1).build())).draft)
        assert result.is_checked, result.check_line

    play(story, providers=2)


def test_a_stoppable_draft_does_not_take_the_proof_from_the_next_one_of_its_builder() -> None:
    builder = reverse(b"abc")
    assert [builder.buy(way).build().proof.method for way in ("stoppable", "now")] == ["trust", "confirm"]
