"""A computer of the world: a disk that lasts, and on it a production node that is started, killed and started again."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from random import Random
from typing import Any

from tests.world.simulation.clock import Life, SeededEntropy, VirtualClock
from tests.world.simulation.disks import Disk, Seen
from tests.world.simulation.weather import Weather
from tests.world.simulation.wire import Wire

from quorate.adapters.ledger_routes import LedgerRoute
from quorate.api.endpoints.registry import REQUESTER
from quorate.api.handlers import handlers_of
from quorate.crypto.signing import Identity
from quorate.model.network import Genesis
from quorate.model.units import NodeId
from quorate.node.drain_state import BACKUP_MARKS
from quorate.node.node import Node
from quorate.node.ports import Ports
from quorate.node.roles.requester.job_handler import JobHandler
from quorate.ports import Row

Make = Callable[[Ports], Node]


class Computer:
    """`node` is the one that runs, or ran last. `role` is its first role, and `desk` its desk if it has one."""

    node: Node
    role: Any
    desk: JobHandler | None = None

    def __init__(self, name: str, identity: Identity, genesis: Genesis, wire: Wire, make: Make) -> None:
        self.name = name
        self.identity = identity
        self.kills = 0
        self.life = Life(name)
        self.life.over = True
        self._genesis = genesis
        self._wire = wire
        self._make = make

    def equip(self, weather: Weather, dice: Random, seen: Seen) -> None:
        """What outlives its nodes."""
        self.disk = Disk(weather, dice, seen)
        self.entropy = SeededEntropy(dice)
        self.clock = VirtualClock()

    @property
    def node_id(self) -> NodeId:
        return self.identity.node_id

    @property
    def up(self) -> bool:
        return not self.life.over

    async def start(self) -> None:
        self.life = Life(self.name)
        await asyncio.wait([self.life.begin(self._start())])

    async def _start(self) -> None:
        end = self._wire.end(self.node_id)
        chain = LedgerRoute(self._genesis, end)
        disk = self.disk
        self.node = self._make(Ports(self.clock, self.entropy, end, chain, disk.store, disk.blobs, disk.chunks))
        self.role = self.node.roles[0]
        self.handlers = handlers_of(self.node)
        self.desk = self.handlers.get(REQUESTER)
        await self.node.start()

    async def kill(self) -> None:
        """As by a power cut: what was not saved and what was not sent is gone."""
        if not self.life.over:
            self.kills += 1
            self.life.over = True
            await self._wire.leave(self.node_id)
            self.disk.crash()
            await self.life.end()

    async def stop(self) -> None:
        """As by SIGTERM. The operating system still delivers what the process has sent."""
        await self.life.begin(self.node.close())
        self.life.over = True
        self.disk.crash()
        await self.life.end()

    def backup(self) -> list[Row]:
        """The rows of the store as a backup has them."""
        kinds = self.disk.store._kinds
        return [*(Row(kind, key, value) for kind, rows in kinds.items() for key, value in rows.items()), *BACKUP_MARKS]

    def replace_disk(self, rows: list[Row]) -> None:
        """Gives a computer that is off a new disk with these rows."""
        old = self.disk.store
        self.disk = Disk(old._weather, old._dice, old._seen)
        self.disk.store.apply(rows)

    def faults(self) -> list[BaseException]:
        """What tasks of the node ended by."""
        failed = getattr(getattr(self, "node", None), "_failed", None)
        return [*self.life.faults, *([failed] if failed else [])]
