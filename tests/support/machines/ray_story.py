"""The promises of `Engine`, on the Ray cluster at the given address. Ray changes the process that connects to it, so
this runs in one of its own."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.programs.data_sets import PEEK, peek, sealed_set
from tests.support.programs.guests import FOREVER, REVERSE
from tests.support.programs.pools import worker_pools
from tests.support.transport.meshes import until

from quorate.crypto.digests import blob_digest
from quorate.errors import BadSeal, NotWasm
from quorate.execute.arrays import Arrays
from quorate.execute.cluster.engine import RayEngine
from quorate.execute.engine import COMMAND, FUEL_MAX, Batch, Limits, Task
from quorate.execute.limits.allowance import Allowance, Cap
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE

PATIENCE_S = 240


def task(module: bytes, kind: type[Task] = Task, **more: Any) -> Task:
    return kind(id=os.urandom(8), module=module, digest=blob_digest(module), **more)


def is_gone(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] == "Z"
    except OSError:
        return True


async def endless(engine: RayEngine) -> tuple[bytes, asyncio.Task[Any], int, int]:
    """A running task, and the processes of its actor and its worker."""
    forever = task(wat_to_wasm(FOREVER), limits=Limits(fuel=FUEL_MAX, run_ms=600_000))
    run = asyncio.create_task(engine.run(forever))
    await until(lambda: engine.is_running(forever.id), PATIENCE_S)
    pids = await engine._slots[0].actor.__ray_call__.remote(lambda actor: (os.getpid(), *actor._pool.pids))
    return forever.id, run, *pids


async def data_sets(engine: RayEngine) -> None:
    async def plain(place: int, block: int) -> bytes:
        return b"a data set"

    async def damaged(place: int, block: int) -> bytes:
        raise BadSeal("chunk 0 of the data set cannot be decrypted")

    workspace = replace(NO_WORKSPACE, data=(sealed_set({"file": b"a data set"}, "0")[0],))
    reader = task(wat_to_wasm(PEEK), profile=COMMAND, given=("files",), workspace=workspace, stdin=peek("file", 2, 4))
    with pytest.raises(BadSeal):
        await engine.run(replace(reader, blocks=damaged))
    assert (await engine.run(replace(reader, blocks=plain))).output == b"data"


async def story(address: str) -> None:
    capped = Allowance(Cap("compiling", 1000, 1000), lambda: 0)
    engine, reverse = (
        RayEngine(address, PoolSettings(slots=1)),
        task(REVERSE.read_bytes(), stdin=b"abc", compiling=capped),
    )
    async with worker_pools(slots=1) as make:
        here = await (await make()).run(reverse)
    await engine.start()
    ran = await engine.run(reverse)
    assert ran.output == b"cba"
    assert ran.layers == here.layers
    assert (ran.fuel_used, ran.engine_version) == (here.fuel_used, here.engine_version)
    array = await Arrays(engine, 1).run(task(reverse.module, Batch, inputs=(b"abc", b"xyz")), 600_000)
    assert [end.fuel_used for end in array.ends] == [ran.fuel_used] * 2
    with pytest.raises(NotWasm):
        await engine.run(task(b"this is no module"))
    await data_sets(engine)

    name, run, _, worker = await endless(engine)
    assert "Seccomp:\t2" in Path(f"/proc/{worker}/status").read_text()
    assert await engine.cancel(name)
    assert is_gone(worker)
    assert (await run).status == RunStatus.CANCELLED
    assert not await engine.cancel(name)

    _, run, actor, worker = await endless(engine)
    os.kill(actor, signal.SIGKILL)
    assert (await run).status == RunStatus.WORKER_DEATH
    await until(lambda: is_gone(worker), PATIENCE_S)
    assert (await engine.run(reverse)).output == b"cba"
    await engine.close()
    await engine.close()


if __name__ == "__main__":
    asyncio.run(story(sys.argv[1]))
