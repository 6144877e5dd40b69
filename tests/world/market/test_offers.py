"""Offers come and go with what their machines can do."""

from __future__ import annotations

import asyncio

import msgspec
import pytest
from tests.world.simulation.world import World, play

from quorate.model.offer import Offer
from quorate.model.serialization.codec import decode, encode
from quorate.ports import Row

pytestmark = pytest.mark.slow


PROVIDERS = 4


def test_what_an_earlier_start_offered_and_no_longer_holds_is_withdrawn() -> None:
    """The machine was somewhere else before its restart: nobody is drawn by that offer any more, and jobs go on."""

    async def story(world: World) -> None:
        moved, ledger = world.computers["p00"], world.computers["sequencer"]
        (before,) = ledger.role.state.accounts[moved.node_id].offers
        await moved.kill()
        last = decode(moved.disk.store.load("own_offer", b"offer"), Offer)
        elsewhere = msgspec.structs.replace(last, region="elsewhere")
        await moved.disk.store.save([Row("own_offer", b"offer", encode(elsewhere))])
        await moved.start()
        async with asyncio.timeout(60):
            while before in ledger.role.state.offers or not ledger.role.state.accounts[moved.node_id].offers:
                await asyncio.sleep(0.1)
        (after,) = ledger.role.state.accounts[moved.node_id].offers
        assert ledger.role.state.offers[after].issued_ms > last.issued_ms
        assert await world.result(await world.submit(world.draft(b"abc", proof=f"quorum of {PROVIDERS}"))) == b"cba"

    assert play(story, providers=PROVIDERS).ends() == {"completed": 1}


def test_a_restart_with_the_same_machine_is_no_new_promise() -> None:
    async def story(world: World) -> None:
        same, ledger = world.computers["p00"], world.computers["sequencer"]
        before = ledger.role.state.accounts[same.node_id].offers
        await same.kill()
        await same.start()
        await asyncio.sleep(10)
        assert ledger.role.state.accounts[same.node_id].offers == before

    play(story, providers=PROVIDERS)
