"""The Ray actor that runs a provider's tasks on a cluster machine, one at a time, in the usual jailed worker.

The actor never calls the provider. The provider polls `news` until the run ends, and passes data set blocks to it.
"""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec
from msgspec import msgpack

from quorate import __version__
from quorate.errors import QuorateError, UserError
from quorate.execute.engine import FULL, Batch, Execution, Glimpse, Task
from quorate.execute.frames import RefusedTask
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.runtimes.store import RuntimeStore

POLL_S = 0.2


class ActorFacts(msgspec.Struct, frozen=True):
    """The versions and capabilities of an actor's machine. If the machine cannot run guests, `unfit` is the reason."""

    version: str = ""
    engine_version: str = ""
    layers: tuple[str, ...] = ()  # the active jail layers
    runtimes: frozenset[str] = frozenset()
    unfit: str = ""


class RunUpdate(msgspec.Struct, frozen=True):
    """An update on a run. If the guest is waiting for data, `wants` is the data set's index and the block number."""

    glimpse: Glimpse | None = None
    wants: tuple[int, int] | None = None
    execution: Execution | None = None
    refused: RefusedTask | None = None


class SlotActor:
    """Runs one task at a time. It relies on Ray starting the calls of one caller in the order they were made."""

    async def start(self, memory_bytes: int, contract_engine: str) -> bytes:
        store = RuntimeStore()
        memory_max = max(memory_bytes, FULL.memory_bytes)
        settings = PoolSettings(slots=1, memory_bytes_max=memory_max, contract_engine=contract_engine)
        self._pool = pool = WorkerPool(settings, None, store.files)
        try:
            await pool.start()
        except QuorateError as error:
            return msgpack.encode(ActorFacts(unfit=str(error)))
        runtimes = frozenset(store.capabilities(memory_bytes))
        return msgpack.encode(ActorFacts(__version__, pool.engine_version, pool.layers, runtimes))

    async def begin(self, encoded: bytes, is_batch: bool) -> bytes:
        task = msgpack.decode(encoded, type=Batch if is_batch else Task)
        self._id = task.id
        self._wants: asyncio.Future[tuple[int, int]] = asyncio.Future()
        self._blocks: asyncio.Queue[bytes] = asyncio.Queue()
        self._run = asyncio.create_task(self._pool.run(msgspec.structs.replace(task, blocks=self._block)))
        return await self.news(None)

    async def news(self, block: bytes | None) -> bytes:
        if block is not None:
            self._wants = asyncio.Future()
            self._blocks.put_nowait(block)
        run, wants = self._run, self._wants
        either: list[asyncio.Future[Any]] = [run, wants]
        await asyncio.wait(either, timeout=POLL_S, return_when=asyncio.FIRST_COMPLETED)
        if not run.done() or run.cancelled():
            return msgpack.encode(RunUpdate(self._pool.glimpse(self._id), wants.result() if wants.done() else None))
        try:
            return msgpack.encode(RunUpdate(execution=run.result()))
        except UserError as error:
            refused = RefusedTask(0, type(error).__name__, error.message, error.field, error.limit, error.fix)
            return msgpack.encode(RunUpdate(refused=refused))

    async def end(self) -> bytes:
        """Cancel the run, and wait until the guest has exited."""
        self._run.cancel()
        await asyncio.wait([self._run])
        return msgpack.encode(RunUpdate())

    async def _block(self, place: int, number: int) -> bytes:
        self._wants.set_result((place, number))
        return await self._blocks.get()
