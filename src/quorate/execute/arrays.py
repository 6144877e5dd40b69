"""Runs an array job (one program, many inputs called elements) on an engine in batches, interleaved with other tasks.

Each batch waits in the engine's ordinary queue, and occupies a worker for at most one turn (a short time slice).
Elements that a turn did not reach are sent again, in smaller batches. Results keep the order of the elements. If a
batch fails or the time limit is reached, the whole array ends and its running guests are killed. If the provider asks a
stoppable array to stop (a notice, sent through `Saves`), it starts no further batch and returns the results so far.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque

import msgspec

from quorate.crypto.run_seeds import branch_seed, has_own_seed
from quorate.errors import InvalidField, QuorateError
from quorate.execute.engine import REPEAT_TIME_FACTOR, Batch, Engine, Execution, Glimpse, RunEnd, Saves, Task
from quorate.model.job import ELEMENT_FUEL_MIN
from quorate.model.runs.live_log import PROGRESS_MAX
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB

BATCH_ELEMENTS = 64
BATCH_BYTES = MIB
BATCHES_PER_SLOT = 2
"""One batch runs while the next one is being sent."""
_NUMBER_BYTES = 4  # a batch's id is the array's id and a serial number of this size


def array_id_of(batch: Batch) -> bytes:
    """Return the id of the array to which one of the engine's batches belongs."""
    return batch.id[:-_NUMBER_BYTES]


class Arrays:
    """Runs arrays on an engine. `slots` is the number of guests that the engine runs at once."""

    def __init__(self, engine: Engine, slots: int) -> None:
        self._engine = engine
        self.slots = max(1, slots)
        self._running: dict[bytes, _Array] = {}

    async def run(self, task: Task, clock_ms: int, slots: int = 0) -> Execution:
        """Run a task like `Engine.run`, but run all inputs of a `Batch`, within `clock_ms` from the start of the first.
        A nonzero `slots` limits the number of concurrent batches."""
        if not isinstance(task, Batch):
            return await self._engine.run(task)
        if task.id in self._running:
            raise InvalidField("an array job with this id is already running on this machine", field="id")
        array = self._running[task.id] = _Array(self._engine, task, clock_ms)
        try:
            return await array.run(slots or BATCHES_PER_SLOT * self.slots)
        finally:
            del self._running[task.id]

    def is_running(self, task_id: bytes) -> bool:
        """Return whether the array or ordinary task has started."""
        array = self._running.get(task_id)
        return array.has_begun if array is not None else self._engine.is_running(task_id)

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        array = self._running.get(task_id)
        return array.glimpse() if array is not None else self._engine.glimpse(task_id)

    async def cancel(self, task_id: bytes) -> bool:
        """Cancel an array or ordinary task and wait for it to end. Return False if there is no such task."""
        array = self._running.get(task_id)
        if array is None:
            return await self._engine.cancel(task_id)
        await array.stop(RunStatus.CANCELLED)
        await array.over.wait()
        return True


def _count_repeats(task: Batch) -> list[int]:
    """Return for each element how many earlier ones have its input, and would therefore draw its random numbers."""
    if not has_own_seed(task.workspace):  # the jobs of earlier protocols keep their results
        return [0] * len(task.inputs)
    seen: Counter[bytes] = Counter()
    repeats = []
    for item in task.inputs:
        repeats.append(seen[item])
        seen[item] += 1
    return repeats


class _Array:
    """One running array."""

    def __init__(self, engine: Engine, task: Batch, clock_ms: int) -> None:
        self._engine = engine
        self._task = msgspec.structs.replace(task, saves=None)
        self._saves = task.saves or Saves()
        self._clock_ms = clock_ms
        self._pending = deque(range(len(task.inputs)))
        self._repeats = _count_repeats(task)
        self._ends: dict[int, RunEnd] = {}
        self._batch_max = BATCH_ELEMENTS
        self._batches: set[bytes] = set()
        self._number = 0
        self._began_s: float | None = None
        self._verdict: RunStatus | None = None
        self._refusal: QuorateError | None = None
        self._total = Execution(status=RunStatus.SUCCESS)
        self._changed = asyncio.Event()
        self._saves.on_notice = self._changed.set
        self.over = asyncio.Event()

    @property
    def has_begun(self) -> bool:
        return self._began_s is not None or any(map(self._engine.is_running, self._batches))

    def glimpse(self) -> Glimpse | None:
        """Return the array's usage, with the share of finished elements as its progress. There is no live log, because
        each member runs the elements in a different order."""
        if not self.has_begun:
            return None
        running = [seen for seen in map(self._engine.glimpse, self._batches) if seen]
        cpu_ms = self._total.cpu_ms + sum(seen.cpu_ms for seen in running)
        fuel = sum(end.fuel_used for end in self._ends.values()) + sum(seen.fuel for seen in running)
        return Glimpse(cpu_ms, PROGRESS_MAX * len(self._ends) // len(self._task.inputs), fuel=fuel)

    async def run(self, concurrency: int) -> Execution:
        self._batch_max = max(1, min(BATCH_ELEMENTS, -(-len(self._pending) // concurrency)))
        working = [asyncio.create_task(self._work()) for _ in range(min(concurrency, len(self._pending)))]
        try:
            await asyncio.wait(working, return_when=asyncio.FIRST_EXCEPTION)
        finally:
            for task in working:
                task.cancel()
            await asyncio.wait(working)
            self.over.set()
        for task in working:
            if not task.cancelled():
                task.result()
        if self._refusal is not None:
            raise self._refusal
        return self._summary()

    async def stop(self, verdict: RunStatus) -> None:
        """Start no further batch, kill the running ones and wait for them to exit. The first call's `verdict` wins."""
        self._verdict = self._verdict or verdict
        self._changed.set()
        await asyncio.gather(*(self._engine.cancel(batch) for batch in tuple(self._batches)))

    async def _work(self) -> None:
        """Run one batch after another until every element has ended or the array is stopped."""
        while self._verdict is None and not self._saves.has_notice and len(self._ends) < len(self._task.inputs):
            left_ms = self._left_ms()
            if left_ms <= 0:
                await self.stop(RunStatus.WALL_CLOCK)
            elif self._pending:
                await self._next_batch(left_ms)
            else:
                self._changed.clear()
                await self._changed.wait()

    async def _next_batch(self, left_ms: int) -> None:
        indexes = self._take_batch()
        try:
            execution = await self._run(indexes, left_ms)
        except QuorateError as error:
            self._refusal = self._refusal or error
            return await self.stop(RunStatus.CANCELLED)
        if self._verdict is None:
            self._add_usage(execution)
            if execution.status is not RunStatus.SUCCESS:
                return await self.stop(execution.status)
            self._store_results(indexes, execution.ends)
        return self._changed.set()

    async def _run(self, indexes: list[int], left_ms: int) -> Execution:
        self._number += 1
        name = self._task.id + self._number.to_bytes(_NUMBER_BYTES, "big")
        limits = msgspec.structs.replace(self._task.limits, run_ms=min(self._task.limits.run_ms, left_ms))
        inputs = tuple(self._task.inputs[index] for index in indexes)
        wait_ms = self._task.memory_wait_ms if self._number == 1 else 0  # later ones wait without limit
        batch = msgspec.structs.replace(self._task, id=name, inputs=inputs, limits=limits, memory_wait_ms=wait_ms)
        if repeat := self._repeats[indexes[0]]:
            workspace = branch_seed(batch.workspace, repeat.to_bytes(_NUMBER_BYTES))
            batch = msgspec.structs.replace(batch, workspace=workspace)
        self._batches.add(name)
        try:
            return await self._engine.run(batch)
        finally:
            self._batches.discard(name)

    def _take_batch(self) -> list[int]:
        """Dequeue the next batch's indexes: up to `_batch_max` elements and BATCH_BYTES, but at least one element.

        They share a workspace, and so must have the same seed.
        """
        indexes = [self._pending.popleft()]
        size = len(self._task.inputs[indexes[0]])
        while self._pending and len(indexes) < self._batch_max:
            size += len(self._task.inputs[self._pending[0]])
            if size > BATCH_BYTES or self._repeats[self._pending[0]] != self._repeats[indexes[0]]:
                break
            indexes.append(self._pending.popleft())
        return indexes

    def _store_results(self, indexes: list[int], ends: tuple[RunEnd, ...]) -> None:
        """Store the results of a batch, requeue its unfinished elements at the front, and adjust the batch size."""
        self._ends.update(zip(indexes, ends, strict=False))
        left = indexes[len(ends) :]
        self._pending.extendleft(reversed(left))
        self._batch_max = len(ends) if left else min(BATCH_ELEMENTS, 2 * self._batch_max)

    def _add_usage(self, batch: Execution) -> None:
        now, so_far = asyncio.get_running_loop().time(), self._total
        if self._began_s is None:
            self._began_s = now - batch.wall_ms / 1000
        self._total = msgspec.structs.replace(
            batch,
            ends=(),
            memory_peak_bytes=max(so_far.memory_peak_bytes, batch.memory_peak_bytes),
            guest_memory_bytes=max(so_far.guest_memory_bytes, batch.guest_memory_bytes),
            cpu_ms=so_far.cpu_ms + batch.cpu_ms,
            has_repeats=so_far.has_repeats or batch.has_repeats,
            wall_ms=int(1000 * (now - self._began_s)),
        )

    def _left_ms(self) -> int:
        if self._began_s is None:
            return self._clock_ms
        repeat_ms = REPEAT_TIME_FACTOR * self._clock_ms if self._total.has_repeats else 0
        return self._clock_ms + repeat_ms - int(1000 * (asyncio.get_running_loop().time() - self._began_s))

    def _summary(self) -> Execution:
        verdict, elements = self._verdict, len(self._task.inputs)
        if self._saves.has_notice and verdict in (None, RunStatus.CANCELLED):
            verdict = None if self._ends else RunStatus.CANCELLED
        if verdict is RunStatus.NATIVE_STACK_OVERFLOW and self._task.limits.bills_crashes_by_use:
            fuel = self._total.fuel_used + sum(end.fuel_used for end in self._ends.values())
            return msgspec.structs.replace(self._total, status=verdict, fuel_used=fuel)
        if verdict is not None:
            return msgspec.structs.replace(self._total, status=verdict, fuel_used=0)
        ends = tuple(self._ends.get(index) or RunEnd(RunStatus.STOPPED, 0) for index in range(elements))
        fuel = sum(max(end.fuel_used, ELEMENT_FUEL_MIN) for end in self._ends.values())
        status = RunStatus.SUCCESS if len(self._ends) == elements else RunStatus.STOPPED
        return msgspec.structs.replace(self._total, status=status, ends=ends, fuel_used=fuel)
