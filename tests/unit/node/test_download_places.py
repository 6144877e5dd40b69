"""Places for downloads are shared among peers."""

from __future__ import annotations

import asyncio

from quorate.model.units import NodeId
from quorate.node.transfers.range_requests import DownloadPlaces

LOUD, SECOND, THIRD, FOURTH, LATE = (NodeId(bytes([number]) * 32) for number in range(5))


class Holder:
    """Asks for places, and holds each until told otherwise."""

    def __init__(self, places: int) -> None:
        self._places = DownloadPlaces(places)
        self._tasks: list[tuple[NodeId, asyncio.Task[None]]] = []
        self.held: list[NodeId] = []

    async def ask(self, peer: NodeId, times: int) -> None:
        for _ in range(times):
            self._tasks.append((peer, asyncio.ensure_future(self._hold(peer))))
        await self.settle()

    async def _hold(self, peer: NodeId) -> None:
        async with self._places.of(peer):
            self.held.append(peer)
            try:
                await asyncio.Event().wait()
            finally:
                self.held.remove(peer)

    async def leave(self, peer: NodeId, times: int = 1) -> None:
        """Ends the oldest tasks of `peer`, whether they have a place or wait for one."""
        for own in [task for owner, task in self._tasks if owner == peer and not task.done()][:times]:
            own.cancel()
        await self.settle()

    @staticmethod
    async def settle() -> None:
        for _ in range(10):
            await asyncio.sleep(0)

    def count(self, *peers: NodeId) -> list[int]:
        return [self.held.count(peer) for peer in peers]


def test_one_peer_alone_leaves_places_for_others() -> None:
    async def story() -> None:
        holder = Holder(8)
        await holder.ask(LOUD, 100)
        assert holder.count(LOUD) == [4]
        for peer in (SECOND, THIRD, FOURTH):
            await holder.ask(peer, 100)
        assert holder.count(LOUD, SECOND, THIRD, FOURTH) == [4, 2, 1, 1]

    asyncio.run(story())


def test_peers_without_a_place_get_the_next_ones_in_turn() -> None:
    async def story() -> None:
        holder = Holder(2)
        await holder.ask(LOUD, 3)
        await holder.ask(SECOND, 3)
        await holder.ask(LATE, 1)
        assert holder.count(LOUD, SECOND, LATE) == [1, 1, 0]
        await holder.leave(LOUD)
        assert holder.count(LOUD, SECOND, LATE) == [0, 1, 1], "who has waited with an empty hand comes first"

    asyncio.run(story())


def test_whoever_stops_waiting_takes_no_place() -> None:
    async def story() -> None:
        holder = Holder(2)
        await holder.ask(LOUD, 4)
        assert holder.count(LOUD) == [1]
        await holder.leave(LOUD, 4)
        assert holder.held == []
        await holder.ask(SECOND, 1)
        await holder.ask(THIRD, 1)
        assert holder.count(SECOND, THIRD) == [1, 1], "no place was lost"

    asyncio.run(story())
