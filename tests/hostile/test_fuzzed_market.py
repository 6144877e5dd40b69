"""The letters of the market, altered and sent to every node, never end a node and never find it at a loss."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable
from random import Random

import pytest
from tests.hostile.mutants import WAY, Mutants, admit_mutants, unforeseen
from tests.hostile.mutations import KINDS
from tests.support.long_mode import seeds
from tests.support.values import made
from tests.world.market.holding import job_of, now_ms, operator
from tests.world.market.test_asks import bought
from tests.world.simulation.world import World, play

from quorate.errors import QuorateError
from quorate.model.serialization.codec import Value, type_tag
from quorate.model.units import NodeId

OF_THE_MARKET = {
    *("ask", "bid", "bids_closed", "ask_reply", "voucher", "open_channel", "draw_channel", "keep_machines"),
    *("machines_kept", "tab", "vouched", "ask_case", "ask_scores", "ask_offer"),
}
SELDOM = ("stopping", "ask_voucher", "ask_channel", "ask_exhibits", "channel_news", "case_news", "score_news")
"""The mutants have no reason to send these, so they make them up."""


class MarketMutants(Mutants):
    """Also sends each false letter of the market to a node for which it was never meant."""

    def __init__(self, world: World, dice: Random) -> None:
        super().__init__(world, dice, per_letter=3)
        self.nouns: set[str] = set()
        self._seldom = [made(KINDS[name]) for name in SELDOM]

    def _later(self, source: NodeId, target: NodeId, value: Value) -> None:
        self.nouns.add(type_tag(value))
        if type_tag(value) in OF_THE_MARKET:
            anybody = self._dice.choice([one.node_id for one in self._world.computers.values()])
            super()._later(source, target, value)
            super()._later(source, anybody, value)
            super()._later(source, target, self._dice.choice(self._seldom))


async def _tried(work: Awaitable[object]) -> None:
    """A liar may spoil its own deals."""
    with contextlib.suppress(QuorateError, TimeoutError):
        await asyncio.wait_for(work, 40)


async def _trades(world: World, place: int) -> None:
    client = world.customers[place]
    await _tried(operator(world, "p00").add_friend(f"node{place}", credit_micro=10**6))
    await _tried(client.add_friend(f"node{1 - place}", vouch=True))
    public = await world.submit(world.draft(b"abc", "trust"), place)
    ways = (bought(world, "auction"), bought(world, "negotiate", price_micro=10**6), job_of(b"abc", "friend"))
    await asyncio.gather(*(_tried(client.run(draft)) for draft in (*ways, job_of(b"abc", "stoppable"))))
    await _tried(client.dispute(public))
    await _tried(client.score_feed())
    await _tried(client.channels.open("p00", 10**6))
    await _tried(client.run(world.draft(b"abc", "trust")))
    await _tried(client.run(job_of(b"abc", "reserved", until_ms=now_ms(world) + 120_000)))
    for held in await client.reservations.list():
        await _tried(client.reservations.end(held.reservation))
    for channel in await client.channels.list():
        await _tried(client.channels.close(channel.channel))


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(1))
def test_no_letter_of_the_market_ends_a_node_or_finds_it_at_a_loss(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    admit_mutants(monkeypatch)

    async def story(world: World) -> None:
        mutants = MarketMutants(world, Random(seed))
        await asyncio.gather(_trades(world, 0), _trades(world, 1))
        await asyncio.sleep(3)
        assert unforeseen(world) == []
        assert {name: one.faults() for name, one in world.computers.items() if one.faults()} == {}
        assert len(mutants.nouns & OF_THE_MARKET) > len(OF_THE_MARKET) - 3, OF_THE_MARKET - mutants.nouns

    play(story, seed=seed, providers=4, nodes=2, members={WAY: 2}, requesters={WAY: 1})
