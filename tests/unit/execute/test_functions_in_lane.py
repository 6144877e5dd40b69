"""A model of the catalogue in the native lane. This one has no network: it does what its input says."""

from __future__ import annotations

import asyncio
import hashlib
import io
import os
import shutil
import zipfile
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.native import native_visible

from quorate.errors import BrokenFunction, UnsupportedMachine
from quorate.execute import linux_calls
from quorate.execute.engine import Limits
from quorate.execute.functions.catalogue import CatalogueModel, catalogue, converted_folder
from quorate.execute.functions.native_models import convert
from quorate.execute.functions.task import FunctionTask, function_program
from quorate.execute.functions.worker import FunctionWorker
from quorate.execute.limits import machine_memory
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.warm_workers import native_templates as lane
from quorate.execute.warm_workers.engine import WithWarmWorkers
from quorate.execute.warm_workers.templates import ForkedProcess
from quorate.model.units import MIB
from quorate.node.roles.provider import available_memory

pytestmark = pytest.mark.slow

SETTINGS = PoolSettings(slots=2, warm=0)
NAME = f"obedient-{os.getpid()}"
CODE = """
import os, random, time

class Obedient:
    quorate_api = 2
    exact = True
    def __init__(self, folder):
        self.folder, self.seen = folder, []
    @staticmethod
    def convert(source, target):
        (target / "weights").write_text("w")
    def load(self):
        self.weights = (self.folder / "weights").read_text()
        self.is_writable = os.access(self.folder / "weights", os.W_OK)
    def example(self):
        return b"self.weights", (), {}
    def fingerprint(self):
        return b" scores"
    def call(self, data, arguments, files):
        self.seen.append(data)
        return str(eval(data)).encode()
"""


@pytest.fixture
async def model(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[CatalogueModel]:
    answer, packed = hashlib.sha256(b"w scores").hexdigest(), io.BytesIO(lane.source_archive())
    model = msgspec.structs.replace(catalogue()["resnet18"], name=NAME, target="obedient:Obedient", answer=answer)
    with zipfile.ZipFile(packed, "a") as archive:
        archive.writestr("obedient.py", CODE)
    monkeypatch.setattr(lane, "source_archive", packed.getvalue)
    monkeypatch.setitem(catalogue(), NAME, model)
    with native_visible():
        folder = converted_folder(model)
        folder.mkdir(parents=True)
        try:
            await convert(model, folder, folder)
            yield model
        finally:
            shutil.rmtree(folder.parent)


@pytest.fixture
async def engine(model: CatalogueModel) -> AsyncIterator[WithWarmWorkers]:
    engine = WithWarmWorkers(WorkerPool(SETTINGS), SETTINGS, FunctionWorker)
    yield engine
    await engine.close()


def task(deed: str, key: bytes = b"t", **limits: int) -> FunctionTask:
    within, digest = Limits(**{"fuel": 10**12, "run_ms": 300_000} | limits), function_program(NAME).digest
    return FunctionTask(id=key, module=b"", digest=digest, entry=NAME, stdin=deed.encode(), limits=within)


def descendants(pid: int) -> set[int]:
    parents = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            parents[int(path.parent.name)] = int(path.read_bytes().rpartition(b")")[2].split()[1])
        except OSError:
            continue
    found = [pid]
    for known in found:
        found += [child for child, parent in parents.items() if parent == known]
    return set(found[1:])


async def test_each_call_starts_from_the_same_state_and_is_metered_from_outside(engine: WithWarmWorkers) -> None:
    state = task("len(self.seen), self.is_writable, time.time_ns(), os.urandom(8), random.random()")
    first = await engine.run(state)
    assert first.output.startswith(b"(1, False, ")
    assert {"seccomp", "rlimits"} <= set(first.layers)
    assert (await engine.run(task("len(b'x' * (40 << 20))"))).memory_peak_bytes > 35 * MIB
    ends = {
        "memory_limit": task("bytearray(1 << 30)"),
        "out_of_fuel": task("all(iter(lambda: 1, 0))", fuel=5 * 10**8),
        "wall_clock": task("time.sleep(999)", run_ms=50),
        "not_given": task("open('/dev/shm/.pins')"),
        "worker_death": task("os.abort()"),
    }
    assert [(await engine.run(one)).status for one in ends.values()] == list(ends)
    assert (await engine.run(task("1" + " " * 16 * MIB, memory_bytes=MIB))).status == "memory_limit"
    assert (await engine.run(state)).output == first.output


async def test_calls_run_side_by_side_and_leave_no_process(engine: WithWarmWorkers) -> None:
    before = descendants(os.getpid())
    waiting = asyncio.create_task(engine.run(task("time.sleep(999)", b"slow")))
    assert (await engine.run(task("1"))).output == b"1"
    while not engine.is_running(b"slow"):
        await asyncio.sleep(0.01)
    processes = [ForkedProcess(linux_calls.pidfd_open(pid)) for pid in descendants(os.getpid()) - before]
    assert await engine.cancel(b"slow")
    assert (await waiting).status == "cancelled"
    assert sum(process.poll() is not None for process in processes) == 1
    await engine.close()
    assert all(process.poll(30_000) is not None for process in processes)


async def test_other_bits_or_changed_weights_do_not_serve(engine: WithWarmWorkers, model: CatalogueModel) -> None:
    catalogue()[NAME] = msgspec.structs.replace(model, answer=hashlib.sha256(b"w").hexdigest())
    with pytest.raises(BrokenFunction, match=f"its example gives {model.answer}"):
        await engine.run(task("1"))
    catalogue()[NAME] = model
    assert (await engine.run(task("1"))).output == b"1"
    (converted_folder(model) / "weights").write_text("v")
    with pytest.raises(BrokenFunction, match="changed since its conversion; fix: quorate function add"):
        await engine.run(task("1"))


def test_weights_count_against_the_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    tiny = catalogue()["whisper-tiny"]
    monkeypatch.setattr(available_memory, "memory_available", lambda: tiny.loaded_bytes + tiny.call_memory_bytes)
    available_memory.require_room(tiny)
    with pytest.raises(
        UnsupportedMachine, match="MiB are free; fix: use a smaller model: quorate function add whisper-tiny"
    ):
        available_memory.require_room(catalogue()["whisper-small"])
    with pytest.raises(UnsupportedMachine, match="for 2 providers"):
        available_memory.require_room(tiny, 2)
    monkeypatch.setattr(machine_memory, "memory_total", lambda: 5120 * MIB)
    assert machine_memory.memory_for_a_guest(2, 2, 1024 * MIB) == 512 * MIB
