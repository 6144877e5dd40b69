"""A jailed guest reads data sets through the pool."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest
from tests.support.programs.data_sets import PEEK, noise, peek, sealed_set
from tests.support.programs.pools import worker_pools

from quorate.crypto.digests import blob_digest
from quorate.errors import BadSeal
from quorate.execute import frames
from quorate.execute.arrays import Arrays
from quorate.execute.engine import COMMAND, Batch, Limits, Task
from quorate.execute.pool import task_frames
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.wasm.wasi.meter import BLOCK_FUEL, BLOCKS_KEPT
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.execute.worker import ALARM_GRACE_S
from quorate.model.job_parts.dataset import BLOCK_BYTES
from quorate.model.runs.workspace import NO_WORKSPACE
from quorate.privacy.claims import bucket

pytestmark = pytest.mark.slow

MODULE = wat_to_wasm(PEEK)
LARGE = noise((BLOCKS_KEPT + 1) * BLOCK_BYTES)
FILES = ({"a/empty": b"", "a/first": b"first", "large": LARGE}, {"other": b"other set"})
SETS = tuple(sealed_set(files, str(place))[0] for place, files in enumerate(FILES))
PLAIN = [b"".join(files.values()) for files in FILES]


async def plain(place: int, block: int) -> bytes:
    return PLAIN[place][block * BLOCK_BYTES : (block + 1) * BLOCK_BYTES]


def task(stdin: bytes, blocks: Any = plain, kind: type[Task] = Task, **more: Any) -> Task:
    workspace = msgspec.structs.replace(NO_WORKSPACE, data=SETS)
    program = {"module": MODULE, "digest": blob_digest(MODULE), "profile": COMMAND, "given": frozenset({"files"})}
    return kind(id=b"reader", stdin=stdin, workspace=workspace, blocks=blocks, **program, **more)


def in_blocks(*numbers: int) -> bytes:
    return b"".join(peek("large", number * BLOCK_BYTES, 1) for number in numbers)


@pytest.fixture
async def pool() -> AsyncIterator[WorkerPool]:
    async with worker_pools(slots=1) as make:
        yield await make()


async def test_a_guest_reads_any_range_and_pays_for_each_block_that_is_not_recent(pool: WorkerPool) -> None:
    ranges = [
        ("a/first", 2, 99),
        ("a/empty", 0, 9),
        ("other", 0, 5),
        ("large", len(LARGE) - 9, 99),
        ("large", 1 << 40, 9),
    ]
    ranges.append(("large", BLOCK_BYTES - 6, 2 * BLOCK_BYTES + 2))
    ran = await pool.run(task(b"".join(peek(*one) for one in ranges)))
    assert ran.output == b"".join((FILES[0] | FILES[1])[path][at : at + size] for path, at, size in ranges)
    assert not ran.files

    every = range(BLOCKS_KEPT + 1)
    reads = (in_blocks(*[0] * len(every), 0), in_blocks(*every, 1), in_blocks(*every, 0))
    one, recent, old = [(await pool.run(task(stdin))).fuel_used for stdin in reads]
    assert (recent - one, old - recent) == (BLOCKS_KEPT * BLOCK_FUEL, BLOCK_FUEL)
    array = await Arrays(pool, 1).run(task(b"", kind=Batch, inputs=(reads[0],) * 8), 60_000)
    assert {end.fuel_used for end in array.ends} == {one}, "an element finds no block of the one before"


async def test_a_block_that_does_not_come_is_never_an_outcome(pool: WorkerPool) -> None:
    asked, over = asyncio.Event(), asyncio.Event()

    async def damaged(place: int, block: int) -> bytes:
        raise BadSeal("chunk 0 of the data set cannot be decrypted")

    async def late(place: int, block: int) -> bytes:
        asked.set()
        await over.wait()
        return b"for the cancelled run"

    with pytest.raises(BadSeal):
        await pool.run(task(in_blocks(0), damaged))
    assert (await pool.run(task(in_blocks(0), None))).status == "worker_death"
    waiting = asyncio.create_task(pool.run(task(in_blocks(0), late)))
    await asked.wait()
    await pool.cancel(b"reader")
    assert (await waiting).status == "cancelled"
    over.set()
    assert (await pool.run(task(in_blocks(0)))).output == LARGE[:1]


def test_a_worker_gets_no_key() -> None:
    sent = frames.encode(task_frames.order(1, task(b"")))
    assert b"a/first" in sent
    assert not any(data.key in sent for data in SETS)


@pytest.mark.parametrize("elements", [0, 3], ids=["one run", "an array"])
async def test_the_repeat_of_a_crash_reads_again_and_may_pass_the_time_limit(pool: WorkerPool, elements: int) -> None:
    limits = Limits(run_ms=2_000, bills_crashes_by_use=True)
    asked: list[int] = []

    async def slow_in_the_first_repeat(place: int, block: int) -> bytes:
        asked.append(block)
        if len(asked) == 2:
            await asyncio.sleep(limits.run_ms / 1000 + ALARM_GRACE_S + 0.2)
        return await plain(place, block)

    module = wat_to_wasm(PEEK.replace("(br $next)", "(drop (i32.load (i32.const -8)))"))
    form = {"kind": Batch, "inputs": (in_blocks(0),) * elements} if elements else {}
    crashing = task(in_blocks(0), slow_in_the_first_repeat, limits=limits, **form)
    crashing = msgspec.structs.replace(crashing, module=module, digest=blob_digest(module))
    ran = await Arrays(pool, 1).run(crashing, limits.run_ms, slots=1)
    ends = [(end.status, end.fuel_used) for end in ran.ends or (ran,)]
    once = await pool.run(task(in_blocks(0)))
    assert ends == [("out_of_bounds", bucket(once.fuel_used, 1))] * max(1, elements)
