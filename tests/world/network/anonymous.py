"""Fresh identities in a world, made as `aconnect_anonymously` makes them."""

from __future__ import annotations

from dataclasses import replace

from tests.world.simulation.world import World

from quorate.client.client import Client
from quorate.client.draft import Draft
from quorate.products.anonymity.client.anonymous import AnonymousClient, paid_identity


async def fresh(client: Client, *, buy: bool = False) -> AnonymousClient:
    taken = await paid_identity(client.notes, client.tickets, buy=buy)
    return AnonymousClient(client.tickets.holding, client.genesis, *taken)


def padded(world: World, given: bytes) -> Draft:
    draft = replace(world.draft(given, private=True), privacy=("padded",))
    return replace(draft, limits=type(draft.limits)(draft.limits.memory_bytes, 1 << 30, 20_000, 1 << 16))
