"""One worker process, as the pool handles it: it starts with almost nothing, talks in frames, and can always be
killed.

The worker inherits its socket, its shared buffer, the files of the program that it is prepared for, an empty
environment and a working folder that is already removed. The pool notices its end through its process descriptor
(pidfd) and reaps it. Only then does it report the worker as gone.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import weakref
from collections import OrderedDict, deque
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from quorate.errors import MalformedBytes, QuorateError, WorldError
from quorate.execute import frames, linux_calls
from quorate.execute.engine import Execution, Glimpse, Task
from quorate.execute.pool.halts import ticks_of
from quorate.execute.shared_buffer import SharedBuffer, new_shared_buffer
from quorate.model.dataset import block_count
from quorate.model.trap import RunStatus
from quorate.model.units import MIB

ENVIRONMENT_DEFAULT = {"LANG": "C.UTF-8", "TZ": "UTC", "PATH": "/usr/bin:/bin"}
COMMAND_DEFAULT = (sys.executable, "-I", "-B", "-m", "quorate.execute.worker")
SEND_BUFFER_BYTES = MIB


class PreparedFiles:
    """The verified files of one program: descriptors that can only read, by name. They are closed when nothing refers
    to this object any more."""

    def __init__(self, descriptors: Mapping[str, int]) -> None:
        self.descriptors = dict(descriptors)
        for descriptor in descriptors.values():
            weakref.finalize(self, os.close, descriptor)


class ChildSettings(NamedTuple):
    data_bytes: int
    niceness: int
    contract_engine: str
    environment: Mapping[str, str] = ENVIRONMENT_DEFAULT
    command: tuple[str, ...] = COMMAND_DEFAULT
    prepared: Mapping[bytes, PreparedFiles] = {}


class Booking:
    """One task in the pool. `outcome` gets its Execution, or the UserError if the task is refused."""

    __slots__ = ("data_blocks", "fault", "has_another_try", "outcome", "prepared", "preparing", "serial", "task")

    def __init__(self, task: Task, serial: int, outcome: asyncio.Future[Execution]) -> None:
        self.has_another_try = True  # used if its worker is halted
        self.task = task
        self.serial = serial
        self.outcome = outcome
        self.data_blocks = [block_count(data.size_bytes) for data in task.workspace.data]
        self.fault: Exception | None = None  # why a block of a data set did not come
        self.preparing: asyncio.Task[None] | None = None
        self.prepared: dict[bytes, PreparedFiles] = {}  # what its worker must have inherited


class WorkerStep:
    """One thing that a worker was asked to do. Steps are done in order, and the clock of a step starts when it becomes
    the first.

    `booking` is None if the step was withdrawn, or if it is a compilation for which no task waits. `needs` has the
    modules that the worker must keep until this step is done.
    """

    __slots__ = ("artefact_key", "booking", "digest", "limit_s", "loads", "needs", "number")

    def __init__(self, number: int, booking: Booking | None, digest: bytes, limit_s: float) -> None:
        self.number = number
        self.booking = booking
        self.digest = digest
        self.limit_s = limit_s
        self.loads = False
        self.needs = frozenset((digest,) if booking is None else (module.digest for module in booking.task.modules))
        self.artefact_key = b""  # under which the compiled code is kept, if it is


class Child:
    """A worker process and its unfinished steps."""

    def __init__(
        self, settings: ChildSettings, on_frame: Callable[[Child, frames.Frame], None], on_gone: Callable[[Child], None]
    ):
        self.steps: deque[WorkerStep] = deque()
        self.modules: OrderedDict[bytes, int] = OrderedDict()
        self.prepared = frozenset(settings.prepared)
        self.layers: tuple[str, ...] = ()
        self.engine_version = ""
        self.artefact_kind = ""
        self.ready = False
        self.ever_ready = False
        self.fault: QuorateError | None = None
        self.verdict: RunStatus | None = None
        self.feeding: asyncio.Task[None] | None = None
        self.halted = False
        self.runs_sent = 0
        self.requester = b""  # empty while the worker is unused
        self.timer: asyncio.TimerHandle | None = None
        self.timer_due = 0.0
        self.gone = asyncio.Event()
        self._on_frame, self._on_gone = on_frame, on_gone
        self._loop = asyncio.get_running_loop()
        self.head_since = self._loop.time()
        self._inbox = frames.FrameReader(frames.FromWorker)
        self._unsent = bytearray()
        with new_shared_buffer() as shared_buffer:
            self._shared_buffer = SharedBuffer(shared_buffer)
            self._socket, self._process = _start(settings, shared_buffer)
        self._pidfd = linux_calls.pidfd_open(self._process.pid)
        self._loop.add_reader(self._socket.fileno(), self._readable)
        self._loop.add_reader(self._pidfd, self._ended)
        inherited = {digest: files.descriptors for digest, files in settings.prepared.items()}
        self.send(
            frames.Setup(
                os.getpid(), settings.data_bytes, settings.niceness, settings.contract_engine, inherited, shared_buffer
            )
        )

    def glimpse(self) -> Glimpse:
        """What the guest of the present step has done so far."""
        return self._shared_buffer.glimpse(self.steps[0].number, 1000 * ticks_of(self.pid) // os.sysconf("SC_CLK_TCK"))

    def give_notice(self, step: WorkerStep) -> None:
        """Lets the guest of `step` see that it will be stopped."""
        if not self.gone.is_set() and step in self.steps:
            self._shared_buffer.give_notice(step.number)

    def can_run(self, booking: Booking) -> bool:
        may_serve = self.requester in (b"", booking.task.requester)
        return may_serve and self.verdict is None and self.prepared.issuperset(booking.prepared)

    @property
    def pid(self) -> int:
        return self._process.pid

    @property
    def idle(self) -> bool:
        return self.ready and not self.steps and self.verdict is None

    @property
    def unsent_bytes(self) -> int:
        return len(self._unsent)

    @property
    def exit_status(self) -> int:
        """The return code of the ended process. It is negative if a signal ended the process."""
        return self._process.returncode or 0

    def send(self, *orders: frames.Frame) -> None:
        """Sends all orders together, so that the worker wakes up only once. What the socket does not accept now is sent
        later."""
        data = b"".join(map(frames.encode, orders))
        if self._unsent:
            self._unsent += data
            return
        sent = self._try_send(data)
        if sent < len(data):
            self._unsent += data[sent:]
            self._loop.add_writer(self._socket.fileno(), self._writable)

    def kill(self, verdict: RunStatus) -> None:
        """Kills the process. `verdict` becomes the status of its present step. If it is called twice, the first verdict
        counts."""
        if self.verdict is None:
            self.verdict = verdict
            self.ready = False
            self._process.kill()

    def _try_send(self, data: bytes | bytearray) -> int:
        try:
            return self._socket.send(data)
        except BlockingIOError:
            return 0
        except OSError:
            return len(data)  # The process has ended, and the pool will be notified soon.

    def _writable(self) -> None:
        del self._unsent[: self._try_send(self._unsent)]
        if not self._unsent:
            self._loop.remove_writer(self._socket.fileno())

    def _readable(self) -> None:
        try:
            data = self._socket.recv(frames.READ_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self._loop.remove_reader(self._socket.fileno())
            return
        self._take(data)

    def _take(self, data: bytes) -> None:
        if self.verdict is not None:
            return  # The process is being killed, so its answers no longer count.
        try:
            for frame in self._inbox.feed(data):
                self._on_frame(self, frame)
                if self.verdict is not None:
                    return
        except MalformedBytes:
            self.kill(RunStatus.WORKER_DEATH)

    def _ended(self) -> None:
        """Handles the end of the process: reads what it sent before, reaps it and reports it."""
        self._loop.remove_reader(self._pidfd)
        os.close(self._pidfd)
        while self.verdict is None:
            try:
                data = self._socket.recv(frames.READ_BYTES)
            except OSError:
                break
            if not data:
                break
            self._take(data)
        self._process.wait()
        self._loop.remove_reader(self._socket.fileno())
        self._loop.remove_writer(self._socket.fileno())
        self._socket.close()
        del self._shared_buffer
        self.ready = False
        if self.timer is not None:
            self.timer.cancel()
        self.gone.set()
        self._on_gone(self)


def _start(settings: ChildSettings, shared_buffer: int) -> tuple[socket.socket, subprocess.Popen[bytes]]:
    prepared = [number for files in settings.prepared.values() for number in files.descriptors.values()]
    try:
        folder = tempfile.mkdtemp(prefix="quorate-worker-")
        try:
            ours, process = spawn(settings.command, settings.environment, folder, (shared_buffer, *prepared))
        finally:
            os.rmdir(folder)
    except OSError as fault:
        raise WorldError(f"a worker process cannot be started: {fault}", field="worker") from None
    ours.setblocking(False)
    return ours, process


def worker_sockets() -> tuple[socket.socket, socket.socket]:
    ends = socket.socketpair()
    for end in ends:
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
    return ends


def spawn(
    command: Sequence[str], environment: Mapping[str, str], folder: str = "/", inherited: Sequence[int] = ()
) -> tuple[socket.socket, subprocess.Popen[bytes]]:
    """Starts a worker of any kind. Its standard input is the other end of the socket. Raises OSError."""
    ours, theirs = worker_sockets()
    with theirs, contextlib.ExitStack() as undo:
        undo.callback(ours.close)
        process = subprocess.Popen(
            command,
            stdin=theirs.fileno(),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env=dict(environment),
            cwd=folder,
            close_fds=True,
            pass_fds=inherited,
        )
        undo.pop_all()
    return ours, process
