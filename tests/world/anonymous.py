"""Fresh identities in a world, made as `aconnect_anonymously` makes them."""

from __future__ import annotations

from dataclasses import replace

from tests.world.world import World

from quorate.client.anonymous import AnonymousClient
from quorate.client.client import Client
from quorate.client.draft import Draft


async def fresh(client: Client, *, buy: bool = False) -> AnonymousClient:
    return AnonymousClient(client.tickets, client.genesis, *await client.tickets.take(buy=buy))


def padded(world: World, given: bytes) -> Draft:
    draft = replace(world.draft(given, private=True), privacy=("padded",))
    return replace(draft, limits=type(draft.limits)(draft.limits.memory_bytes, 1 << 30, 20_000, 1 << 16))
