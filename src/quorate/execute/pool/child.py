"""The pool's handle for one worker process, which exchanges frames (messages) with it and can always be killed.

The worker inherits only its socket, its shared buffer, the files of the program that it is prepared for, an empty
environment and a working directory that is already deleted. The pool detects its exit through a pidfd and reaps it.
Only then is the worker reported as gone.
"""

from __future__ import annotations

import asyncio
import os
from collections import OrderedDict, deque
from collections.abc import Callable, Mapping

from quorate.errors import MalformedBytes, QuorateError
from quorate.execute import frames, linux_calls
from quorate.execute.child_process import ChildProcess
from quorate.execute.engine import Execution, Glimpse, Task
from quorate.execute.pool.frozen_workers import ticks_of
from quorate.execute.shared_memory_buffer import SharedBuffer, new_shared_buffer
from quorate.execute.wasm.code_cache import PreparedFiles
from quorate.model.job_parts.dataset import block_count
from quorate.model.runs.trap import RunStatus


class Booking:
    """One task in the pool. `outcome` receives its Execution, or a UserError if the task is refused."""

    __slots__ = ("data_blocks", "fault", "has_another_try", "outcome", "prepared", "preparing", "serial", "task")

    def __init__(self, task: Task, serial: int, outcome: asyncio.Future[Execution]) -> None:
        self.has_another_try = True  # the task is retried once if its worker freezes
        self.task = task
        self.serial = serial
        self.outcome = outcome
        self.data_blocks = [block_count(data.size_bytes) for data in task.workspace.data]
        self.fault: Exception | None = None  # why a block of a data set could not be read
        self.preparing: asyncio.Task[None] | None = None
        self.prepared: dict[bytes, PreparedFiles] = {}  # the files that its worker must have inherited


class WorkerStep:
    """One request to a worker. Steps run in order, and a step's time limit starts when it reaches the front.

    `booking` is None if the step was withdrawn, or if it is a compilation for which no task waits. `needs` holds the
    modules that the worker must keep until this step is done.
    """

    __slots__ = (
        "booking",
        "compiling",
        "digest",
        "has_repeats",
        "keep_artefact",
        "limit_s",
        "loads",
        "needs",
        "number",
    )

    def __init__(self, number: int, booking: Booking | None, digest: bytes, limit_s: float) -> None:
        self.number = number
        self.booking = booking
        self.digest = digest
        self.limit_s = limit_s
        self.loads = False  # whether it loads a module, and runs no task
        self.has_repeats = False  # whether a crashed run was repeated to measure its fuel
        self.compiling = booking.task.compiling if booking else None  # the quota to which compile time is charged
        self.needs = frozenset((digest,) if booking is None else (module.digest for module in booking.task.modules))
        self.keep_artefact: Callable[[bytes], object] | None = None  # caches the compiled code, if wanted


class Child:
    """A worker process and its unfinished steps. `start` launches it, given the shared buffer's descriptor."""

    def __init__(
        self,
        start: Callable[[int], ChildProcess],
        prepared: Mapping[bytes, PreparedFiles],
        on_frame: Callable[[Child, frames.Frame], None],
        on_gone: Callable[[Child], None],
    ):
        self.steps: deque[WorkerStep] = deque()
        self.modules: OrderedDict[bytes, int] = OrderedDict()
        self.prepared = frozenset(prepared)
        self.layers: tuple[str, ...] = ()
        self.engine_version = ""
        self.artefact_kind = ""
        self.ready = False
        self.ever_ready = False
        self.fault: QuorateError | None = None
        self.verdict: RunStatus | None = None
        self.feeding: asyncio.Task[None] | None = None
        self.halted = False  # whether it was killed because it froze
        self.runs_sent = 0
        self.requester = b""  # empty while the worker is unused
        self.timer: asyncio.TimerHandle | None = None
        self.timer_deadline = 0.0
        self.gone = asyncio.Event()
        self._on_frame, self._on_gone = on_frame, on_gone
        self._loop = asyncio.get_running_loop()
        self.head_since = self._loop.time()  # when its current step, startup or idle time began
        self._inbox = frames.FrameReader(frames.FromWorker)
        with new_shared_buffer() as shared_buffer:
            self._shared_buffer = SharedBuffer(shared_buffer)
            self.channel = start(shared_buffer)
        self.pid = self.channel.process.pid
        self.exit_status = 0
        self._pidfd = linux_calls.watch_child(self.pid)
        self._loop.add_reader(self.channel.socket.fileno(), self._read)
        self._loop.add_reader(self._pidfd, self._on_exit)

    def glimpse(self) -> Glimpse:
        """Return the progress and output of the guest that is currently running."""
        return self._shared_buffer.glimpse(self.steps[0].number, 1000 * ticks_of(self.pid) // os.sysconf("SC_CLK_TCK"))

    def give_notice(self, step: WorkerStep) -> None:
        """Notify the guest of `step` that it will be stopped."""
        if not self.gone.is_set() and step in self.steps:
            self._shared_buffer.give_notice(step.number)

    def can_run(self, booking: Booking) -> bool:
        may_serve = self.requester in (b"", booking.task.requester)
        return may_serve and self.verdict is None and self.prepared.issuperset(booking.prepared)

    @property
    def idle(self) -> bool:
        return self.ready and not self.steps and self.verdict is None

    def kill(self, verdict: RunStatus) -> None:
        """Kill the process. `verdict` becomes the status of its current step; only the first call's verdict counts."""
        if self.verdict is None:
            self.verdict = verdict
            self.ready = False
            self.channel.kill()

    def _read(self) -> bool:
        """Read and handle pending data from the socket, and return whether there was any."""
        try:
            data = self.channel.socket.recv(frames.READ_BYTES)
        except BlockingIOError:
            return False
        except OSError:
            data = b""
        if data:
            self._handle_data(data)
        else:
            self._loop.remove_reader(self.channel.socket.fileno())
        return bool(data)

    def _handle_data(self, data: bytes) -> None:
        if self.verdict is not None:
            return  # The process is being killed, so its responses are ignored.
        try:
            for frame in self._inbox.feed(data):
                self._on_frame(self, frame)
                if self.verdict is not None:
                    return
        except MalformedBytes:
            self.kill(RunStatus.WORKER_DEATH)

    def _on_exit(self) -> None:
        """Handle the exit of the process: read its remaining messages, reap it, and call `on_gone`."""
        self._loop.remove_reader(self._pidfd)
        os.close(self._pidfd)
        while self.verdict is None and self._read():
            pass
        self._loop.remove_reader(self.channel.socket.fileno())
        self.exit_status = self.channel.end()
        del self._shared_buffer
        self.ready = False
        if self.timer is not None:
            self.timer.cancel()
        self.gone.set()
        self._on_gone(self)
