"""A stoppable guest sees its notice and saves. The save leaves the worker, and the next run finds it."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace
from tests.support.programs.guests import SPIN, turns
from tests.support.programs.pools import worker_pools
from tests.support.programs.runtimes import needs_runtime, runtime_pool
from tests.support.programs.wasi_guest import ROOT, CallingGuest

from quorate.crypto.digests import blob_digest
from quorate.execute.arrays import Arrays
from quorate.execute.engine import COMMAND, Batch, Limits, Saves, Task
from quorate.execute.frames import Saved
from quorate.execute.runtimes.published import SCRIPT_ENTRY
from quorate.execute.shared_memory_buffer import SharedBuffer, new_shared_buffer
from quorate.execute.trees.result_trees import ResultTree, read_result_tree
from quorate.execute.wasm.wasi.abi import Errno, Right
from quorate.execute.wasm.wasi.paths import TRUNCATE
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.execute.worker import SaveSender
from quorate.guest.starter import RECORD
from quorate.model.program import GIVEN
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, RESUME_FILE, InputTree, RunFile
from quorate.model.units import MIB

STDOUT = 1
COUNTS = b"""
import os
count = int(open("/resume").read() or 0)
print("from", count)
while not count or not os.path.exists("/dev/stopping"):
    if count == 1_000_000_000:
        raise SystemExit
    count += 1
    if count == 1:
        with open("/resume", "w") as file:
            file.write("1")
with open("/resume", "w") as file:
    file.write("1000000000")
while True:
    pass
"""


def stoppable(**fields: object) -> tuple[CallingGuest, SharedBuffer, list[Saved]]:
    guest, sent = CallingGuest(**fields), []
    with new_shared_buffer() as descriptor:
        shared_buffer = SharedBuffer(descriptor)
    guest.session.taker = SaveSender(7, shared_buffer, sent.append, lambda: 0.0)
    return guest, shared_buffer, sent


def test_a_save_has_the_output_and_the_files_of_its_moment() -> None:
    guest, _, sent = stoppable()
    guest.write(STDOUT, b"first\n")
    guest.save("part.txt", b"half")
    number = guest.open("resume", TRUNCATE, Right.WRITE)
    guest.write(number, b"step 1")
    assert not sent, "a file that is still open may be half written"
    guest.call("fd_close", number)
    guest.write(STDOUT, b"second\n")
    (end,) = (frame.end for frame in sent)
    assert (end.status, end.output) == (RunStatus.STOPPED, b"first\n")
    assert end.files == (RunFile(RESUME_FILE, b"step 1"), RunFile("part.txt", b"half"))
    assert guest.files() == {"part.txt": b"half"}, "a run that ends returns no save"


def test_a_save_has_the_tree_of_its_moment() -> None:
    guest, _, sent = stoppable(files={"in": b""}, tree=InputTree((), (), ()))
    guest.call("path_create_directory", ROOT, "none")
    guest.call("path_unlink_file", ROOT, "in")
    guest.save("resume", b"1")
    record = next(file.content for file in sent[0].end.files if file.path == RECORD)
    assert read_result_tree(record) == ResultTree(folders=("none",), deleted=("in",))


def test_a_flood_of_saves_stays_in_the_worker_but_the_one_after_the_notice_leaves() -> None:
    guest, shared_buffer, sent = stoppable()
    shared_buffer.give_notice(6)  # an earlier run of this worker
    for step in range(20):
        guest.save("resume", b"%d" % step)
    assert len(sent) == 1
    assert guest.try_open("dev/stopping") == Errno.NOENT
    shared_buffer.give_notice(7)
    assert guest.read(guest.open("dev/stopping")) == b""
    guest.save("resume", b"last")
    guest.save("resume", b"too late")
    assert sent[-1].end.files == (RunFile(RESUME_FILE, b"last"),)


def test_a_save_that_no_result_can_carry_ends_the_run_by_name() -> None:
    guest, _, sent = stoppable(limits=Limits(output_bytes=100))
    guest.save("resume", bytes(200))
    ended = guest.end()
    assert (ended.status, sent) == (RunStatus.OUTPUT_LIMIT, [])
    assert b"/resume, output and new files have 207 bytes, and may have 100" in ended.log


@pytest.mark.slow
async def test_a_python_script_saves_at_its_notice_and_goes_on_in_another_run() -> None:
    known, saves, saved = needs_runtime("python-small"), Saves(), asyncio.Event()
    saves.on_save = saved.set
    script = RunFile("count.py", COUNTS)
    task = Task(
        id=b"1",
        module=b"",
        digest=known.program.digest,
        profile=COMMAND,
        entry=SCRIPT_ENTRY,
        given=GIVEN,
        limits=Limits(memory_bytes=256 * MIB, fuel=10**13, run_ms=120_000),
        workspace=replace(NO_WORKSPACE, name=script.path, files=(script,)),
    )
    async with runtime_pool() as pool, asyncio.timeout(120):
        running = asyncio.ensure_future(pool.run(replace(task, saves=saves)))
        await saved.wait()
        saved.clear()
        saves.give_notice()
        await saved.wait()
        await pool.cancel(task.id)
        assert (await running).status == RunStatus.CANCELLED
        assert saves.last.output == b"from 0\n"
        again = await pool.run(replace(task, workspace=replace(task.workspace, files=(*saves.last.files, script))))
    assert (again.status, again.output, again.files) == (RunStatus.SUCCESS, b"from 1000000000\n", ())


@pytest.mark.slow
async def test_a_stopped_array_keeps_its_finished_elements_and_bills_only_them() -> None:
    module, saves = wat_to_wasm(SPIN), Saves()
    inputs = (turns(1), turns(2 * 10**8), turns(2**31 - 1), turns(1))
    limits = Limits(fuel=10**12, run_ms=120_000)
    task = Batch(id=b"1", module=module, digest=blob_digest(module), inputs=inputs, limits=limits, saves=saves)
    async with worker_pools(slots=1) as make:
        arrays = Arrays(await make(), 1)
        running = asyncio.ensure_future(arrays.run(task, 120_000, slots=1))
        while not ((seen := arrays.glimpse(task.id)) and seen.progress):
            await asyncio.sleep(0.01)
        saves.give_notice()
        await arrays.cancel(task.id)
        ended = await running
    assert ended.status == RunStatus.STOPPED
    assert [end.status for end in ended.ends] == ["success", "success", "stopped", "stopped"]
    assert ended.fuel_used == 100_000 + ended.ends[1].fuel_used
