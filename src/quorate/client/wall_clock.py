"""The wall clock of clients and commands. A node has its own, among its ports."""

import time


def now_ms() -> int:
    return time.time_ns() // 1_000_000
