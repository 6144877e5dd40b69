"""The worker pool runs tasks in order in jailed processes, and stays responsive whatever the guests do.

- Each task's timer starts with its guest, and the worker is killed when it expires. Compilation has a separate timer
  for all modules of the program together. A crashed run gets extra time if it is repeated for billing.
- Tasks start in the order of the calls to `run`. Tasks are queued at a worker only behind programs that have been quick
  so far. If a guest turns out to be slow, the tasks behind it move to the next free worker.
- The pool has between `warm` and `slots` workers. It starts one as soon as the queue justifies the cost, and stops one
  only after it has been idle for `idle_s`.
- A worker that exits is replaced, unless it was idle. A failure is reported only after the process is gone.
- If a worker is stopped or frozen from outside, it is killed, and its task is retried once.
- A task with a large program is queued once the program is compiled. It runs on a worker that was started with the
  program's files. If all slots are taken, an idle worker is stopped to make room for that worker.
- A worker never serves two requesters. If necessary, an idle worker is stopped to make room here too.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import tempfile
from collections import deque
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import islice

from quorate.errors import AboveCap, InvalidField, UnsupportedMachine, WorldError
from quorate.execute import frames, worker_jail
from quorate.execute.child_process import ChildProcess
from quorate.execute.engine import Execution, Glimpse, Module, Task
from quorate.execute.pool import task_frames
from quorate.execute.pool.child import Booking, Child, WorkerStep
from quorate.execute.pool.compiler import CompileFailed
from quorate.execute.pool.frozen_workers import Halts
from quorate.execute.pool.module_loader import ModuleLoading
from quorate.execute.pool.placement import PoolSettings, Speeds, pick, shortfall
from quorate.execute.pool.precompile import Installed, Preparations
from quorate.execute.pool.task_frames import feed
from quorate.execute.pool.worker_count import slots_default
from quorate.execute.waiting import await_shielded
from quorate.execute.wasm.code_cache import ArtefactStore, PreparedFiles
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB

log = logging.getLogger("quorate.node")

COMPILE_DATA_BYTES = 512 * MIB
SLOW_AFTER_S = 0.02
START_FAILURES_MAX = 3


class WorkerPool:
    """Implements `Engine`. The pool belongs to the event loop that starts it, whose thread must outlive the pool.
    A `Booking` is a task in the pool. A `Child` is a worker: its `steps` are its unfinished requests, the first of
    which began at `head_since`, and its `verdict` is set once it was killed.
    """

    def __init__(
        self,
        settings: PoolSettings | None = None,
        artefacts: ArtefactStore | None = None,
        installed: Installed | None = None,
    ) -> None:
        self._settings = settings or PoolSettings()
        self._loading = ModuleLoading(self._settings, artefacts, self._next)
        self._preparations = Preparations(self._settings, artefacts, installed, self._count_busy)
        self.slots = self._settings.slots or slots_default()
        self._warm = max(1, min(self._settings.warm, self.slots))
        self.layers: tuple[str, ...] = ()  # the jail's protections, as the workers report them
        self.engine_version = ""
        self._queue: deque[Booking] = deque()
        self._bookings: dict[bytes, Booking] = {}
        self._children: list[Child] = []
        self._speeds = Speeds(self._settings.quick_us)
        self._number = 0
        self._recheck_timer: asyncio.TimerHandle | None = None
        self._clocks = WorkerClocks(self._settings, self._children, self._warm)
        self._start_failures = 0
        self._started: asyncio.Future[None] | None = None
        self._closed = False

    # ---- the Engine interface

    async def start(self) -> None:
        """Start the pool. If this machine cannot jail workers, raise UnsupportedMachine and leave nothing running."""
        worker_jail.require(worker_jail.layers(), self._settings.minimum)
        if not worker_jail.machine_name():
            raise UnsupportedMachine("workers need Linux on x86-64 or aarch64", field="jail")
        self._started = asyncio.get_running_loop().create_future()
        for _ in range(self._warm):
            self._spawn()
        try:
            await self._started
        except BaseException:
            await self.close()
            raise
        self._clocks.poll_for_halted()

    async def run(self, task: Task) -> Execution:
        """Queue and run `task`. Raises a UserError if it can never run. Other failures are returned as an Execution."""
        large = self._preparations.needed_by(task)
        self._admit(task, large)
        booking = Booking(task, self._next(), asyncio.get_running_loop().create_future())
        self._bookings[task.id] = booking
        if large:
            booking.preparing = asyncio.create_task(self._prepare(booking, large))
            booking.preparing.add_done_callback(partial(self._on_prepared, booking))
        else:
            self._queue.append(booking)
            self._dispatch()
        try:
            return await await_shielded(booking.outcome)
        except asyncio.CancelledError:
            await self.cancel(task.id)
            raise
        finally:
            self._bookings.pop(task.id, None)

    def is_running(self, task_id: bytes) -> bool:
        """Return whether the guest has started, which is false while the task waits for a slot or its module."""
        booking = self._bookings.get(task_id)
        heads = (child.steps[0] for child in self._children if child.steps)
        return booking is not None and any(step.booking is booking and not step.loads for step in heads)

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        holder = self._holder_of(self._bookings[task_id]) if self.is_running(task_id) else None
        return holder.glimpse() if holder else None

    def is_preparing(self, task_id: bytes) -> bool:
        """Return whether the task is waiting for the machine code of a large program."""
        booking = self._bookings.get(task_id)
        return booking is not None and booking.preparing is not None

    async def cancel(self, task_id: bytes) -> bool:
        """Cancel a task and wait until its guest is gone. Return False if there is no such task."""
        booking = self._bookings.get(task_id)
        if booking is None or booking.outcome.done():
            return False
        booking.has_another_try = False
        while not booking.outcome.done():
            holder = self._holder_of(booking)
            if booking.preparing is not None:
                if not booking.preparing.cancelling():
                    booking.preparing.cancel()
                await asyncio.wait([booking.preparing])
            elif booking in self._queue:
                self._queue.remove(booking)
                self._fail(booking, RunStatus.CANCELLED)
            elif holder is None or holder.steps[0].booking is booking:
                if holder is not None:
                    holder.kill(RunStatus.CANCELLED)
                await asyncio.wait([booking.outcome])
            else:
                # The task waits behind a quick guest. Within SLOW_AFTER_S it runs, is back in the queue, or is done.
                await asyncio.sleep(SLOW_AFTER_S / 4)
        return True

    async def close(self) -> None:
        """Stop all tasks and workers, and wait until the processes are gone. Calling this twice is safe."""
        self._closed = True
        self._clocks.close()
        if self._recheck_timer is not None:
            self._recheck_timer.cancel()
        await asyncio.gather(*(self.cancel(name) for name in self._bookings if self.is_preparing(name)))
        self._preparations.close()
        while self._queue:
            self._fail(self._queue.popleft(), RunStatus.CANCELLED)
        children = list(self._children)
        for child in children:
            child.kill(RunStatus.CANCELLED)
        for child in children:
            await child.gone.wait()

    # ---- additions to the Engine interface

    @property
    def waiting(self) -> int:
        return len(self._queue)

    @property
    def _is_started(self) -> bool:
        return self._started is not None and self._started.done() and self._started.exception() is None

    @property
    def pids(self) -> tuple[int, ...]:
        return tuple(child.pid for child in self._children)

    # ---- from the queue to the workers

    def _admit(self, task: Task, large: list[Module]) -> None:
        if self._closed or not self._is_started:
            raise WorldError("the job cannot start, because the provider's worker pool is not running", field="worker")
        if task.id in self._bookings:
            raise InvalidField("a task with this id is already running", field="id")
        memory_bytes_max = self._settings.memory_bytes_max
        if task.limits.memory_bytes > memory_bytes_max:
            raise AboveCap(
                f"the job requests {task.limits.memory_bytes} bytes of memory, which is more than a worker may use",
                field="memory_bytes",
                limit=f"{memory_bytes_max} bytes",
            )
        for module in task.modules:
            if module not in large:
                self._loading.verify(module, "module" if module.digest == task.digest else "dependencies")
                self._loading.require_allowance(task, module, self._children)

    def _count_busy(self) -> int:
        return sum(bool(child.steps) for child in self._children)

    async def _prepare(self, booking: Booking, large: list[Module]) -> None:
        task = booking.task
        for module in large:
            booking.prepared[module.digest] = await self._preparations.files_of(
                module, task.cache_key(module), task.compiling, is_sealed=task.is_sealed
            )

    def _on_prepared(self, booking: Booking, preparing: asyncio.Task[None]) -> None:
        booking.preparing = None
        if preparing.cancelled():
            return self._fail(booking, RunStatus.CANCELLED)
        error = preparing.exception()
        if isinstance(error, CompileFailed | OSError | WorldError):
            log.warning("program %s could not be prepared: %s", booking.task.digest.hex()[:8], error)
            return self._fail(booking, error.status if isinstance(error, CompileFailed) else RunStatus.WORKER_DEATH)
        if error is not None:
            return booking.outcome.set_exception(error)
        self._queue.append(booking)
        return self._dispatch()

    def _dispatch(self) -> None:
        while self._queue and not self._closed:
            candidates = [child for child in self._children if child.can_run(self._queue[0])]
            child = pick(candidates, self._queue[0].task, self._speeds, self._settings)
            if child is None:
                break
            self._assign(child, self._queue.popleft())
        if not self._queue or self._closed:
            return
        if self._worth_a_spawn():
            self._start_workers()
        else:
            self._check_again_soon()

    def _check_again_soon(self) -> None:
        if self._recheck_timer is None:
            self._recheck_timer = asyncio.get_running_loop().call_later(SLOW_AFTER_S, self._take_back_from_slow)

    def _start_workers(self) -> None:
        busy = sum(child.ready and not child.idle for child in self._children)
        unserved, spare = shortfall(self._children, islice(self._queue, self.slots - busy), self.slots)
        for booking in unserved:
            self._spawn(booking)
        for child in spare:
            child.kill(RunStatus.CANCELLED)

    def _worth_a_spawn(self) -> bool:
        """Return whether to start another worker. That costs about 100 ms of processor time, which is too much if the
        queue will be empty sooner. However, a guest that has already run that long may continue for hours."""
        long_ago = asyncio.get_running_loop().time() - self._settings.spawn_worth_us / 10**6
        if all(
            child.steps and child.head_since <= long_ago for child in self._children if child.can_run(self._queue[0])
        ):
            return True
        each_us = self._speeds.expected_us(self._queue[0].task, self._settings.spawn_worth_us)
        return each_us * len(self._queue) >= self._settings.spawn_worth_us

    def _assign(self, child: Child, booking: Booking) -> None:
        task = booking.task
        if child.requester != task.requester:
            self._dedicate(child, task.requester)
        behind = bool(child.steps)
        orders = self._loading.orders(child, booking)
        step = WorkerStep(self._next(), booking, task.digest, task_frames.limit_s(task))
        child.steps.append(step)
        child.runs_sent += 1
        if task.saves is not None:
            task.saves.on_notice = partial(child.give_notice, step)
        child.channel.send(*orders, task_frames.order(step.number, task))
        if not behind:
            self._clocks.start(child)
        else:
            self._check_again_soon()

    def _dedicate(self, child: Child, requester: bytes) -> None:
        child.requester = requester
        for other in self._children:
            if other.idle and other.requester not in (b"", requester):
                self._clocks.arm(other)  # otherwise the first requester would keep the warm worker forever

    def _take_back_from_slow(self) -> None:
        """Withdraw the tasks that are queued behind a slow guest, so that other workers can take them."""
        self._recheck_timer = None
        now = asyncio.get_running_loop().time()
        taken: list[Booking] = []
        for child in self._children:
            if len(child.steps) > 1 and not child.steps[0].loads and now - child.head_since >= SLOW_AFTER_S:
                taken += self._withdraw_waiting(child)
        self._requeue(taken)
        if any(step.booking for child in self._children for step in list(child.steps)[1:]):
            self._check_again_soon()
        self._dispatch()

    def _withdraw_waiting(self, child: Child) -> list[Booking]:
        taken = []
        for step in list(child.steps)[1:]:
            if step.booking is not None:
                if not step.loads:
                    child.channel.send(frames.Withdraw(step.number))
                    taken.append(step.booking)
                step.booking = None
        return taken

    def _requeue(self, bookings: Iterable[Booking]) -> None:
        for booking in sorted(bookings, key=lambda item: item.serial, reverse=True):
            self._queue.appendleft(booking)

    def _holder_of(self, booking: Booking) -> Child | None:
        for child in self._children:
            if any(step.booking is booking for step in child.steps):
                return child
        return None

    # ---- messages from workers, and their exit

    def _spawn(self, booking: Booking | None = None) -> Child:
        prepared = booking.prepared if booking is not None else {}
        child = Child(partial(_start_worker, self._settings, prepared), prepared, self._on_frame, self._on_exit)
        self._children.append(child)
        self._settings.govern(child.pid)
        self._clocks.start(child)
        return child

    def _on_frame(self, child: Child, frame: frames.Frame) -> None:
        if isinstance(frame, frames.WorkerReady) and not child.ever_ready:
            self._on_ready(child, frame)
        elif isinstance(frame, frames.Unfit) and not child.ever_ready:
            child.fault = UnsupportedMachine(frame.message, field="worker")
            child.kill(RunStatus.WORKER_DEATH)
        elif isinstance(frame, frames.BlockRequest):
            feed(child, frame)
        elif isinstance(frame, frames.Saved):
            task_frames.keep_save(child, frame)
        elif isinstance(frame, frames.Repeating):
            task_frames.allow_repeats(child, frame)
        elif isinstance(frame, frames.Withdrawn):
            self._drop_withdrawn(child, frame.number)
        elif isinstance(frame, (*task_frames.ENDS, frames.Loaded)) and child.steps:
            self._step_ended(child, frame)
        else:
            child.kill(RunStatus.WORKER_DEATH)

    def _on_ready(self, child: Child, frame: frames.WorkerReady) -> None:
        try:
            worker_jail.require(frame.layers, self._settings.minimum)
        except UnsupportedMachine as error:
            child.fault = error
            return child.kill(RunStatus.WORKER_DEATH)
        child.ready = child.ever_ready = True
        child.layers, child.engine_version = frame.layers, frame.engine_version
        child.artefact_kind = frame.artefact_kind
        self.layers, self.engine_version = frame.layers, frame.engine_version
        self._start_failures = 0
        self._clocks.start(child)
        if self._started is not None and not self._started.done():
            self._started.set_result(None)
        return self._dispatch()

    def _drop_withdrawn(self, child: Child, number: int) -> None:
        for step in child.steps:
            if step.number == number and step.booking is None and not step.loads:
                was_head = child.steps[0] is step
                child.steps.remove(step)
                if was_head:
                    self._next_step(child)
                return
        child.kill(RunStatus.WORKER_DEATH)

    def _step_ended(self, child: Child, frame: task_frames.WorkerAnswer | frames.Loaded) -> None:
        step = child.steps[0]
        if (
            frame.number != step.number
            or isinstance(frame, frames.Loaded) != step.loads
            or _is_invalid_response(step, frame)
        ):
            return child.kill(RunStatus.WORKER_DEATH)
        child.steps.popleft()
        if isinstance(frame, frames.Loaded):
            self._loading.loaded(child, step, frame)
        elif step.booking is not None and not step.booking.outcome.done():
            if isinstance(frame, frames.RefusedTask):
                step.booking.outcome.set_exception(task_frames.refusal(frame))
            else:
                self._speeds.record(step.digest, task_frames.each_us(frame))
                step.booking.outcome.set_result(
                    task_frames.execution(frame, child, step.booking.task, step.has_repeats)
                )
        return self._next_step(child)

    def _next_step(self, child: Child) -> None:
        self._clocks.start(child)
        self._dispatch()

    def _on_exit(self, child: Child) -> None:
        """Handle a worker's exit: fail its current task, requeue its waiting tasks, and replace it if necessary."""
        self._children.remove(child)
        self._count_failed_start(child)
        if child.steps:
            if child.steps[0].loads:
                self._loading.count_compilation(child, child.steps[0])
            ended = child.steps[0].booking
            if ended is not None and child.halted and ended.has_another_try:
                ended.has_another_try, ended = False, None
            if ended is not None:
                self._fail(ended, self._find_status(child), child)
            waiting = {step.booking.serial: step.booking for step in child.steps if step.booking not in (None, ended)}
            if self._closed:
                for booking in waiting.values():
                    self._fail(booking, RunStatus.CANCELLED)
            else:
                self._requeue(waiting.values())
        if self._closed or not self._is_started:
            return
        if self._start_failures >= START_FAILURES_MAX:
            while self._queue:
                self._fail(self._queue.popleft(), RunStatus.WORKER_DEATH)
            return
        self._dispatch()
        if len(self._children) < self._warm:
            self._spawn()

    def _find_status(self, child: Child) -> RunStatus:
        if child.verdict is not None:
            return child.verdict
        return self._settings.late if child.exit_status == -signal.SIGALRM else RunStatus.WORKER_DEATH

    def _count_failed_start(self, child: Child) -> None:
        if child.ever_ready or child.verdict is RunStatus.CANCELLED:
            return
        if child.prepared:
            self._give_up_program(child)
            return
        self._start_failures += 1
        if self._started is not None and not self._started.done():
            ended = f"a worker process ended with {child.exit_status} before it was ready"
            self._started.set_exception(child.fault or WorldError(ended, field="worker", fix="run quorate doctor"))

    def _give_up_program(self, child: Child) -> None:
        """Fail only the tasks that need the large program with whose files a worker failed to start."""
        log.warning("a prepared worker did not start: %s", child.fault or f"status {child.exit_status}")
        if isinstance(child.fault, UnsupportedMachine):
            self._preparations.discard(child.prepared)
        for booking in [booking for booking in self._queue if child.prepared.issubset(booking.prepared)]:
            self._queue.remove(booking)
            self._fail(booking, RunStatus.WORKER_DEATH)

    def _fail(self, booking: Booking, status: RunStatus, child: Child | None = None) -> None:
        if booking.outcome.done():
            return
        if booking.fault is not None and status is RunStatus.WORKER_DEATH:
            booking.outcome.set_exception(booking.fault)
            return
        ran_s = asyncio.get_running_loop().time() - child.head_since if child is not None else 0.0
        booking.outcome.set_result(
            Execution(status=status, wall_ms=int(ran_s * 1000), engine_version=self.engine_version, layers=self.layers)
        )

    def _next(self) -> int:
        self._number += 1
        return self._number


def _start_worker(settings: PoolSettings, prepared: dict[bytes, PreparedFiles], shared_buffer: int) -> ChildProcess:
    files = {digest: one.descriptors for digest, one in prepared.items()}
    inherited = [shared_buffer, *(number for named in files.values() for number in named.values())]
    try:
        with tempfile.TemporaryDirectory(prefix="quorate-worker-") as folder:
            child = ChildProcess(settings.command, dict(settings.environment), folder=folder, inherited=inherited)
    except OSError as error:
        raise WorldError(f"a worker process cannot be started: {error}", field="worker") from None
    data_bytes = settings.memory_bytes_max + COMPILE_DATA_BYTES
    child.send(frames.Setup(os.getpid(), data_bytes, settings.niceness, settings.contract_engine, files, shared_buffer))
    return child


def _is_invalid_response(step: WorkerStep, frame: frames.Frame) -> bool:
    return step.booking is not None and not task_frames.is_answer(step.booking.task, frame)


class WorkerClocks:
    """Kills workers that take too long to start, compile or run, that are frozen, or that are idle for too long.

    `children` is the pool's own live list. `warm` of them may stay idle.
    """

    def __init__(self, settings: PoolSettings, children: Sequence[Child], warm: int) -> None:
        self._settings, self._children, self._warm = settings, children, warm
        self._halts = Halts(settings.halted_polls)
        self._next_poll: asyncio.TimerHandle | None = None

    def close(self) -> None:
        if self._next_poll is not None:
            self._next_poll.cancel()

    def start(self, child: Child) -> None:
        child.head_since = asyncio.get_running_loop().time()
        self.arm(child)

    def _find_deadline(self, child: Child) -> float | None:
        """Return the deadline for the worker's start, its current step or its idle time, or None if it has none."""
        if not child.ready:
            return child.head_since + self._settings.ready_s
        if child.steps:
            return child.head_since + child.steps[0].limit_s
        # Ignore exiting workers. Otherwise all idle workers would stop at once, and a new one would have to start.
        staying = sum(one.verdict is None for one in self._children)
        return child.head_since + self._settings.idle_s if staying > self._warm else None

    def arm(self, child: Child) -> None:
        """Set the worker's single timer. It is only ever moved earlier, because most tasks end long before it."""
        deadline = self._find_deadline(child)
        if deadline is None or child.verdict is not None:
            return
        if child.timer is not None:
            if child.timer_deadline <= deadline:
                return
            child.timer.cancel()
        child.timer_deadline = deadline  # uvloop's handle has no deadline if that has already passed
        child.timer = asyncio.get_running_loop().call_at(deadline, self._on_deadline, child)

    def _on_deadline(self, child: Child) -> None:
        child.timer = None
        deadline = self._find_deadline(child)
        if deadline is None or child.verdict is not None:
            return
        if asyncio.get_running_loop().time() < deadline:
            self.arm(child)
        elif not child.ready:
            child.fault = WorldError("timed out waiting for a worker process to start", field="worker")
            child.kill(RunStatus.WORKER_DEATH)
        elif child.steps:
            child.kill(RunStatus.COMPILE_CLOCK if child.steps[0].loads else self._settings.late)
        else:
            child.kill(RunStatus.CANCELLED)

    def poll_for_halted(self) -> None:
        self._next_poll = asyncio.get_running_loop().call_later(self._settings.poll_s, self.poll_for_halted)
        halted = self._halts.poll(child.pid for child in self._children if child.ready and child.steps)
        for child in self._children:
            if child.pid in halted:
                child.halted = True
                child.kill(RunStatus.WORKER_DEATH)
