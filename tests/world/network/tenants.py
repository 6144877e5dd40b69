"""People who join the tenants of a world's first node, with keys that the ledger has never seen."""

from __future__ import annotations

import asyncio
from contextlib import AbstractContextManager
from typing import Any, NamedTuple
from unittest.mock import patch

from tests.world.simulation.customers import InnerDoor, customer
from tests.world.simulation.world import World

from quorate.access.invitations import read_line
from quorate.api.endpoints import Endpoint
from quorate.client.client import Client
from quorate.client.teams.tenant_join import ask_to_join
from quorate.client.transport.api_client import SignInKey, request_of
from quorate.client.transport.connection import HttpAnswer
from quorate.crypto.signing import Identity
from quorate.model.responses.access_views import Quotas, RoleName, SessionView

CREDITS_MICRO = 1_000_000


class Person(NamedTuple):
    client: Client
    door: InnerDoor
    key: SignInKey

    @property
    def account(self) -> str:
        return self.key.identity.node_id.hex()


def key_of(world: World, name: str) -> SignInKey:
    identity = Identity.generate(world.nodes[0].identity.bundle.suite, world.town.dice(f"key of {name}").randbytes)
    return SignInKey(identity, world.town.network, world.nodes[0].node_id.hex(), "")


async def join(world: World, key: SignInKey, invitation: str) -> SessionView:
    node = world.nodes[0]
    return await ask_to_join(InnerDoor(node, tcp=True), key, read_line(invitation).secret, node.entropy.draw)


async def person(world: World, name: str, tenant: str, role: RoleName = "submitter", **quotas: int) -> Person:
    """The tenant is added if it is new."""
    access, town, key = world.customers[0].access, world.town, key_of(world, name)
    if tenant not in [view.name for view in await access.tenants()]:
        await access.add_tenant(tenant, Quotas(**quotas), CREDITS_MICRO)
    session = await join(world, key, (await access.invite(tenant, role)).invitation)
    door = InnerDoor(world.nodes[0], key, session.token, tcp=True)
    client = customer(world.nodes[0], key.identity, town.genesis, world._folder / name, town.dice(name), door)
    return Person(client, door, key)


async def raw(door: InnerDoor, verb: Endpoint[Any, Any], question: Any) -> HttpAnswer:
    """One question, without a second try."""
    return await door._answer(verb.method, *request_of(verb, question), 3_600)


async def restart(world: World, name: str = "") -> None:
    computer = world.computers[name] if name else world.nodes[0]
    await computer.kill()
    await computer.start()
    await asyncio.sleep(2)


def later(world: World, by_ms: int) -> AbstractContextManager[object]:
    """Sets the wall clock of the node ahead for a moment."""
    clock = world.nodes[0].clock
    return patch.object(clock, "now_ms", return_value=clock.now_ms() + by_ms)
