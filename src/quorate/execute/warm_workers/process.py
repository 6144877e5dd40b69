"""What the process of every warm worker does: it talks to its parent on its standard input, and locks itself in."""

from __future__ import annotations

import contextlib
import os
import re
import resource
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from quorate.execute import frames, jail
from quorate.model.trap import RunStatus
from quorate.model.units import KIB

EXIT_NO_MEMORY = 66
WARM_S = 600
"""How long an idle worker may be used again. Soon after that it ends by itself."""


class WarmWorkerSetup(frames.Frame, frozen=True):
    """How the worker jails itself. It may take `memory_bytes` beside its libraries."""

    parent: int
    memory_bytes: int
    niceness: int


class WarmWorkerEnded(frames.Frame, frozen=True):
    """The end of one run. The first run of a model pays for loading it."""

    status: RunStatus
    output: bytes = b""
    log: bytes = b""
    cpu_ms: int = 0
    memory_peak_bytes: int = 0

    def measured(self, cpu_ns: int) -> WarmWorkerEnded:
        peak_bytes = KIB * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return msgspec.structs.replace(self, cpu_ms=1 + cpu_ns // 10**6, memory_peak_bytes=peak_bytes)


class ToParent:
    def __init__(self, orders: Any) -> None:
        self._orders = msgspec.msgpack.Decoder(orders)
        self._source, self._sink = os.fdopen(0, "rb", closefd=False), os.fdopen(0, "wb", closefd=False)

    def read(self) -> Any:
        signal.setitimer(signal.ITIMER_REAL, 1.1 * WARM_S)  # its signal ends the process
        size = int.from_bytes(self._source.read(frames.PREFIX_BYTES), "little")
        signal.setitimer(signal.ITIMER_REAL, 0)
        if not size:
            os._exit(0)
        return self._orders.decode(self._source.read(size))

    def say(self, message: frames.Frame) -> None:
        self._sink.write(frames.encode(message))
        self._sink.flush()


def locked_in(setup: WarmWorkerSetup) -> tuple[str, ...]:
    with contextlib.suppress(OSError):  # If the machine runs out of memory, the kernel ends this process first.
        Path("/proc/self/oom_score_adj").write_bytes(b"1000")
    libraries_bytes = KIB * int(re.findall(r"VmData:\s+(\d+)", Path("/proc/self/status").read_text())[0])
    data_bytes = libraries_bytes + setup.memory_bytes
    return jail.apply(jail.JailPolicy(data_bytes=data_bytes, parent=setup.parent, niceness=setup.niceness))


def live(serve: Callable[[ToParent], None], orders: Any) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The parent handles an interrupt at the terminal.
    try:
        serve(ToParent(orders))
    except MemoryError:
        os._exit(EXIT_NO_MEMORY)
