"""The wall clock for clients and commands. A node does not use it, because its clock is injected."""

import time


def now_ms() -> int:
    return time.time_ns() // 1_000_000
