"""Real workers are held to each cap, one at a time, and the pool follows its queue."""

from __future__ import annotations

import asyncio
import time
from itertools import groupby

import pytest
from tests.support.programs.pools import worker_pools
from tests.support.programs.wasi_guest import CallingGuest
from tests.unit.execute.test_pool import NEEDS_JAIL, SPIN, task

from quorate.execute.engine import Limits
from quorate.execute.limits.cpu_share import Governor, cpu_s_of
from quorate.execute.limits.token_bucket import TokenBucket
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.model.runs.trap import RunStatus, common_failure, is_votable
from quorate.model.units import MIB

pytestmark = [pytest.mark.slow, NEEDS_JAIL]

# Makes a file, and gives it a size of 2 MiB.
WRITES = wat_to_wasm(
    """(module
    (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_filestat_set_size" (func $size (param i32 i64) (result i32)))
    (memory (export "memory") 1) (data (i32.const 0) "f")
    (func (export "_start")
      (drop (call $open (i32.const 3) (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 1)
        (i64.const 0x400042) (i64.const 0) (i32.const 0) (i32.const 8)))
      (drop (call $size (i32.load (i32.const 8)) (i64.const 2097152)))))"""
)


def test_a_bucket_holds_one_burst_and_its_debt_is_paid_by_time() -> None:
    bucket = TokenBucket(rate=10, burst_s=2, now_s=0)
    bucket.spend(30, now_s=100)
    assert [bucket.rest_s(now_s) for now_s in (100, 100.5, 200)] == [1, 0.5, 0]


async def test_a_guest_gets_no_more_than_its_share_and_the_trap_names_it() -> None:
    """A busy machine only lowers what the guest gets."""
    governor = Governor(100)
    async with worker_pools(slots=1, governor=governor) as make:
        pool = await make()
        governor.begin()
        running = asyncio.create_task(pool.run(task(SPIN, limits=Limits(fuel=10**15, run_ms=3_000))))
        began_s, used_s = time.monotonic(), cpu_s_of(pool.pids[0])
        await asyncio.sleep(2.5)
        assert 0 < cpu_s_of(pool.pids[0]) - used_s < 0.2 * (time.monotonic() - began_s)
        assert (await running).status is RunStatus.CPU_SHARE
        assert (await pool.run(task())).status is RunStatus.SUCCESS, "a worker that was stopped goes on"


def test_a_cap_of_the_machine_is_never_a_vote() -> None:
    assert not is_votable(RunStatus.CPU_SHARE)
    assert common_failure({"wall_clock", "cpu_share"}) == "cpu_share"
    assert common_failure({"wall_clock"}) == "wall_clock"
    assert common_failure({"worker_death", "cpu_share"}) == common_failure(()) == ""


@pytest.mark.parametrize(
    ("limits", "status"),
    [
        ({"disk_bytes": 3 * MIB}, "success"),
        ({"disk_bytes": MIB}, "disk_limit"),
        ({"memory_bytes": MIB}, "memory_limit"),
    ],
)
async def test_files_meet_the_cap_that_is_lower(limits: dict[str, int], status: str) -> None:
    async with worker_pools(slots=1) as make:
        done = await (await make()).run(task(WRITES, profile="command", given=("files",), limits=Limits(**limits)))
    assert done.status == status
    assert (b"of the 1,048,576 that the job asked for; raise --storage-mib" in done.log) == (status == "disk_limit")


def test_a_removed_file_gives_its_storage_back() -> None:
    guest = CallingGuest(limits=Limits(disk_bytes=MIB, fuel=10**12))
    for _ in range(3):
        guest.save("a", bytes(900_000))
        guest.call("path_unlink_file", 3, "a")
    assert guest.end().status is RunStatus.SUCCESS


class Sizes:
    """Looks at a pool at each round of the loop, until it has a size."""

    def __init__(self, pool: WorkerPool) -> None:
        self.seen: list[int] = []
        self.pids: set[int] = set()
        self._pool = pool

    async def until(self, size: int, steady_s: float = 0) -> None:
        ends_s = time.monotonic() + steady_s
        async with asyncio.timeout(120):
            while len(self._pool.pids) != size or time.monotonic() < ends_s:
                await asyncio.sleep(0.002)
                self.seen.append(len(self._pool.pids))
                self.pids.update(self._pool.pids)


async def test_the_pool_follows_a_step_of_load_within_its_bounds_and_does_not_oscillate() -> None:
    async with worker_pools(slots=3, warm=1, idle_s=0.2) as make:
        pool = await make()
        sizes = Sizes(pool)
        await sizes.until(1, steady_s=0.3)
        step = [asyncio.create_task(pool.run(task(SPIN, limits=Limits(fuel=10**8)))) for _ in range(30)]
        await sizes.until(3)
        while pool.waiting:
            await sizes.until(len(pool.pids), steady_s=0.01)
        await asyncio.gather(*step)
        time.sleep(0.3)
        await sizes.until(1, steady_s=0.6)
    course = [size for size, _ in groupby(sizes.seen)]
    top = course.index(3)
    assert course == sorted(set(course[: top + 1])) + sorted(set(course[top + 1 :]), reverse=True)
    assert (min(course), max(course), len(sizes.pids)) == (1, 3, 3), "no worker was started twice"
