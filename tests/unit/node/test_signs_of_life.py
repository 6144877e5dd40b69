"""Signs of life go past every queue: neither a full inbox nor a disk that hangs makes a node silent."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from random import Random
from typing import Any

import pytest
from tests.support.fakes.memory_store import MemoryStore
from tests.support.fakes.node_ports import node_ports
from tests.support.job_town import Town
from tests.world.simulation.wire import Wire

from quorate.crypto.signing import Identity
from quorate.model.units import NodeId
from quorate.node import node as shell
from quorate.node.node import Node
from quorate.node.role import Role
from quorate.ports import Row

BEAT_MS = 20
BEATS = 5


class HangingStore(MemoryStore):
    """A disk that takes nothing any more."""

    async def save(self, rows: Sequence[Row]) -> None:
        await asyncio.Event().wait()


class Work(Role):
    """Work that some peers wait for."""

    waits: frozenset[NodeId] = frozenset()

    def list_awaiting_peers(self) -> frozenset[NodeId]:
        return self.waits


class Peer(Node):
    """A node whose every turn has something to save, so that it takes no more turns once the disk hangs."""

    def __init__(self, *parts: Any) -> None:
        super().__init__(*parts)
        self.work = self.take(Work())

    def clog(self) -> None:
        for _ in range(3 * shell.TURN_ITEMS_MAX):
            self.put(lambda turn: turn.save("row", b"key", b"value"))


def node(town: Town, who: Identity, wire: Wire) -> Peer:
    return Peer(town.genesis, town.network, who, node_ports(town.genesis, who.node_id, HangingStore(), wire))


async def heard_again(listener: Peer, speaker: Peer) -> None:
    """Returns when `listener` has heard `speaker` at a later time than now."""
    before = listener.heard.get(speaker.node_id, 0)
    while listener.heard.get(speaker.node_id, 0) <= before:
        await asyncio.sleep(BEAT_MS / 1000)


@pytest.fixture
def pair(monkeypatch: pytest.MonkeyPatch) -> Callable[[], tuple[Peer, Peer]]:
    monkeypatch.setattr(shell, "HEARTBEAT_MS", BEAT_MS)
    town, wire = Town(providers=1), Wire(Random(1))
    return lambda: (node(town, town.providers[0], wire), node(town, town.node, wire))


def test_a_node_whose_disk_hangs_and_whose_inbox_is_long_is_heard_by_one_like_it(
    pair: Callable[[], tuple[Peer, Peer]],
) -> None:
    async def beats() -> None:
        member, requester = pair()
        member.work.waits = frozenset({requester.node_id})
        for one in (member, requester):
            await one.start()
            one.clog()
        async with asyncio.timeout(20):
            for _ in range(BEATS):
                await heard_again(requester, member)
        assert len(requester._inbox) >= BEATS, "what was heard is not read yet"
        for one in (member, requester):
            await one.close()

    asyncio.run(beats())


def test_nobody_is_told_who_does_not_wait(pair: Callable[[], tuple[Peer, Peer]]) -> None:
    async def quiet() -> None:
        member, requester = pair()
        for one in (member, requester):
            await one.start()
        await asyncio.sleep(20 * BEAT_MS / 1000)  # they greet one another
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(10 * BEAT_MS / 1000):
                await heard_again(requester, member)
        for one in (member, requester):
            await one.close()

    asyncio.run(quiet())
