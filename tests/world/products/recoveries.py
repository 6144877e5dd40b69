"""People who share their keys, and the new devices on which they recover them."""

from __future__ import annotations

from tests.world.network.tenants import Person, person
from tests.world.simulation.customers import InnerDoor, customer
from tests.world.simulation.world import World

from quorate.client.recovery.secret_shares import code_of
from quorate.client.recovery.steps import KeyRecovery
from quorate.crypto.vault import Vault
from quorate.model.users.key_recovery import GivenShare


async def device(world: World, name: str, tenant: str = "research") -> Person:
    """A person whose keys are in their folder."""
    made = await person(world, name, tenant, "manager", rate=1_000_000)
    made.client._keyring.begin(made.key.identity, Vault.generate(world.town.dice(f"vault of {name}").randbytes))
    return made


def steps(one: Person) -> KeyRecovery:
    return KeyRecovery(one.client.genesis, one.client._keyring, one.door, one.client._draw)


async def shared(world: World, owner: Person, count: int = 3) -> list[Person]:
    """Any two of the holders can restore `owner`."""
    holders = [await device(world, f"holder-{number}", "friends") for number in range(count)]
    await steps(owner).share([await steps(one).hold() for one in holders], 2)
    return holders


async def given(new: Person, owner: Person, holders: list[Person]) -> list[GivenShare]:
    request, _ = await steps(new).request(owner.key.identity.node_id)
    return [await steps(one).give(request, code_of(request), request.account) for one in holders]


def reopened(world: World, one: Person) -> Person:
    """The next command on this device reads the keys anew."""
    keyring, node = one.client._keyring, world.nodes[0]
    key = one.key._replace(identity=keyring.identity())
    door, dice = InnerDoor(node, key, tcp=True), world.town.dice(f"again {key.identity.bundle.ed25519.hex()}")
    return Person(customer(node, key.identity, world.town.genesis, keyring.folder, dice, door), door, key)


async def recovered(world: World, name: str, owner: Person, holders: list[Person]) -> Person:
    new = await device(world, name)
    await steps(new).recover(await given(new, owner, holders))
    return reopened(world, new)
