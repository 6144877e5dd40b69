"""A provider runs only as many guests at once as fit into its memory."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from quorate.errors import QuotaReached
from quorate.execute.engine import Execution, Glimpse, Limits, Task
from quorate.execute.limits.resident_memory import Resident
from quorate.model.program import NATIVE
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB, Digest
from quorate.node.roles.provider import memory_gate
from quorate.node.roles.provider.memory_gate import MemoryGate

GIB = 1024 * MIB


class ManualEngine:
    """Its guests run until the test ends them, and use the memory that the test sets."""

    def __init__(self) -> None:
        self.running: dict[bytes, asyncio.Future[RunStatus]] = {}
        self.used_bytes: dict[bytes, int] = {}

    async def run(self, task: Task) -> Execution:
        self.running[task.id] = asyncio.get_running_loop().create_future()
        try:
            return Execution(status=await self.running[task.id])
        finally:
            del self.running[task.id]
            self.used_bytes.pop(task.id, None)

    def is_running(self, task_id: bytes) -> bool:
        return task_id in self.running

    def glimpse(self, task_id: bytes) -> Glimpse:
        return Glimpse(memory_bytes=self.used_bytes.get(task_id, 0))

    async def cancel(self, task_id: bytes) -> bool:
        if task_id in self.running:
            self.running[task_id].set_result(RunStatus.CANCELLED)
            await asyncio.sleep(0)
        return True


class Provider:
    """Four slots and 6 GiB."""

    def __init__(self) -> None:
        self.engine = ManualEngine()
        self.gate = MemoryGate(self.engine, 4, 6 * GIB)  # type: ignore[arg-type]
        self.runs: dict[bytes, asyncio.Task[Execution]] = {}

    def start(self, name: bytes, memory_gib: int, *, is_script: bool = False, wait_ms: int = 0) -> None:
        limits = Limits(memory_bytes=memory_gib * GIB, allows_large=is_script)
        task = Task(id=name, module=b"", digest=Digest(b""), limits=limits, profile=NATIVE if is_script else "command")
        self.runs[name] = asyncio.create_task(self.gate.run(replace(task, memory_wait_ms=wait_ms)))

    async def list_running(self) -> list[bytes]:
        for _ in range(20):
            await asyncio.sleep(0)
        return sorted(self.engine.running)

    async def finish(self, name: bytes) -> RunStatus:
        self.engine.running[name].set_result(RunStatus.SUCCESS)
        return (await self.runs[name]).status


@pytest.fixture
def provider(monkeypatch: pytest.MonkeyPatch) -> Provider:
    monkeypatch.setattr(memory_gate, "POLL_S", 0)
    monkeypatch.setattr(memory_gate, "PASSING_S", float("inf"))
    return Provider()


@pytest.mark.parametrize("is_script", [False, True])
async def test_an_idle_app_is_stopped_for_a_job(provider: Provider, is_script: bool) -> None:
    stopped: list[bool] = []
    app = Resident(lambda: stopped.append(True))
    provider.start(b"a", 2, is_script=is_script)
    await provider.list_running()
    async with provider.gate.residents.admit_call(app, GIB):
        app.held_bytes = GIB
    assert (await provider.list_running(), stopped) == ([b"a"], [])
    if is_script:
        provider.engine.used_bytes[b"a"] = 6 * GIB
    else:
        provider.start(b"b", 4)
    running = await provider.list_running()
    assert (running, stopped) == ([b"a"] if is_script else [b"a", b"b"], [True])
    for name in running:
        await provider.finish(name)


@pytest.mark.parametrize("is_overdue", [False, True])
async def test_a_guest_that_fits_passes_a_waiting_one_until_that_is_overdue(
    provider: Provider, monkeypatch: pytest.MonkeyPatch, is_overdue: bool
) -> None:
    if is_overdue:
        monkeypatch.setattr(memory_gate, "PASSING_S", 0)
    for name, memory_gib in ((b"a", 4), (b"b", 4), (b"c", 4), (b"d", 2)):
        provider.start(name, memory_gib)
    assert await provider.list_running() == ([b"a"] if is_overdue else [b"a", b"d"])
    assert await provider.gate.cancel(b"c")
    assert (await provider.runs[b"c"]).status is RunStatus.CANCELLED
    await provider.finish(b"a")
    assert await provider.list_running() == [b"b", b"d"]
    await provider.finish(b"b")
    await provider.finish(b"d")


async def test_small_jobs_neither_wait_for_an_evicted_script_nor_keep_it_out(provider: Provider) -> None:
    provider.start(b"old", 6, is_script=True)
    provider.start(b"young", 6, is_script=True)
    await provider.list_running()
    provider.engine.used_bytes = {b"old": 4 * GIB, b"young": 3 * GIB}
    assert await provider.list_running() == [b"old"]
    small = [b"%04d" % number for number in range(1_000)]
    for number, name in enumerate(small):
        provider.start(name, 6 if number % 2 else 1, is_script=bool(number % 2), wait_ms=1)
        provider.engine.used_bytes[name] = 30 * MIB
    assert await provider.list_running() == [*small, b"old"]
    await provider.finish(b"old")
    assert await provider.list_running() == [*small, b"young"]
    for name in (b"young", *small):
        provider.engine.running[name].set_result(RunStatus.SUCCESS)
    assert {run.status for run in await asyncio.gather(*provider.runs.values())} == {RunStatus.SUCCESS}


async def test_an_overdue_guest_displaces_a_later_script(provider: Provider, monkeypatch: pytest.MonkeyPatch) -> None:
    provider.start(b"first", 3)
    provider.start(b"large", 4)
    provider.start(b"later", 6, is_script=True)
    await provider.list_running()
    provider.engine.used_bytes[b"later"] = 3 * GIB
    await provider.finish(b"first")
    assert await provider.list_running() == [b"later"]
    monkeypatch.setattr(memory_gate, "PASSING_S", 0)
    assert await provider.list_running() == [b"large"]
    await provider.finish(b"large")
    assert await provider.list_running() == [b"later"]
    await provider.finish(b"later")


async def test_a_guest_that_gets_no_memory_in_time_is_refused(provider: Provider) -> None:
    provider.start(b"a", 4)
    provider.start(b"b", 4, wait_ms=1)
    with pytest.raises(QuotaReached, match="other jobs hold the memory"):
        await provider.runs[b"b"]
    await provider.finish(b"a")
    assert await provider.list_running() == []


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_the_youngest_script_starts_again_if_the_scripts_outgrow_the_provider(
    provider: Provider, is_cancelled: bool
) -> None:
    provider.start(b"old", 6, is_script=True)
    provider.start(b"young", 6, is_script=True)
    assert await provider.list_running() == [b"old", b"young"]
    provider.engine.used_bytes = {b"old": 4 * GIB, b"young": 3 * GIB}
    assert await provider.list_running() == [b"old"]
    if is_cancelled:
        await provider.gate.cancel(b"young")
    await provider.finish(b"old")
    if is_cancelled:
        assert (await provider.list_running(), (await provider.runs[b"young"]).status) == ([], RunStatus.CANCELLED)
    else:
        assert await provider.list_running() == [b"young"]
        assert await provider.finish(b"young") is RunStatus.SUCCESS
