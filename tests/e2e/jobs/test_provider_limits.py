"""The limits of an operator hold for all engines of a real provider together."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import patch

import pytest
import wasmtime
from msgspec.structs import replace
from tests.support.programs.native import native_task, native_visible
from tests.support.transport.meshes import until

from quorate.crypto.digests import blob_digest
from quorate.execute.engine import Engine, Limits, Task
from quorate.home.config import NodeConfig, load_config
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB
from quorate.node import wiring
from quorate.node.deployment import control
from quorate.node.deployment.configs import AS_BEFORE
from quorate.node.deployment.new_network import Founding, create_whole
from quorate.node.roles.provider.role import Provider

pytestmark = pytest.mark.slow

SPIN = bytes(wasmtime.wat2wasm('(module (memory (export "memory") 1) (func (export "run") (loop (br 0))))'))
LONG_MS = 600_000


def make_config(home: Path, **settings: object) -> NodeConfig:
    create_whole(home, ["sequencer", "node", "provider-1"], Founding())
    control.prepare(home, AS_BEFORE)
    return replace(load_config(home / "provider-1" / "config.json"), slots=2, sim_enclave=False, **settings)


@contextlib.asynccontextmanager
async def open_engine(home: Path, **settings: object) -> AsyncIterator[Engine]:
    with native_visible():
        engine = wiring.build(make_config(home, **settings)).role(Provider).engine
        await engine.start()
        try:
            yield engine
        finally:
            await engine.close()


def module(name: bytes) -> Task:
    return Task(id=name, module=SPIN, digest=blob_digest(SPIN), limits=Limits(fuel=10**15, run_ms=LONG_MS))


def script(name: bytes, cores: int = 1) -> Task:
    return replace(native_task("import signal; signal.pause()", run_ms=LONG_MS, cpu_cores=cores), id=name)


async def check_turns(engine: Engine, first: list[Task], second: Task) -> None:
    """`second` must wait while all of `first` run, and start when the last of them ends."""
    runs = [asyncio.create_task(engine.run(task)) for task in first]
    await until(lambda: all(engine.is_running(task.id) for task in first), 120)
    runs.append(asyncio.create_task(engine.run(second)))
    await asyncio.sleep(2)
    assert not engine.is_running(second.id)
    await engine.cancel(first[-1].id)
    await until(lambda: engine.is_running(second.id), 120)
    for task in (*first, second):
        await engine.cancel(task.id)
    assert {ended.status for ended in await asyncio.gather(*runs)} == {RunStatus.CANCELLED}


async def test_one_core_runs_one_program_of_any_engine(tmp_path: Path) -> None:
    async with open_engine(tmp_path, stated_cpu_cores=1) as engine:
        await check_turns(engine, [script(b"a")], module(b"b"))
        await check_turns(engine, [module(b"c")], script(b"d"))


async def test_a_script_takes_all_cores_that_it_asks_for(tmp_path: Path) -> None:
    async with open_engine(tmp_path, stated_cpu_cores=2) as engine:
        await check_turns(engine, [script(b"a", cores=2)], script(b"b"))


async def test_the_guests_among_which_a_profile_divides_its_memory_are_those_of_all_engines(tmp_path: Path) -> None:
    async with open_engine(tmp_path, device_profile="pi-5") as engine:
        await check_turns(engine, [script(b"a"), script(b"b")], module(b"c"))


async def test_without_a_limit_each_engine_has_its_own_slots(tmp_path: Path) -> None:
    async with open_engine(tmp_path) as engine:
        tasks = [script(b"a"), script(b"b"), module(b"c")]
        runs = [asyncio.create_task(engine.run(task)) for task in tasks]
        await until(lambda: all(engine.is_running(task.id) for task in tasks), 120)
    assert {ended.status for ended in await asyncio.gather(*runs)} == {RunStatus.CANCELLED}


async def test_the_stated_storage_limits_the_store(tmp_path: Path) -> None:
    node = wiring.build(make_config(tmp_path, stated_storage_bytes=32 * MIB))
    assert node.data.offered_bytes == 32 * MIB


def test_containers_and_warm_workers_share_the_limit(tmp_path: Path) -> None:
    with native_visible(), patch.object(wiring, "WithSandbox", wraps=wiring.WithSandbox) as sandboxes:
        provider = wiring.build(make_config(tmp_path, stated_cpu_cores=1, containers=True)).role(Provider)
    assert [call.args[1].cores for call in sandboxes.call_args_list] == [provider._resources.cores] * 2
    assert provider.engine._engine._cores is provider._resources.cores
