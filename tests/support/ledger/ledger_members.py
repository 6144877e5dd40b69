"""Transactions about members and stakes, for the `World` of the ledger. Its `node` is the authority."""

from __future__ import annotations

from typing import Any

from tests.support.ledger.ledger_world import World
from tests.support.values import made

from quorate.crypto.signing import Identity
from quorate.model.networks.governance import Appointment, Approve, Motion, Propose
from quorate.model.transaction import DepositStake, Register, Remove, TakeStake
from quorate.model.units import HOUR_MS


def admission(world: World, who: Identity, operator: str = "", **changes: Any) -> Register:
    name = who.node_id.hex()[:8]
    words = {"role": "provider", "name": name, "operator": operator or name, "neighbourhood": operator or name}
    return made(Register, network=world.network, bundle=who.bundle, **words | changes)


def removal(world: World, who: Identity) -> Remove:
    return Remove(network=world.network, account=who.node_id)


def deposit(world: World, amount_micro: int) -> DepositStake:
    return made(DepositStake, amount_micro=amount_micro, **fresh(world))


def take(world: World, amount_micro: int) -> TakeStake:
    return made(TakeStake, amount_micro=amount_micro, **fresh(world))


def proposal(world: World, **motion: Any) -> Propose:
    return Propose(motion=Motion(**motion), **fresh(world))


def approval(world: World, number: int, withdraws: bool = False) -> Approve:
    return Approve(proposal=number, withdraws=withdraws, **fresh(world))


def appointment(members: list[Identity], threshold: int) -> Appointment:
    return Appointment(tuple(one.node_id for one in members), threshold)


def governed() -> tuple[World, list[Identity]]:
    """A world in which three of these four decide."""
    world = World(archived=True)
    assert world.status(world.node, proposal(world, appoint=appointment(world.providers[:4], 3))) == "ok"
    return world, world.providers[:4]


def fresh(world: World) -> dict[str, Any]:
    return {"network": world.network, "expires_ms": world.now + HOUR_MS, "nonce": world.state.digest}
