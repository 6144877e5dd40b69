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
    """Another thread ends the proving by setting `stop`. Without `native`, the shipped file proves even where
    `make prover` has built a faster program."""

    time_ms: int | None = None
    memory_bytes: int = 4096 * MIB
    stop: threading.Event | None = None
    native: bool = True


def watched(work: Callable[[], bytes], end: Callable[[], None], limits: ProverLimits) -> bytes:
    """Does `work` in a thread, so that this one stays awake for Ctrl-C and for the limits. `end` must make `work`
    return. Raises RunTimeout or Interrupted."""
    from concurrent.futures import ThreadPoolExecutor, wait  # it loads `logging`, which a check does not need

    began = time.monotonic()
    with ThreadPoolExecutor(1, "prover") as pool:
        future = pool.submit(work)
        try:
            while not wait([future], _POLL_S).done:
                if limits.stop is not None and limits.stop.is_set():
                    raise Interrupted("proving was stopped", field="proof")
                if limits.time_ms is not None and (time.monotonic() - began) * 1000 > limits.time_ms:
                    fix = "allow more time, or prove a shorter run"
                    raise RunTimeout("proving took too long", field="proof", limit=f"{limits.time_ms} ms", fix=fix)
        finally:
            if not future.done():
                end()
        return future.result()
