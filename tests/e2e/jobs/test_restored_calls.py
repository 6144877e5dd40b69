"""Chunks of calls in the runtimes of WebAssembly, on a jailed worker."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.programs.runtimes import needs_runtime, runtime_pool

from quorate.client.drafting.request_to_job import builder_of, python_runnable
from quorate.execute.engine import Execution, Task
from quorate.execute.runtimes.install import script_task
from quorate.guest.calling import FUNCTION, RETURNED
from quorate.guest.chunks import pack_chunk
from quorate.guest.starter import RECORD
from quorate.guest.values import pack, unpack
from quorate.model.runs.workspace import PACKAGES, RunFile, RunInput
from quorate.model.serialization.codec import decode
from quorate.scripts.languages.python.script import Script
from quorate.scripts.request import RunRequest

pytestmark = pytest.mark.slow

SOURCE = """
import os, random, sys, time
def f(code):
    exec(code)
    kept = [hasattr(os, "mark"), os.listdir(), open("notes.txt").read(), os.path.exists("/tmp/left")]
    numpy = vars(sys)["modules"].get("numpy.random", random)
    return kept, random.random(), numpy.random(), os.urandom(8), time.monotonic(), id(bytes(1 << 22)), id([])
"""
SPOILS = "os.mark = open('notes.txt', 'a'); os.mark.write('!'); open('/tmp/left', 'w'); time.sleep(9); print('hi')"
FUEL = 5 * 10**8
SMALL_CALL_FUEL_MAX = 3_500_000
"""The host takes 2,000,000 of this for the restoring."""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("notes.txt").write_text("sent")


def function_task(name: str, source: str = SOURCE) -> Task:
    known = needs_runtime(name).for_chunks
    assert known is not None
    request = RunRequest(program="function.py", runtime=name, files=["notes.txt"])
    runnable = python_runnable(request, Script("a.py", source.encode(), Path.cwd(), "f", "", source.encode(), ()))
    files = (*runnable.files, RunFile(PACKAGES + FUNCTION, pack(("a.py", source, "f", {}))))
    draft = builder_of(request, runnable._replace(files=files)).build()
    return replace(script_task(known, b""), workspace=decode(draft.input, RunInput).workspace)


def chunk(task: Task, *codes: str, **limits: Any) -> Task:
    return replace(task, stdin=pack_chunk([pack(((code,), {}, 0)) for code in codes], **limits))


def ends_of(ran: Execution) -> Any:
    assert ran.status == "success", ran.log
    return unpack(ran.files[0].content)


@pytest.mark.parametrize("name", ["python-small", "python"])
async def test_a_call_ends_as_it_does_alone_whatever_ran_before_it(name: str) -> None:
    task = function_task(name)
    others = {
        SPOILS: "success",
        "os.mark = b'x' * (30 << 20)": "success",
        "#" * 40_000: "success",
        "os.remove('notes.txt')": "nonzero_exit",
        "bytes(1 << 30)": "memory_limit",
        "print('x' * 60_000)": "output_limit",
        "os._exit(7)": "nonzero_exit",
        "while True: pass": "out_of_fuel",
    }
    mixed = chunk(task, *(code for other in others for code in (other, "")), fuel=FUEL, output_bytes=50_000)
    async with runtime_pool() as pool:
        ends, [alone] = ends_of(await pool.run(mixed)), ends_of(await pool.run(chunk(task, "")))
    assert [end[0] for end in ends[::2]] == list(others.values())
    assert ends[1::2] == [alone] * len(others)
    assert "notes.txt" not in alone[4]
    assert (ends[0][2], ends[0][4]["notes.txt"]) == (b"hi\n", b"sent!")
    clean, other = unpack(alone[4][RETURNED]), unpack(ends[4][4][RETURNED])
    assert clean[0] == [False, ["notes.txt"], "sent", False]
    assert {*clean[1:4]}.isdisjoint(other[1:4])


async def test_a_chunk_pays_for_one_import_and_stops_where_fuel_or_room_end() -> None:
    task = function_task("python-small")
    many = chunk(task, *[""] * 10)
    async with runtime_pool() as pool:
        cramped = await pool.run(chunk(task, *["print('x' * 4000)"] * 3, output_bytes=10_000))
        ran, again = await pool.run(many), await pool.run(many)
        fuel = (cramped.fuel_used + ran.fuel_used) // 2
        starved = await pool.run(replace(many, limits=replace(many.limits, fuel=fuel)))
    assert again.fuel_used == ran.fuel_used < 1.5 * cramped.fuel_used
    assert len(ends_of(cramped)) == 2
    assert starved.fuel_used == fuel
    assert 2 < len(ends_of(starved)) < 10
    assert {end[0] for end in ends_of(starved)} == {"success"}


async def test_a_further_small_call_costs_little_in_the_runtime_with_numpy() -> None:
    task = function_task("python", "def f(code): return code")
    async with runtime_pool() as pool:
        few, more = await pool.run(chunk(task, "", "")), await pool.run(chunk(task, "", "", ""))
    assert len(ends_of(more)) == 3
    assert more.fuel_used - few.fuel_used < SMALL_CALL_FUEL_MAX


async def test_only_a_call_that_draws_without_a_seed_of_its_own_is_recorded() -> None:
    task = function_task("python", "import random, numpy\ndef f(code): exec(code)")
    is_recorded = {
        "random.random()": True,
        "": False,
        "numpy.random.random()": True,
        "random.seed(1); random.random(); numpy.random.seed(1); numpy.random.random()": False,
    }
    async with runtime_pool() as pool:
        ends = ends_of(await pool.run(chunk(task, *is_recorded)))
    assert {end[0] for end in ends} == {"success"}
    assert [b"random\0" in end[4].get(RECORD, b"") for end in ends] == list(is_recorded.values())


async def test_a_crashed_call_is_billed_for_its_use_and_the_result_stays() -> None:
    crash = "sys.setrecursionlimit(10**8)\nclass A:\n  def __repr__(self): return repr(self)\nrepr(A())"
    usual = function_task("python-small")
    released = chunk(
        replace(usual, limits=replace(usual.limits, fuel=10**12)), "", crash, "os.abort()", "", fuel=10**11
    )
    by_use = replace(released, limits=replace(released.limits, bills_crashes_by_use=True))
    async with runtime_pool() as pool:
        empty = await pool.run(chunk(usual, ""))
        whole = await pool.run(released)
        billed = await pool.run(by_use)
    assert [end[0] for end in ends_of(billed)] == ["success", "out_of_bounds", "unreachable", "success"]
    assert billed.files == whole.files
    assert whole.fuel_used > 2 * 10**11
    assert 3 * empty.fuel_used < billed.fuel_used < 5 * empty.fuel_used, "it imports three times"
