"""Shows the progress of a long transfer on a terminal: the bytes so far, the rate, and an estimate of the time left."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable

from quorate.cli.terminal import render

CLEAR_LINE = "\r\x1b[K"
REDRAW_S = 0.1
ESTIMATE_AFTER_S = 0.5
"""A rate measured over a shorter time is unreliable."""


class TransferMeter:
    """Formats a transfer's progress. The rate is measured from each step's first report, to exclude resumed bytes."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._step = ""
        self._first_s = 0.0
        self._first_bytes = 0

    def describe(self, step: str, done_bytes: int, total_bytes: int) -> str:
        """Return a line such as `sending  1.2 GB of 2 GB, 110 MB/s, about 7 s left`."""
        if step != self._step or done_bytes < self._first_bytes:
            self._step = step
            self._first_s = self._now_s()
            self._first_bytes = done_bytes
        line = f"{step:<{render.NOTE_NAMES}} {render.file_size(done_bytes)} of {render.file_size(total_bytes)}"
        elapsed_s = self._now_s() - self._first_s
        if elapsed_s < ESTIMATE_AFTER_S or not self._first_bytes < done_bytes < total_bytes:
            return line
        bytes_per_s = (done_bytes - self._first_bytes) / elapsed_s
        left_s = max(1, round((total_bytes - done_bytes) / bytes_per_s))
        return f"{line}, {render.file_size(int(bytes_per_s))}/s, about {render.duration(1000 * left_s)} left"


class TransferDisplay:
    """Shows the progress of a transfer in one line on standard error, which is redrawn in place.

    Call it with the step, the bytes done and the total, from any one thread. The line disappears when a step is
    complete and at the end of the `with` block. Nothing is printed into a pipe or with `json`.
    """

    def __init__(self, *, json: bool = False) -> None:
        self._is_enabled = render.wants_motion(sys.stderr) and not json
        self._meter = TransferMeter()
        self._drawn_s: float | None = None

    def __enter__(self) -> TransferDisplay:
        return self

    def __exit__(self, *error: object) -> None:
        self._clear()

    def __call__(self, step: str, done_bytes: int, total_bytes: int) -> None:
        if not self._is_enabled:
            return
        if self._drawn_s is None or time.monotonic() - self._drawn_s >= REDRAW_S:
            self._drawn_s = time.monotonic()
            line = self._meter.describe(step, done_bytes, total_bytes)
            print(CLEAR_LINE + line, end="", file=sys.stderr, flush=True)
        if done_bytes >= total_bytes:
            self._clear()

    def _clear(self) -> None:
        if self._drawn_s is not None:
            self._drawn_s = None
            print(CLEAR_LINE, end="", file=sys.stderr, flush=True)
