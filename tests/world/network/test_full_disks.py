"""A full disk stops new work, not the node: nothing that was acknowledged is lost, and all goes on once there is
room."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest
from tests.world.simulation.computers import Computer
from tests.world.simulation.disks import SyncedStore
from tests.world.simulation.world import World, play

from quorate.errors import DiskFull
from quorate.ports import Row

pytestmark = pytest.mark.slow


FULL_S = 20


def fill(computer: Computer) -> None:
    """From here on the disk of `computer` takes no byte more."""
    store: Any = computer.disk.store

    async def refuse(rows: Sequence[Row]) -> None:
        raise DiskFull("the disk is full", field="disk", fix="free some space")

    store.save = refuse


def free(computer: Computer) -> None:
    store: Any = computer.disk.store
    store.save = SyncedStore.save.__get__(store)


@pytest.mark.parametrize("name", ["sequencer", "node0", "p00"])
def test_what_was_acknowledged_is_done_once_there_is_room(name: str) -> None:
    async def story(world: World) -> None:
        computer = world.computers[name]
        await world.work(10)
        fill(computer)
        await asyncio.sleep(FULL_S)
        free(computer)
        await world.work(5)
        assert not computer.faults()

    world = play(story, providers=6)
    assert sum(world.ends().values()) == 15
    assert world.ends()["completed"] >= 14


@pytest.mark.parametrize("private", [False, True])
def test_a_node_without_room_refuses_new_jobs_and_says_why(private: bool) -> None:
    async def story(world: World) -> None:
        computer = world.computers["node0"]
        fill(computer)
        for given in (b"first", b"second"):
            with pytest.raises(DiskFull, match="free some space"):
                await world.customers[0].submit(world.draft(given, private=private))
            await asyncio.sleep(5)
        free(computer)
        assert await world.result(await world.submit(world.draft(b"abc"))) == b"cba"

    play(story)


def test_a_provider_without_room_offers_nothing_until_there_is_some() -> None:
    async def story(world: World) -> None:
        ledger, computer = world.computers["sequencer"].role, world.computers["p00"]
        computer.node.disk._lacking = lambda: "12 MiB left, 64 MiB must stay free"
        await asyncio.sleep(3)
        assert not ledger.state.accounts[computer.node_id].offers
        await computer.kill()  # a restart forgets that the disk was full
        await computer.start()
        await asyncio.sleep(3)
        assert len(ledger.state.accounts[computer.node_id].offers) == 1
        computer.node.disk._lacking = lambda: "12 MiB left, 64 MiB must stay free"
        await asyncio.sleep(3)
        await world.work(10)
        computer.node.disk._lacking = lambda: ""
        await asyncio.sleep(3)
        assert len(ledger.state.accounts[computer.node_id].offers) == 1

    world = play(story, providers=6)
    assert world.ends() == {"completed": 10}


@pytest.mark.parametrize("busy", [False, True])
@pytest.mark.parametrize("validators", [0, 4])
def test_a_provider_that_cannot_save_is_drained_until_it_can(busy: bool, validators: int) -> None:
    """A busy one has saves that wait already, so it takes no more turns."""

    async def story(world: World) -> None:
        computer, node = world.computers["p00"], world.nodes[0].node

        def seen() -> tuple[str, bool]:
            return node.presence.service_of(computer.node_id), bool(world.money.state.accounts[computer.node_id].offers)

        fill(computer)
        computer.node.disk._lacking = lambda: "0 MiB left, 64 MiB must stay free"
        for number in range(3 * busy):
            computer.node.put(lambda turn, key=bytes([number]): turn.save("some", key, b"row"))
            await asyncio.sleep(0.05)
        await asyncio.sleep(FULL_S)
        assert seen() == ("drained", False)
        assert len((await world.customers[0].quote(world.draft(b"abc"))).offers) == 3
        await world.work(5)
        free(computer)
        computer.node.disk._lacking = lambda: ""
        await asyncio.sleep(FULL_S)
        assert seen() == ("serving", True)
        assert await world.result(await world.submit(world.draft(b"abc", "quorum of 4"))) == b"cba"

    assert play(story, providers=4, validators=validators).ends() == {"completed": 6}


def test_a_ledger_without_room_ends_what_is_under_way_and_opens_nothing_new() -> None:
    async def story(world: World) -> None:
        ledger = world.computers["sequencer"].role
        await world.work(5)
        ledger.node.disk._lacking = lambda: "12 MiB left, 64 MiB must stay free"
        await asyncio.sleep(30)
        opened = len(ledger.state.escrows)
        assert all(escrow.settlement for escrow in ledger.state.escrows.values())
        waits = await world.submit(world.draft(b"abc"))
        await asyncio.sleep(2)
        with pytest.raises(DiskFull, match="the ledger is not accepting new work"):
            await world.customers[0].submit(world.draft(b"second"))
        assert len(ledger.state.escrows) == opened
        ledger.node.disk._lacking = lambda: ""
        assert await world.result(waits) == b"cba"

    play(story)


def test_a_provider_without_room_does_not_renew_its_offer() -> None:
    async def story(world: World) -> None:
        ledger, provider = world.computers["sequencer"].role, world.computers["p00"]
        disk, enough = provider.node.disk, provider.node.disk._lacking
        disk._lacking = lambda: "12 MiB left, 64 MiB must stay free"
        await asyncio.sleep(3)
        assert not ledger.state.accounts[provider.node_id].offers
        provider.role.publisher.renewal.set(provider.node.now())  # half of the offer's term is over
        await asyncio.sleep(3)
        assert not ledger.state.accounts[provider.node_id].offers
        disk._lacking = enough
        await asyncio.sleep(3)
        assert ledger.state.accounts[provider.node_id].offers

    play(story, providers=4)
