"""Starts the jailed workers for jobs on secret shares. They start on demand, and stay idle for a while for reuse."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from importlib.util import find_spec
from typing import Any

from quorate.errors import WorldError
from quorate.execute import frames, worker_jail
from quorate.execute.child_process import PYTHON, ChildProcess
from quorate.execute.parties.task import CallParty, PartyEnded, PartyRound, PartySetup, PartyTask
from quorate.execute.pool.placement import PoolSettings
from quorate.model.units import MIB

COMMAND = (*PYTHON, "-m", "quorate.execute.parties.process")
ENVIRONMENT = {
    "OPENBLAS_NUM_THREADS": "1",  # the jail requires a single-threaded process
    "MALLOC_MMAP_THRESHOLD_": str(32 * MIB),  # fresh pages for each array would cost more than the arithmetic
    "MALLOC_TRIM_THRESHOLD_": str(128 * MIB),
}
LIBRARY_BYTES = 512 * MIB  # added to a worker's memory limit
WARM_S = 600.0  # how long an idle worker is kept


class _Worker(ChildProcess):
    def __init__(self, settings: PoolSettings, compiled: bool, requester: bytes) -> None:
        self.requester = requester
        self.setup = PartySetup(os.getpid(), settings.memory_bytes_max + LIBRARY_BYTES, settings.niceness, compiled)
        self.is_idle = False
        super().__init__(COMMAND, dict(settings.environment) | ENVIRONMENT, frame_bytes_max=self.setup.data_bytes)
        settings.govern(self.process.pid)

    async def ask(self, message: frames.Frame, answers: Any = PartyRound | PartyEnded) -> Any:
        self.is_idle = False
        self.send(message)
        try:
            answer = await self.receive(answers)
        except OSError as error:
            raise WorldError(str(error), field="worker") from None
        if self.unsent_bytes:  # such a worker could make the queue grow without limit
            raise WorldError("the worker process responded before it had read the whole request", field="worker")
        self.is_idle = isinstance(answer, PartyEnded)
        return answer


class JailedParties:
    """The local implementation of `PartyWorkers`. The caller limits how many workers it uses at once."""

    def __init__(self, settings: PoolSettings) -> None:
        self.lack = "" if find_spec("numpy") else "numpy is missing; fix: pip install 'quorate[shares]'"
        self._settings = settings
        self._idle: dict[_Worker, asyncio.TimerHandle] = {}

    @contextlib.asynccontextmanager
    async def worker(self, task: PartyTask) -> AsyncIterator[CallParty]:
        compiled = task.is_heavy
        try:
            worker = self._take_idle(compiled, task.requester) or _Worker(self._settings, compiled, task.requester)
        except OSError as error:
            raise WorldError(f"the worker process cannot be started: {error}", field="worker") from None
        try:
            if not worker.is_idle:
                await self._set_up_jail(worker)
            yield worker.ask
        finally:
            if worker.is_idle:
                self._idle[worker] = asyncio.get_running_loop().call_later(WARM_S, self._retire, worker)
            else:
                await worker.end_soon()

    async def close(self) -> None:
        await asyncio.gather(*map(self._retire, list(self._idle)))

    def _take_idle(self, compiled: bool, requester: bytes) -> _Worker | None:
        """Take an idle worker of this requester. If it has none, stop the oldest idle worker to make room."""
        own = [worker for worker in self._idle if worker.requester == requester]
        if self._idle and not own:
            self._retire(next(iter(self._idle)))
        for worker in reversed(own):
            if worker.process.poll() is None and worker.setup.compiled >= compiled:
                self._idle.pop(worker).cancel()
                return worker
            self._retire(worker)
        return None

    def _retire(self, worker: _Worker) -> asyncio.Future[int]:
        self._idle.pop(worker).cancel()
        return worker.end_soon()

    async def _set_up_jail(self, worker: _Worker) -> None:
        answer = await worker.ask(worker.setup, frames.WorkerReady | frames.Unfit)
        if isinstance(answer, frames.Unfit):
            self.lack = answer.message
        elif missing := worker_jail.missing(answer.layers, self._settings.minimum):
            self.lack = f"the jail of a party lacks {missing[0]}"
        if self.lack:
            raise WorldError(self.lack, field="worker")
