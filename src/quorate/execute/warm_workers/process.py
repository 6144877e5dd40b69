"""The messages and the jail shared by all warm workers, which are processes that keep a model or a function loaded."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from quorate.execute import frames, worker_jail
from quorate.execute.parent_channel import ToParent
from quorate.model.runs.trap import RunStatus
from quorate.model.units import KIB

if sys.platform != "win32":  # a client on Windows imports this module, but never runs a job
    import resource

WARM_S = 600
"""How long an idle worker may be reused. It exits by itself soon afterwards."""


class WarmWorkerSetup(frames.Frame, frozen=True):
    """The settings with which a worker jails itself. It may use `memory_bytes` in addition to its libraries."""

    parent: int  # the parent's process id
    memory_bytes: int
    niceness: int
    gpu_devices: tuple[str, ...] = ()


class WarmWorkerEnded(frames.Frame, frozen=True):
    """The result of one run. The first run of a model is also billed for loading it."""

    status: RunStatus
    output: bytes = b""
    log: bytes = b""
    cpu_ms: int = 0
    memory_peak_bytes: int = 0
    billed_ms: int | None = None  # the time to bill, if the function states it itself
    is_confirmed: bool = False  # the function's `check` accepted an expected output, which was not recomputed

    def measured(self, cpu_ns: int) -> WarmWorkerEnded:
        peak_bytes = KIB * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return msgspec.structs.replace(self, cpu_ms=1 + cpu_ns // 10**6, memory_peak_bytes=peak_bytes)


class OutOfMemory(frames.Frame, frozen=True):
    """A worker's last message if memory runs out. Its exit status would only reach the process that forked it."""


def enter_jail(setup: WarmWorkerSetup) -> tuple[str, ...]:
    worker_jail.die_first_without_memory()
    libraries_bytes = KIB * int(re.findall(r"VmData:\s+(\d+)", Path("/proc/self/status").read_text())[0])
    data_bytes = libraries_bytes + setup.memory_bytes
    policy = worker_jail.JailPolicy(data_bytes=data_bytes, parent=setup.parent, niceness=setup.niceness)
    return worker_jail.apply_for_gpu(policy, setup.gpu_devices) if setup.gpu_devices else worker_jail.apply(policy)


def live(serve: Callable[[ToParent], None], orders: Any) -> None:
    last, unread = frames.encode(OutOfMemory()), [bytearray(frames.READ_BYTES)]
    try:
        serve(ToParent(orders, 1.1 * WARM_S))
    except MemoryError:
        os.write(0, last)
        while os.readv(0, unread):  # stay alive: the parent may still be sending, and measures usage before it kills
            pass
        os._exit(1)
