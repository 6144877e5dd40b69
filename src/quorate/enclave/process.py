"""The enclave process. It never logs. Its standard input is a socket to the launcher, with which it exits."""

from __future__ import annotations

import asyncio
import os
import resource
import socket
from pathlib import Path

from quorate.enclave import messages
from quorate.enclave.inside import Inside
from quorate.execute import worker_jail
from quorate.execute.child_process import Channel
from quorate.execute.frames import ANY_SIZE
from quorate.execute.models.workers import ModelWorker
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.runtimes.store import RuntimeStore
from quorate.execute.warm_workers.engine import WithWarmWorkers
from quorate.execute.wasm.code_cache import ArtefactStore


def main(parent: int) -> None:
    if (
        worker_jail.forbid_dumps()
        and worker_jail.die_with(parent)
        and worker_jail.lower_limits({resource.RLIMIT_CORE: 0})
    ):
        asyncio.run(_serve())


async def _serve() -> None:
    launcher = Channel(socket.socket(fileno=0), ANY_SIZE)
    setup: messages.EnclaveSetup = await launcher.receive(messages.EnclaveSetup)
    artefacts = ArtefactStore(Path(setup.artefacts), setup.artefact_key) if setup.artefacts else None
    settings = PoolSettings(slots=setup.slots, memory_bytes_max=setup.memory_bytes_max)
    pool = WorkerPool(settings, artefacts, RuntimeStore(Path(setup.runtimes)).files)
    engine = WithWarmWorkers(pool, settings, ModelWorker)
    await engine.start()
    inside = Inside(engine, setup.slots, os.urandom)

    async def answer(number: int, order: messages.EnclaveOrder) -> None:
        launcher.send((number, await inside.ask(order)))

    try:
        async with asyncio.TaskGroup() as answering:
            while True:
                answering.create_task(answer(*await launcher.receive(tuple[int, messages.EnclaveOrder])))
    finally:
        await inside.close()
