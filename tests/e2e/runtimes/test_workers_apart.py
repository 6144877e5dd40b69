"""No worker process serves two requesters."""

import asyncio

import pytest
from tests.support.programs.pools import worker_pools
from tests.support.transport.meshes import until

from quorate.crypto.digests import blob_digest
from quorate.execute import worker_jail
from quorate.execute.engine import RUN_MS_MAX, Limits, Task
from quorate.execute.parties.task import PartyTask
from quorate.execute.parties.workers import JailedParties
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.model.runs.trap import RunStatus

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        bool(worker_jail.missing(worker_jail.layers())) or not worker_jail.machine_name(),
        reason="this machine cannot jail workers",
    ),
]
ANSWER = wat_to_wasm('(module (func (export "run") (result i32) i32.const 42))')
PROGRAM = {"module": ANSWER, "digest": blob_digest(ANSWER), "limits": Limits(run_ms=RUN_MS_MAX)}


async def pids_after(pool, *requesters):
    tasks = [Task(id=bytes([number]), requester=name, **PROGRAM) for number, name in enumerate(requesters)]
    assert {ended.status for ended in await asyncio.gather(*map(pool.run, tasks))} == {RunStatus.SUCCESS}
    assert len(pool.pids) <= pool.slots
    return pool.pids


async def test_a_worker_serves_one_requester():
    async with worker_pools(slots=2, idle_s=3600) as make:
        pool = await make()
        (anns,) = await pids_after(pool, b"")
        assert await pids_after(pool, b"ann") == (anns,)
        _, bens = await pids_after(pool, b"ben")
        assert await pids_after(pool, b"ben") == await pids_after(pool, b"ann") == (anns, bens)
        assert {anns, bens} & set(await pids_after(pool, b"cat")) == {anns}
        assert anns not in await pids_after(pool, b"dan", b"eve", b"dan", b"fay")


async def test_the_first_requester_does_not_keep_the_warm_worker():
    async with worker_pools(slots=2, idle_s=0.1) as make:
        pool = await make()
        (anns,) = await pids_after(pool, b"ann")
        await pids_after(pool, b"ben")
        await until(lambda: anns not in pool.pids)


async def test_a_warm_party_serves_one_requester():
    pytest.importorskip("numpy")
    parties, used = JailedParties(PoolSettings()), []
    try:
        for name in (b"ann", b"ann", b"ben"):
            task = PartyTask(id=b"", requester=name, trio=None, transfer_ms=0, sent_bytes=0, fuel=0, **PROGRAM)
            async with parties.worker(task) as ask:
                ask.__self__.is_idle = True  # as after an attempt
                used.append(ask.__self__.process)
        assert used[0] is used[1] is not used[2]
        await until(lambda: used[0].poll() is not None)
    finally:
        await parties.close()
