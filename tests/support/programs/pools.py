"""Pools of real workers for tests."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.wasm.code_cache import ArtefactStore

MakePool = Callable[..., Awaitable[WorkerPool]]


@contextlib.asynccontextmanager
async def worker_pools(**usual: object) -> AsyncIterator[MakePool]:
    """Gives a function that starts a pool with the settings that it is given. The others are `usual`. At the end, all
    pools are closed and none of their processes is left."""
    pools: list[WorkerPool] = []

    async def make(artefacts: ArtefactStore | None = None, **settings: object) -> WorkerPool:
        pool = WorkerPool(PoolSettings(**(usual | settings)), artefacts)  # type: ignore[arg-type]
        pools.append(pool)
        await pool.start()
        return pool

    try:
        yield make
    finally:
        for pool in pools:
            pids = pool.pids
            await pool.close()
            assert not [pid for pid in pids if Path(f"/proc/{pid}").exists()]
