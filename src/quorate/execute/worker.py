"""The worker process, which imports what it needs, warms up the engine, jails itself, and runs guests one at a time.

The pool starts it as `python -I -m quorate.execute.worker`, with a socket as standard input and a shared buffer. It may
also inherit read access to the files of a large, already compiled ("prepared") program. It ends when the pool closes
the socket, when it is killed, or when the machine fails during a run. The pool enforces the deadlines. The worker also
sets a kernel alarm, in case the pool itself is suspended.

Inside the jail, nothing can be imported or opened, so even modules that are needed late are imported at the top.
"""

from __future__ import annotations

import gc
import os
import resource
import select
import signal
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

if __name__ == "__main__":
    gc.disable()  # imports create almost no garbage; `main` enables collection again


from quorate.crypto.digests import blob_digest
from quorate.errors import BadContract, InvalidField, QuorateError, UserError
from quorate.execute import frames, worker_jail
from quorate.execute.contracts.runner import CallRunner, LoadedContract, is_contract
from quorate.execute.engine import COMMAND, CONTRACT, REPEAT_TIME_FACTOR, TURN_BYTES, TURN_MS, Limits, RunEnd, Task
from quorate.execute.own_files import OWN_FILES, build_element_task
from quorate.execute.shared_memory_buffer import SharedBuffer
from quorate.execute.wasm.link_check import import_name
from quorate.execute.wasm.machine_code import CODE
from quorate.execute.wasm.settings import ensure_stack
from quorate.execute.wasm.wasi.data_sets import RecentBlocks
from quorate.execute.wasm.wasi.file_content import Mount
from quorate.execute.wasm.wasmtime_engine import CompiledProgram, GuestWorld, HostFault, WasmtimeEngine, wat_to_wasm
from quorate.model.runs.trap import FAILURES
from quorate.model.runs.workspace import files_bytes
from quorate.model.units import Digest

if TYPE_CHECKING:
    from quorate.execute.runtimes.mapped import MappedRuntime

CHANNEL = 0  # the descriptor of the socket to the pool
ALARM_GRACE_S = 2.0
EXIT_HOST_ERROR = 70

_WARM_UP = """(module (memory (export "memory") 1) (table 1 funcref)
  (func (export "run") (result i32) (drop (memory.grow (i32.const 1))) (i32.load (i32.const 8)))
  (func (export "spin") (loop (br 0)))
  (func (export "outside") (drop (i32.load (i32.const -8))))
  (func (export "stop") unreachable)
  (func (export "zero") (drop (i32.div_u (i32.const 1) (i32.const 0)))))"""

_WARM_UP_LINKED = '(module (import "{}" "run" (func (result i32))) (export "run" (func 0)))'
_WARM_UP_LIMITS = Limits(fuel=10**6)


Linked: TypeAlias = tuple[CompiledProgram, dict[Digest, CompiledProgram]]
"""A program and its dependencies."""
SAVE_EVERY_S = 1.0
"""The minimum interval between saves, so that a guest that saves in a tight loop cannot keep the provider busy."""


class SaveSender:
    """Sends the states that the guest of run `number` saves to the pool, and reads the pool's notice to stop."""

    def __init__(
        self, number: int, shared_buffer: SharedBuffer, send: Callable[[frames.Frame], None], now_s: Callable[[], float]
    ) -> None:
        self._number, self._shared_buffer, self._send, self._now_s = number, shared_buffer, send, now_s
        self._next_s = 0.0
        self._is_final = False

    def has_notice(self) -> bool:
        return self._shared_buffer.has_notice(self._number)

    def wants_save(self) -> bool:
        """Return whether a save is due. Only one follows the stop notice, because the provider then ends the run."""
        return not self._is_final and (self.has_notice() or self._now_s() >= self._next_s)

    def take(self, save: RunEnd) -> None:
        self._is_final = self.has_notice()
        self._send(frames.Saved(self._number, save))
        self._next_s = self._now_s() + SAVE_EVERY_S


class PeakMeter:
    """Measures this process's peak resident memory, and is reset before each run (proc(5): clear_refs, VmHWM).

    Both files are opened before the process is jailed. Without /proc, the peak covers the process's whole lifetime.
    """

    def __init__(self) -> None:
        try:
            self._reset = os.open("/proc/self/clear_refs", os.O_WRONLY | os.O_CLOEXEC)
            self._status = os.open("/proc/self/status", os.O_RDONLY | os.O_CLOEXEC)
        except OSError:
            self._reset = self._status = -1

    def reset(self) -> None:
        if self._reset >= 0:
            os.pwrite(self._reset, b"5", 0)

    def peak_bytes(self) -> int:
        if self._status < 0:
            return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
        text = os.pread(self._status, 4096, 0)
        at = text.find(b"VmHWM:")
        return int(text[at + 6 : text.find(b"kB", at)]) * 1024 if at >= 0 else 0


class Worker:
    """Handles the pool's frames. It caches each module's program, or its load error, until the pool sends `Forget`."""

    calls: CallRunner
    shared_buffer: SharedBuffer
    """`main` sets both attributes from the pool's `Setup` before any other frame is handled."""

    def __init__(self, engine: WasmtimeEngine, meter: PeakMeter) -> None:
        self._engine = engine
        self._meter = meter
        self._programs: dict[bytes, CompiledProgram | LoadedContract | QuorateError] = {}
        self._runtimes: dict[bytes, MappedRuntime] = {}
        self._inbox = frames.FrameReader(frames.ToWorker)
        self._waiting: deque[frames.Frame] = deque()
        self._blocks: list[bytes] = []
        self._recent = RecentBlocks()
        self._repeating_number = frames.UNANSWERED
        self._poll = select.poll()
        self._poll.register(CHANNEL, select.POLLIN)

    def serve(self) -> None:
        """Handle frames until the pool closes the socket."""
        while True:
            if not self._waiting or self._poll.poll(0):
                data = os.read(CHANNEL, frames.READ_BYTES)
                if not data:
                    return
                self._accept(data)
            if self._waiting:
                self._handle(self._waiting.popleft())

    def receive_setup(self) -> frames.Setup:
        while not self._waiting:
            self._receive()
        setup = self._waiting.popleft()
        assert isinstance(setup, frames.Setup)
        return setup

    def adopt(self, digest: bytes, files: dict[str, int]) -> None:
        """Map the inherited files of a prepared program. The jail is not active yet, so no guest may run here."""
        # Imported here, so that workers without a prepared program start faster.
        from quorate.execute.runtimes.mapped import MappedRuntime
        from quorate.execute.runtimes.published import runtime_of

        program = self._engine.map(files[CODE])
        if known := runtime_of(digest):
            program = self._engine.as_runtime(program)
            self._runtimes[digest] = MappedRuntime(self._engine, known, files)
        self._programs[digest] = program

    def preload_runtimes(self) -> None:
        """Preload the runtimes now, so that no task is charged the time. This runs guests, so it needs the jail."""
        for digest, runtime in self._runtimes.items():
            program = self._programs[digest]
            assert isinstance(program, CompiledProgram)
            runtime.preload(program)

    def _runner(self, task: Task) -> WasmtimeEngine | MappedRuntime:
        return self._runtimes.get(task.digest, self._engine)

    def _receive(self) -> None:
        """Wait for more bytes from the pool. Exit the process if the pool is gone."""
        data = os.read(CHANNEL, frames.READ_BYTES)
        if not data:
            os._exit(0)
        self._accept(data)

    def _accept(self, data: bytes) -> None:
        for frame in self._inbox.feed(data):
            if isinstance(frame, frames.Withdraw):
                self._withdraw(frame.number)
            elif isinstance(frame, frames.DataBlock):
                self._blocks.append(frame.plaintext)
            else:
                self._waiting.append(frame)

    def _withdraw(self, number: int) -> None:
        for frame in self._waiting:
            if isinstance(frame, frames.RunTask) and frame.number == number:
                self._waiting.remove(frame)
                send(frames.Withdrawn(number))
                return

    def _handle(self, frame: frames.Frame) -> None:
        if isinstance(frame, frames.RunTask):
            self.shared_buffer.begin(frame.number)
            self._run(frame)
            self._recent.forget()
            self.shared_buffer.end()
        elif isinstance(frame, frames.LoadModule):
            self._load(frame)
        elif isinstance(frame, frames.Forget):
            self._programs.pop(frame.digest, None)

    def _load(self, order: frames.LoadModule) -> None:
        artefact = b""
        try:
            if blob_digest(order.module) != order.digest:
                raise HostFault(
                    "the pool sent a module under another digest than that of its bytes to a worker process, which is "
                    "a bug in Quorate"
                )
            program = self._load_program(order)
            self._programs[order.digest] = program
            if isinstance(program, LoadedContract):
                artefact = program.artefact
            elif order.wants_artefact and not order.artefact:
                artefact = self._engine.artefact(program)
        except UserError as error:
            self._programs[order.digest] = error
        if order.number != frames.UNANSWERED:
            send(frames.Loaded(order.number, artefact))

    def _load_program(self, order: frames.LoadModule) -> CompiledProgram | LoadedContract:
        if not order.artefact:
            return self._build_program(order, b"")
        try:
            return self._build_program(order, order.artefact)
        except UserError:
            raise
        except Exception:
            # The artefact (cached machine code) is authentic, but is for another build of the engine, so compile again.
            return self._build_program(order, b"")

    def _build_program(self, order: frames.LoadModule, artefact: bytes) -> CompiledProgram | LoadedContract:
        if is_contract(order.module):
            return self.calls.load(order.module, artefact, wants_artefact=order.wants_artefact and not artefact)
        return self._engine.load(order.module, artefact) if artefact else self._engine.compile(order.module)

    def _run(self, order: frames.RunTask) -> None:
        task = Task(
            id=order.id,
            module=b"",
            digest=Digest(order.digest),
            profile=order.profile,
            entry=order.entry,
            args=order.args,
            stdin=order.stdin,
            world=order.world,
            limits=order.limits,
            given=order.given,
            workspace=order.workspace,
            started_ms=order.started_ms,
        )
        try:
            program = self._programs.get(order.digest)
            if isinstance(program, LoadedContract):
                return send(self._called(order, program, task))
            if order.profile == CONTRACT and isinstance(program, CompiledProgram):
                raise BadContract(
                    "the job calls a contract, but the module declares no contract",
                    field="program",
                    fix="see docs/spec/contract-wasm.md",
                )
            linked = self._find_modules(order)
            if isinstance(linked, frames.RefusedTask):
                return send(linked)
            if isinstance(order, frames.RunBatch):
                return send(self._run_batch(order, linked, task))
            taker = SaveSender(order.number, self.shared_buffer, send, time.monotonic) if order.is_stoppable else None
            run = self._runner(task).run
            on_repeat = partial(self._announce_repeat, order)
            world = GuestWorld(self._data_mounts(order), self.shared_buffer, taker=taker, on_repeat=on_repeat)
            return send(self._run_measured(order.number, lambda: run(linked[0], task, linked[1], world), task))
        except UserError as error:
            return send(frames.refusal_of(order.number, error, error.field))

    def _announce_repeat(self, order: frames.RunTask) -> None:
        """Extend the alarm and the pool's deadline, because a crashed run is repeated to measure its fuel."""
        if self._repeating_number == order.number:
            return
        self._repeating_number = order.number
        left_s, _ = signal.setitimer(signal.ITIMER_REAL, 0)
        signal.setitimer(signal.ITIMER_REAL, left_s + REPEAT_TIME_FACTOR * order.limits.run_ms / 1000)
        send(frames.Repeating(order.number))

    def _data_mounts(self, order: frames.RunTask) -> tuple[Mount, ...]:
        return (partial(self._recent.mount, order.workspace.data, partial(self._fetch_block, order.number)),)

    def _fetch_block(self, number: int, place: int, block: int) -> bytes:
        """Fetch a block of a data set from the pool. Other requests that arrive are queued until the run ends."""
        send(frames.BlockRequest(number, place, block))
        while not self._blocks:
            self._receive()
        return self._blocks.pop()

    def _find_modules(self, order: frames.RunTask) -> Linked | frames.RefusedTask:
        """Return the program and its dependencies, or a refusal if any of them is not a valid module."""
        found: dict[Digest, CompiledProgram] = {}
        for digest in (*order.dependencies, order.digest):
            program = self._programs.get(digest)
            if isinstance(program, LoadedContract):
                program = UserError(
                    "one of the modules is a contract, and a contract cannot be linked with other modules",
                    field="dependencies",
                )
            if isinstance(program, QuorateError):
                field = program.field if digest == order.digest else "dependencies"
                return frames.refusal_of(order.number, program, field)
            if program is None:
                raise HostFault(
                    "the pool named a module that it never sent to this worker process, which is a bug in Quorate"
                )
            found[Digest(digest)] = program
        return found.pop(Digest(order.digest)), found

    def _called(
        self, order: frames.RunTask, contract: LoadedContract, task: Task
    ) -> frames.DoneTask | frames.RefusedTask:
        if order.profile != CONTRACT:
            raise InvalidField(
                f"a contract cannot run with the profile {order.profile}",
                field="profile",
                limit="contract, for a contract",
            )
        if isinstance(order, frames.RunBatch) or order.dependencies:
            error = UserError(
                "a contract must be called by itself: not as an array job, and not with dependencies",
                field="elements",
                limit="1",
            )
            return frames.refusal_of(order.number, error, error.field)
        on_repeat = partial(self._announce_repeat, order)
        return self._run_measured(order.number, lambda: self.calls.run(contract, task, on_repeat), task)

    def _run_measured(self, number: int, run: Callable[[], RunEnd], task: Task) -> frames.DoneTask:
        wall, cpu = self._begin(task.limits.run_ms)
        ended = run()
        self.shared_buffer.end()  # erase the job's output before its result is sent
        cpu, wall = time.process_time_ns() - cpu, time.monotonic_ns() - wall
        signal.setitimer(signal.ITIMER_REAL, 0)
        return frames.DoneTask(
            number, ended.status, ended.exit_code, ended.output, ended.log, ended.fuel_used, ended.guest_memory_bytes,
            self._meter.peak_bytes(), cpu // 1000, wall // 1000, ended.files, ended.removed, ended.symlinks,
        )  # fmt: skip

    def _run_batch(self, order: frames.RunBatch, linked: Linked, task: Task) -> frames.DoneBatch:
        """Run inputs of a batch until its time slice is over. The meters and the alarm are set once for all runs."""
        program, dependencies = linked
        wall, cpu = self._begin(task.limits.run_ms + TURN_MS)
        ends = []
        output_bytes = 0
        until = wall + TURN_MS * 1_000_000
        world = GuestWorld(mounts=self._data_mounts(order), on_repeat=partial(self._announce_repeat, order))
        runner = self._runner(task)
        runs: Iterator[RunEnd]
        if task.profile == COMMAND and task.entry.endswith(OWN_FILES):
            runs = (runner.run(program, build_element_task(task, item), dependencies, world) for item in order.inputs)
        else:
            runs = runner.run_each(program, task, order.inputs, dependencies, world)
        for ended in runs:
            ends.append(ended)
            output_bytes += len(ended.output) + files_bytes(ended.files) + len(ended.log)
            if ended.status in FAILURES or output_bytes >= TURN_BYTES or time.monotonic_ns() >= until:
                break
        cpu, wall = time.process_time_ns() - cpu, time.monotonic_ns() - wall
        signal.setitimer(signal.ITIMER_REAL, 0)
        return frames.DoneBatch(order.number, tuple(ends), self._meter.peak_bytes(), cpu // 1000, wall // 1000)

    def _begin(self, run_ms: int) -> tuple[int, int]:
        """Reset the memory meter, set the alarm, and return the current wall and processor clocks in nanoseconds."""
        self._meter.reset()
        signal.setitimer(signal.ITIMER_REAL, run_ms / 1000 + ALARM_GRACE_S)
        return time.monotonic_ns(), time.process_time_ns()


def send(frame: frames.Frame) -> None:
    rest = memoryview(frames.encode(frame))
    while rest:
        rest = rest[os.write(CHANNEL, rest) :]


def warm_up(engine: WasmtimeEngine) -> None:
    """Trigger each way in which a run can end, so that the engine needs to load nothing inside the jail. A stack
    overflow is left out: it traps as `unreachable` does, and its 8 MiB would stay in memory."""
    module = wat_to_wasm(_WARM_UP)
    digest, program = blob_digest(module), engine.compile(module)
    engine.load(module, engine.artefact(program))
    for entry in ("run", "spin", "outside", "stop", "zero"):
        engine.run(program, Task(id=b"", module=b"", digest=digest, entry=entry, limits=_WARM_UP_LIMITS))
    importer = wat_to_wasm(_WARM_UP_LINKED.format(import_name(digest)))
    task = Task(id=b"", module=b"", digest=blob_digest(importer), limits=_WARM_UP_LIMITS)
    engine.run(engine.compile(importer), task, {digest: program})


def main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The pool handles an interrupt at the terminal.
    gc.freeze()  # so that `gc.collect` below scans only the objects from the warm-up
    try:
        ensure_stack()
        engine = WasmtimeEngine()
        worker = Worker(engine, PeakMeter())
        setup = worker.receive_setup()
        worker.calls = CallRunner(setup.contract_engine)
        worker.shared_buffer = SharedBuffer(setup.shared_buffer)
        os.close(setup.shared_buffer)
        warm_up(engine)
        for digest, files in setup.prepared.items():
            worker.adopt(digest, files)
        gc.collect()
        gc.freeze()
        gc.enable()
        layers = worker_jail.apply(
            worker_jail.JailPolicy(data_bytes=setup.data_bytes, parent=setup.parent, niceness=setup.niceness)
        )
        worker.preload_runtimes()
    except (QuorateError, OSError, ValueError, HostFault) as error:
        send(frames.Unfit(str(error)))
        sys.exit(EXIT_HOST_ERROR)
    send(frames.WorkerReady(layers, engine.version, engine.artefact_kind))
    try:
        worker.serve()
    except BaseException:
        os._exit(EXIT_HOST_ERROR)
    os._exit(0)


if __name__ == "__main__":
    main()
