"""Transactions about members and stakes, for the `World` of the ledger. Its `node` is the authority."""

from __future__ import annotations

from typing import Any

from tests.support.ledger_world import World
from tests.support.values import made

from quorate.crypto.signing import Identity
from quorate.model.transaction import DepositStake, Register, Remove, TakeStake
from quorate.model.units import HOUR_MS


def admission(world: World, who: Identity, operator: str = "", **changes: Any) -> Register:
    name = who.node_id.hex()[:8]
    words = {"role": "provider", "name": name, "operator": operator or name, "neighbourhood": operator or name}
    return made(Register, network=world.network, bundle=who.bundle, **words | changes)


def removal(world: World, who: Identity) -> Remove:
    return Remove(network=world.network, account=who.node_id)


def deposit(world: World, amount_micro: int) -> DepositStake:
    return made(DepositStake, amount_micro=amount_micro, **_fresh(world))


def take(world: World, amount_micro: int) -> TakeStake:
    return made(TakeStake, amount_micro=amount_micro, **_fresh(world))


def _fresh(world: World) -> dict[str, Any]:
    return {"network": world.network, "expires_ms": world.now + HOUR_MS, "nonce": world.state.digest}
