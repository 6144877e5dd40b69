"""The limits of proving, and the watchdog that enforces them."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.errors import Interrupted, RunTimeout
from quorate.model.units import MIB

_POLL_S: Final = 0.05


class ProverLimits(NamedTuple):
    """The time and memory that proving may take. Another thread can interrupt the prover by setting `stop`.

    If `native` is false, the shipped WebAssembly prover is used even where `make prover` has built a faster one.
    """

    time_ms: int | None = None
    memory_bytes: int = 4096 * MIB
    stop: threading.Event | None = None
    native: bool = True


def run_with_watchdog(work: Callable[[], bytes], end: Callable[[], None], limits: ProverLimits) -> bytes:
    """Run `work` in another thread and return its result. Raises RunTimeout or Interrupted if `limits` end it early.

    In those cases and on Ctrl-C, this thread calls `end`, which must make `work` return.
    """
    from concurrent.futures import ThreadPoolExecutor, wait  # slow to import, and only proving needs it

    began = time.monotonic()
    with ThreadPoolExecutor(max_workers=1, thread_name_prefix="prover") as pool:
        future = pool.submit(work)
        try:
            while not wait([future], timeout=_POLL_S).done:
                if limits.stop is not None and limits.stop.is_set():
                    raise Interrupted("proving was stopped", field="proof")
                if limits.time_ms is not None and (time.monotonic() - began) * 1000 > limits.time_ms:
                    fix = "allow more time, or prove a shorter run"
                    raise RunTimeout(
                        "generating the proof timed out", field="proof", limit=f"{limits.time_ms} ms", fix=fix
                    )
        finally:
            if not future.done():
                end()
        return future.result()
