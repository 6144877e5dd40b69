"""Compiles a large module in a jailed process of its own (`compiler_process`), with time and memory by its size.

The clock counts processor time, so a busy machine does not make a module fail. The process cannot write files: a thread
copies its output, and the event loop stays free.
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
"""A process that is halted uses no processor time, so it needs a wall clock too."""
DATA_BYTES_MIN, DATA_BYTES_MAX = 1024 * MIB, 4096 * MIB
DATA_BYTES_PER_BYTE = 64
"""Python with its libraries needs 25."""
DATA_BYTES_PER_THREAD = 128 * MIB
"""Each further thread holds one more function in the compiler's own form."""
REFUSAL_BYTES_MAX = 4 * KIB


class CompileFailed(Exception):
    """A compilation ended without machine code. `is_lasting` says that another try would end the same way."""

    def __init__(self, message: str, status: RunStatus = RunStatus.WORKER_DEATH, *, is_lasting: bool = False) -> None:
        super().__init__(message)
        self.status, self.is_lasting = status, is_lasting


def cpu_s_for(module_bytes: int, settings: PoolSettings) -> float:
    """The pool's compile clock, and as much again for each 2 MiB. Threads that share a core count more time."""
    return min(CPU_S_MAX, settings.compile_s * (1 + module_bytes / (2 * MIB)))


async def compile_module(
    module: bytes, code: IO[bytes], settings: PoolSettings | None = None, busy_cores: int = 0
) -> None:
    """Writes the machine code of `module` into the empty file `code`, which is open for reading and writing. Seal it
    with `artefacts.seal_file`. Raises a UserError for a refused module, CompileFailed, and OSError if the disk is full.
    If it is cancelled, it kills the process and returns once that is gone. It uses all cores but the `busy_cores`, and
    only one on a machine that is held to a share of a core."""
    settings = settings or PoolSettings()
    worker_jail.require(worker_jail.layers(), settings.minimum)
    cpu_s = cpu_s_for(len(module), settings)
    data_bytes = min(DATA_BYTES_MAX, DATA_BYTES_MIN + DATA_BYTES_PER_BYTE * len(module))
    threads = 1 if settings.governor else max(1, count_cores() - busy_cores)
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
        raise _fault(exit_status, order, code)


def _exchange(child: ChildProcess, order: frames.CompileOrder, module: bytes, code: IO[bytes]) -> int:
    """Sends the module, copies the answer into `code`, and returns the exit status."""
    with contextlib.ExitStack() as ending, contextlib.suppress(ConnectionError):  # the exit status says why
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


def _fault(exit_status: int, order: frames.CompileOrder, code: IO[bytes]) -> Exception:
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
