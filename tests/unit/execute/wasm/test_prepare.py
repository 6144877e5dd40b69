"""A large program is compiled once, in a jailed process of its own, and runs on workers that map its code."""

import asyncio
import logging
import os
import signal
import time
from pathlib import Path

import msgspec
import pytest
from tests.support.networks.network import children
from tests.support.programs.guests import holding
from tests.support.programs.large_modules import answering, padded, slow_to_compile
from tests.support.programs.pools import worker_pools

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes, MalformedModule, QuotaReached, TooLarge
from quorate.execute import worker_jail
from quorate.execute.engine import Module, Task
from quorate.execute.limits.allowance import Allowance, Cap
from quorate.execute.pool import precompile
from quorate.execute.pool.compiler import compile_module
from quorate.execute.pool.folder_lock import FolderLock
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.wasm.code_cache import ArtefactStore
from quorate.execute.wasm.link_check import import_name
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.model.runs.trap import RunStatus

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        bool(worker_jail.missing(worker_jail.layers())) or not worker_jail.machine_name(),
        reason="this machine cannot jail workers",
    ),
]
SMALL = answering(9, 100)


def task(module, **fields):
    return Task(id=os.urandom(8), module=module, digest=blob_digest(module), **fields)


async def answer(pool, module, **fields):
    return int.from_bytes((await pool.run(task(module, **fields))).output, "little")


@pytest.fixture
async def pool_of():
    async with worker_pools(slots=1) as make:
        yield make


@pytest.fixture
def store(tmp_path):
    return ArtefactStore(tmp_path / "code", bytes(32))


@pytest.fixture
def compilations(caplog):
    caplog.set_level(logging.INFO, "quorate.node")
    return lambda: sum(message.startswith("compiling") for message in caplog.messages)


def jailed_compilers():
    found = [pid for pid in children(os.getpid()) if b"compiler_process" in Path(f"/proc/{pid}/cmdline").read_bytes()]
    return [pid for pid in found if "Max open files 16 " in " ".join(Path(f"/proc/{pid}/limits").read_text().split())]


async def the_compiler():
    while not (found := jailed_compilers()):
        await asyncio.sleep(0.02)
    (pid,) = found
    return pid


async def test_tasks_and_pools_share_one_compilation_and_changed_code_is_never_run(pool_of, store, compilations):
    one, other = await pool_of(store), await pool_of(store)
    assert await asyncio.gather(*(answer(pool, answering(7)) for pool in (one, other, one, other))) == [7] * 4
    assert compilations() == 1
    await asyncio.gather(one.close(), other.close())
    (file,) = store.folder.iterdir()
    changed = bytearray(file.read_bytes())
    changed[len(changed) // 2] ^= 1
    file.write_bytes(changed)
    assert await answer(await pool_of(store), answering(7)) == 7
    assert compilations() == 2


async def test_programs_take_turns_on_one_slot_and_a_prepared_worker_stays(pool_of, compilations):
    pool, library = await pool_of(), answering(2)
    both = asyncio.gather(answer(pool, answering(1)), answer(pool, library))
    while not both.done():
        assert len(pool.pids) <= 1
        await asyncio.sleep(0.01)
    assert await both == [1, 2]
    assert await answer(pool, library) == 2
    pids, name = pool.pids, import_name(blob_digest(library))
    importer = wat_to_wasm(f'(module (import "{name}" "run" (func (result i32))) (export "run" (func 0)))')
    assert await answer(pool, SMALL) == 9
    assert await answer(pool, importer, dependencies=(Module(blob_digest(library), library),)) == 2
    assert (pool.pids, compilations()) == (pids, 2)


async def test_failures_are_remembered_over_a_restart(pool_of, store, compilations):
    for _ in range(2):
        pool = await pool_of(store, compile_s=0.2)
        with pytest.raises(MalformedModule, match="type mismatch"):
            await pool.run(task(padded('(module (func (export "run") (result i32) i64.const 1))')))
        assert (await pool.run(task(slow_to_compile()))).status is RunStatus.COMPILE_CLOCK
        with pytest.raises(MalformedBytes, match="digest"):
            await pool.run(msgspec.structs.replace(task(answering(1)), module=answering(2)))
        with pytest.raises(TooLarge, match="5242880 bytes"):
            await pool.run(task(answering(1, 5 << 20), profile="contract"))
    assert compilations() == 2


async def test_compiling_holds_no_slot_and_ends_with_the_last_task_that_waits(pool_of, store):
    pool = await pool_of(store)
    first, second = task(slow_to_compile()), task(slow_to_compile())
    runs = asyncio.gather(pool.run(first), pool.run(second))
    pid = await the_compiler()
    assert (pool.is_preparing(first.id), pool.is_running(first.id)) == (True, False)
    assert await answer(pool, SMALL) == 9
    assert await pool.cancel(first.id)
    assert jailed_compilers() == [pid]
    await pool.close()
    assert pid not in children(os.getpid())
    assert [ended.status for ended in await runs] == [RunStatus.CANCELLED] * 2
    assert not list(store.folder.glob("*.draft"))


async def test_faults_of_the_machine_are_not_held_against_a_program(pool_of, store):
    pool = await pool_of(store)
    run = asyncio.ensure_future(pool.run(task(slow_to_compile())))
    os.kill(await the_compiler(), signal.SIGKILL)
    assert (await run).status is RunStatus.WORKER_DEATH
    store.write(blob_digest(answering(1)), pool._preparations._kind, b"code for another processor")
    assert (await pool.run(task(answering(1)))).status is RunStatus.WORKER_DEATH
    assert not list(store.folder.iterdir())
    assert await answer(pool, SMALL) == 9


def test_a_full_disk_ends_the_compilation():
    with open("/dev/full", "r+b", buffering=0) as full, pytest.raises(OSError, match="No space"):
        asyncio.run(compile_module(answering(1), full))


async def test_a_lock_is_passed_over_only_if_its_holder_is_silent(tmp_path):
    with FolderLock(tmp_path, silence_s=3_600) as patient:
        with FolderLock(tmp_path) as holder, FolderLock(tmp_path, silence_s=0) as hasty:
            assert [holder.take(), patient.take(), hasty.take()] == [True, False, True]
        assert patient.take()


@pytest.mark.parametrize("framed_bytes_max", [0, 2**20], ids=["large", "small"])
async def test_no_requester_gets_the_machine_code_of_another(pool_of, store, framed_bytes_max):
    for requester, files in ((b"ann", 1), (b"ben", 2), (b"ann", 2)):
        pool = await pool_of(store, framed_bytes_max=framed_bytes_max)
        assert await answer(pool, answering(7), requester=requester) == 7
        assert len(list(store.folder.iterdir())) == files


@pytest.mark.parametrize("padding", [0, 300_000])
async def test_the_machine_code_of_a_sealed_program_is_kept_encrypted(pool_of, store, padding):
    secret = os.urandom(64)

    async def run_in_new_pool():
        pool = await pool_of(store)
        assert (await pool.run(task(holding(secret, padding), is_sealed=True))).output == secret[:4]
        (path,) = store.folder.iterdir()
        assert secret not in path.read_bytes()
        return path, path.read_bytes()

    path, first = await run_in_new_pool()
    assert await run_in_new_pool() == (path, first)
    path.write_bytes(first[:99] + bytes([first[99] ^ 1]) + first[100:])
    assert (await run_in_new_pool())[1][:99] != first[:99], "damaged code is compiled again, under another key"


async def test_decrypted_code_is_read_only_and_its_memory_is_limited(store, monkeypatch):
    monkeypatch.setattr(precompile, "DECRYPTED_BYTES_MAX", 1)
    preparations = precompile.Preparations(PoolSettings(), store, None)

    async def prepare(code):
        return await preparations.files_of(Module(blob_digest(code), code), blob_digest(code), is_sealed=True)

    first = await prepare(SMALL)
    with pytest.raises(PermissionError):
        os.write(first.descriptors["code"], b"x")
    assert await prepare(SMALL) is first
    await prepare(answering(8, 100))
    assert await prepare(SMALL) is not first


async def test_without_allowance_only_known_programs_run_and_the_refusal_is_not_kept(pool_of, store):
    pool = await pool_of(store)
    for known, other in ((SMALL, answering(8, 100)), (answering(9), answering(8))):
        allowance = Allowance(Cap("compiling", most=0.01, hourly=1), lambda: time.monotonic_ns() // 10**6)
        assert [await answer(pool, known, compiling=allowance) for _ in range(2)] == [9, 9]
        with pytest.raises(QuotaReached, match="share of compiling"):
            await answer(pool, other, compiling=allowance)
        assert await answer(pool, other) == 8


async def test_the_refusal_of_one_organisation_does_not_reach_another_that_waits(pool_of, store):
    pool, caps = await pool_of(store), [Allowance(Cap("compiling", most, 1), lambda: 0) for most in (0, 1)]
    runs = (answer(pool, answering(23), compiling=allowance) for allowance in caps)
    _, result = await asyncio.gather(*runs, return_exceptions=True)  # the first may find it compiled
    assert result == 23
