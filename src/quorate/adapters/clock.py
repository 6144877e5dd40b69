"""The system clock. Simulations use a separate virtual clock, which production code never imports."""

from __future__ import annotations

import time

from quorate.model.units import Millis
from quorate.ports import KernelTime

_NANOS_PER_MILLI = 1_000_000
_TIME_ERROR = 5  # what ntp_gettime returns if the clock is not synchronized


class SystemClock:
    """Implements `Clock`. `now_ms` jumps when the system clock is set, but `monotonic_ms` never does."""

    def now_ms(self) -> Millis:
        return Millis(time.time_ns() // _NANOS_PER_MILLI)

    def monotonic_ms(self) -> Millis:
        return Millis(time.monotonic_ns() // _NANOS_PER_MILLI)


def kernel_time() -> KernelTime:
    """Return the boot id, uptime and synchronized time. On systems other than Linux, they are empty or 0."""
    try:
        with open("/proc/sys/kernel/random/boot_id", "rb") as file:
            boot = file.read().strip()
        return KernelTime(boot, time.clock_gettime_ns(time.CLOCK_BOOTTIME) // _NANOS_PER_MILLI, _served_ms())
    except (OSError, AttributeError):
        return KernelTime(b"", 0, 0)


def _served_ms() -> int:
    """Return UTC from ntp_gettime(3), or 0 if the clock is not synchronized, as after it was set by hand."""
    import ctypes

    gettime, result = getattr(ctypes.CDLL(None), "ntp_gettime", None), (ctypes.c_long * 16)()
    return 1000 * int(result[0]) if gettime and 0 <= gettime(result) < _TIME_ERROR else 0
