"""Guests by a pretended engine behind the `Engine` port: they take virtual time, and end as the first word of their
input says.

What a guest writes is its input backwards, which is what `examples/guests/reverse.wasm` does. A guest with data sets
writes their digest.
"""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from random import Random

import msgspec
from blake3 import blake3
from tests.world.simulation.callees import called
from tests.world.simulation.weather import Weather

from quorate.crypto.sealing import public_result_tag
from quorate.execute.engine import CONTRACT, Batch, Execution, Glimpse, RunEnd, Tail, Task
from quorate.execute.functions.task import FunctionTask
from quorate.model.job_parts.dataset import block_count
from quorate.model.runs.output import Output
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RESUME_FILE, RunFile
from quorate.model.serialization.codec import encode
from quorate.model.units import Digest

PROGRAM = Path(__file__).parents[3] / "examples" / "guests" / "reverse.wasm"
SLOTS = 4
LAYERS = ("rlimits", "seccomp", "landlock")
ENGINE = "pretended 1"
FUEL_USED = 50_000
LONG = b"long "
"""An input that begins so runs for as many seconds as the number after it says."""
ENDINGS = {
    b"exit": RunStatus.NONZERO_EXIT,
    b"fuel": RunStatus.OUT_OF_FUEL,
    b"trap": RunStatus.UNREACHABLE,
    b"crash": RunStatus.DIVISION_BY_ZERO,
}


def ending(given: bytes) -> RunStatus:
    return ENDINGS.get(given.split(b" ", 1)[0], RunStatus.SUCCESS)


NAMED_FILE_CONTENT = b"42"
"""What an honest run writes into each file that a job votes on."""


def output(given: bytes) -> bytes:
    """What an honest run writes."""
    return given[::-1]


def said_aloud(seconds: int) -> bytes:
    return b"".join(b"this is second %d\n" % second for second in range(seconds))


def honest_tag(given: bytes) -> Digest:
    """What every honest member of a public job votes for."""
    status = ending(given)
    ended = Output(status=str(status), exit_code=_exit_code(status), stdout=_written(status, given), files=())
    return public_result_tag(encode(ended))


def _exit_code(status: RunStatus) -> int:
    return 7 if status == RunStatus.NONZERO_EXIT else 0


def _written(status: RunStatus, given: bytes) -> bytes:
    return output(given) if status == RunStatus.SUCCESS else b""


def _saved_ms(task: Task) -> int:
    return sum(int(file.content) for file in task.workspace.files if file.path == RESUME_FILE)


def _save(task: Task, began_s: float) -> None:
    """A guest whose input ends with `saves` does so at its notice, and needs only the rest of its time afterwards."""
    done_ms = _saved_ms(task) + int(1000 * (asyncio.get_running_loop().time() - began_s))
    files = (RunFile(RESUME_FILE, b"%d" % done_ms),)
    task.saves.keep(RunEnd(RunStatus.STOPPED, FUEL_USED, b"so far ", files=files))


async def _data_digest(task: Task) -> bytes:
    assert task.blocks is not None
    hasher = blake3()
    for place, data in enumerate(task.workspace.data):
        for block in range(block_count(data.size_bytes)):
            hasher.update(await task.blocks(place, block))
    return hasher.digest()


class Guests:
    """The engine of one provider. It dies with its node. `said` is what a liar changes."""

    def __init__(self, name: str, weather: Weather, dice: Random) -> None:
        self.name = name
        self.meter_error_ms = 0
        self._weather = weather
        self._dice = dice
        self._slots = asyncio.Semaphore(SLOTS)
        self._running: dict[bytes, asyncio.Event] = {}
        self._began: dict[bytes, tuple[float, bytes]] = {}
        self._waiting: set[bytes] = set()
        self._outside_work: list[asyncio.Future[None]] = []

    async def start(self) -> None:
        """There is nothing to start."""

    async def close(self) -> None:
        for stopped in self._running.values():
            stopped.set()

    def fill_slots(self, seconds: float) -> None:
        """Let work from outside the world take every slot for so long, as soon as it is free."""

        async def hold() -> None:
            async with self._slots:
                await asyncio.sleep(seconds)

        self._outside_work += [asyncio.ensure_future(hold()) for _ in range(SLOTS)]

    def is_running(self, task_id: bytes) -> bool:
        return task_id in self._running

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        """A guest whose input ends with `aloud` writes a line and comes on by a thousandth each second."""
        if task_id not in self._began:
            return None
        began_s, given = self._began[task_id]
        seconds = int(asyncio.get_running_loop().time() - began_s)
        if not given.endswith(b"aloud"):
            return Glimpse(1000 * seconds)
        lines = said_aloud(seconds)
        return Glimpse(1000 * seconds, seconds, stderr=Tail(len(lines), lines))

    async def cancel(self, task_id: bytes) -> bool:
        stopped = self._running.get(task_id)
        if stopped is not None:
            stopped.set()
        elif task_id not in self._waiting:
            return False
        self._waiting.discard(task_id)
        return True

    async def run(self, task: Task) -> Execution:
        self._waiting.add(task.id)
        async with self._slots:
            if task.id not in self._waiting:
                return self.ended(RunStatus.CANCELLED)
            self._waiting.discard(task.id)
            stopped = self._running[task.id] = asyncio.Event()
            self._began[task.id] = asyncio.get_running_loop().time(), task.stdin
            try:
                return await self._in_slot(task, stopped)
            finally:
                del self._running[task.id], self._began[task.id]

    async def _in_slot(self, task: Task, stopped: asyncio.Event) -> Execution:
        took_ms, limit_ms = self._takes_ms(task) - _saved_ms(task), task.limits.run_ms
        if task.saves is not None and task.stdin.endswith(b"saves"):
            task.saves.on_notice = partial(_save, task, asyncio.get_running_loop().time())
        try:
            await asyncio.wait_for(stopped.wait(), min(took_ms, limit_ms) / 1000)
            return self.ended(RunStatus.CANCELLED)
        except TimeoutError:
            pass
        if took_ms > limit_ms:
            return self.ended(RunStatus.WALL_CLOCK)
        if self._dice.randrange(1000) < self._weather.worker_deaths_per_mille:
            return self.ended(RunStatus.WORKER_DEATH)
        said = self._batch(task) if isinstance(task, Batch) else self._single(task)
        if task.workspace.data:
            said = msgspec.structs.replace(said, output=await _data_digest(task))
        metered_ms = took_ms + self.meter_error_ms if isinstance(task, FunctionTask) else 0
        return msgspec.structs.replace(said, wall_ms=took_ms, cpu_ms=took_ms, metered_ms=metered_ms)

    def _takes_ms(self, task: Task) -> int:
        weather, limit_ms = self._weather, task.limits.run_ms
        if task.stdin.startswith(LONG):
            return 1000 * int(task.stdin.split()[1])
        if self._dice.randrange(1000) < weather.slow_run_per_mille:
            return self._dice.randint(limit_ms // 2, limit_ms + limit_ms // 20)
        return self._dice.randint(weather.run_ms_min, weather.run_ms_max)

    def _single(self, task: Task) -> Execution:
        return called(task, self.ended(RunStatus.SUCCESS)) if task.profile == CONTRACT else self.said(task.stdin)

    def said(self, given: bytes) -> Execution:
        """How a run with this input ended."""
        status = ending(given)
        return msgspec.structs.replace(self.ended(status), output=_written(status, given), exit_code=_exit_code(status))

    def _batch(self, task: Batch) -> Execution:
        ends = tuple(
            RunEnd(RunStatus.SUCCESS, FUEL_USED, output(given), guest_memory_bytes=1 << 16) for given in task.inputs
        )
        return msgspec.structs.replace(self.ended(RunStatus.SUCCESS), ends=ends)

    def ended(self, status: RunStatus) -> Execution:
        return Execution(
            status=status,
            fuel_used=FUEL_USED,
            guest_memory_bytes=1 << 16,
            memory_peak_bytes=1 << 20,
            engine_version=ENGINE,
            layers=LAYERS,
        )
