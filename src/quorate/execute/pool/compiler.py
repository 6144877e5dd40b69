"""Compiles a large module in a separate jailed process (`compiler_process`), with limits that scale with its size.

The time limit counts processor time, so a busy machine does not make a module fail. The process cannot write files, so
its output is copied by a thread, which keeps the event loop free.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from typing import IO

import msgspec

from quorate.execute import frames, worker_jail
from quorate.execute.child_process import PYTHON, ChildProcess
from quorate.execute.pool import task_frames
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.worker_count import count_cores
from quorate.execute.wasm.code_cache import ARTEFACT_BYTES_MAX
from quorate.model.runs.trap import RunStatus
from quorate.model.units import KIB, MIB

COMMAND = (*PYTHON, "-m", "quorate.execute.compiler_process")
CPU_S_MAX = 1200.0
WALL_S_PER_CPU_S = 6
"""A frozen process uses no processor time, so a wall-clock limit is needed too."""
DATA_BYTES_MIN, DATA_BYTES_MAX = 1024 * MIB, 4096 * MIB
DATA_BYTES_PER_BYTE = 64
"""The memory allowed for each byte of the module. Compiling Python with its libraries needs 25."""
DATA_BYTES_PER_THREAD = 128 * MIB
"""Each additional thread holds one more function in the compiler's intermediate form."""
REFUSAL_BYTES_MAX = 4 * KIB


class CompileFailed(Exception):
    """A compilation produced no machine code. `is_lasting` means that a retry would fail in the same way."""

    def __init__(self, message: str, status: RunStatus = RunStatus.WORKER_DEATH, *, is_lasting: bool = False) -> None:
        super().__init__(message)
        self.status, self.is_lasting = status, is_lasting


def cpu_s_for(module_bytes: int, settings: PoolSettings) -> float:
    """Return the CPU time limit: `compile_s`, plus as much again per 2 MiB. Threads that share a core use more."""
    return min(CPU_S_MAX, settings.compile_s * (1 + module_bytes / (2 * MIB)))


async def compile_module(
    module: bytes, code: IO[bytes], settings: PoolSettings | None = None, busy_cores: int = 0
) -> None:
    """Compile `module` into the empty read-write file `code`, which the caller seals with `artefacts.seal_file`.

    Raises a UserError for a refused module, CompileFailed, or OSError if the disk is full. Cancellation kills the
    process and waits for it. It uses all cores except `busy_cores`, or only one if the pool's CPU use is throttled.
    """
    settings = settings or PoolSettings()
    worker_jail.require(worker_jail.layers(), settings.minimum)
    cpu_s = cpu_s_for(len(module), settings)
    data_bytes = min(DATA_BYTES_MAX, DATA_BYTES_MIN + DATA_BYTES_PER_BYTE * len(module))
    threads = 1 if settings.governor else max(1, count_cores() - busy_cores)  # `governor` is the CPU throttle
    order = frames.CompileOrder(
        parent=os.getpid(),
        data_bytes=data_bytes + (threads - 1) * DATA_BYTES_PER_THREAD,
        niceness=settings.niceness,
        minimum=settings.minimum,
        cpu_s=cpu_s,
        module_bytes=len(module),
        engine=settings.engine,
        threads=threads,
    )
    child = ChildProcess(COMMAND, dict(settings.environment))
    exchange = asyncio.get_running_loop().run_in_executor(None, _exchange, child, order, module, code)
    try:
        in_time, _ = await asyncio.wait([exchange], timeout=settings.start_s + WALL_S_PER_CPU_S * cpu_s)
    finally:
        child.kill()
        await asyncio.gather(exchange, return_exceptions=True)
    if not in_time:
        raise CompileFailed(
            "compiling timed out, because the compiler got too little processor time", RunStatus.COMPILE_CLOCK
        )
    if exit_status := exchange.result():
        raise _make_error(exit_status, order, code)


def _exchange(child: ChildProcess, order: frames.CompileOrder, module: bytes, code: IO[bytes]) -> int:
    """Send the module, copy the response into `code`, and return the exit status."""
    with contextlib.ExitStack() as ending, contextlib.suppress(ConnectionError):  # the exit status reports it
        ending.callback(child.end)
        child.socket.setblocking(True)
        child.socket.sendall(frames.encode(order))
        child.socket.sendall(module)
        while part := child.socket.recv(MIB):
            if code.tell() + len(part) > ARTEFACT_BYTES_MAX:
                raise CompileFailed(f"the machine code has more than {ARTEFACT_BYTES_MAX // MIB} MiB", is_lasting=True)
            code.write(part)
        code.flush()
    return child.process.returncode


def _make_error(exit_status: int, order: frames.CompileOrder, code: IO[bytes]) -> Exception:
    if exit_status == -signal.SIGPROF:
        took = f"compiling took more than {order.cpu_s:.0f} s of processor time"
        return CompileFailed(took, RunStatus.COMPILE_CLOCK, is_lasting=True)
    if exit_status == -signal.SIGABRT:
        return CompileFailed(f"the compiler gave up; it may use {order.data_bytes // MIB} MiB", is_lasting=True)
    if exit_status == frames.EXIT_REFUSED:
        code.seek(0)
        with contextlib.suppress(msgspec.MsgspecError, UnicodeDecodeError):
            return task_frames.refusal(msgspec.msgpack.decode(code.read(REFUSAL_BYTES_MAX), type=frames.RefusedTask))
    return CompileFailed(f"the compiler ended with status {exit_status}")
