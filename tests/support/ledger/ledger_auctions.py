"""Offers that answer an ask, around the ledger."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace
from tests.support.ledger.ledger_world import World
from tests.support.values import made

from quorate.crypto.digests import value_digest
from quorate.market.asks.buyer import wanted_of
from quorate.model.buying import FIRM, Buy
from quorate.model.market.request_for_offers import Ask
from quorate.model.offer import prices_of
from quorate.model.transaction import OpenEscrow

HOLDS_MS = 60_000


class Auction:
    """Three providers have answered an ask for two jobs, at half of their standing prices."""

    def __init__(self, **changes: Any) -> None:
        self.world = world = World(providers=3)
        parties = {"network": world.network, "node": world.node.node_id, "requester": world.requester.node_id}
        terms = {"hold": FIRM, "wanted": wanted_of(world.job().core), "jobs": 2, "holds_until_ms": world.now + HOLDS_MS}
        self.ask = made(Ask, **(parties | terms | changes))
        answer = {"answers": value_digest(self.ask), "expires_ms": self.ask.holds_until_ms, "hold": self.ask.hold}
        for who in world.providers:
            world.offers[who.node_id] = replace(world.stand(who), prices=prices_of(50, 5, 10), **answer)

    def order(self, **changes: Any) -> OpenEscrow:
        world = self.world
        job, roster = world.job(**{"buy": made(Buy, way=self.ask.way)} | changes), world.roster()
        offers = tuple(world.signatures.sign(world.identities[key], one) for key, one in world.offers.items())
        return replace(world.order(job, world.agreement(job, roster), roster), ask=self.ask, offers=offers)

    def status(self, order: OpenEscrow) -> str:
        return self.world.status(self.world.node, order)

    def refusal(self, order: OpenEscrow) -> str:
        """Nothing is charged."""
        before, status = self.world.balance(self.world.requester), self.status(order)
        assert self.world.balance(self.world.requester) == before
        return status
