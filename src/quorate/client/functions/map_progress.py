"""Shows the progress of a `map` on standard error."""

from __future__ import annotations

import sys
import time

from quorate.errors import QuorateError

TERMINAL_S, LOG_S = 1.0, 10.0  # seconds between updates, on a terminal and elsewhere


class MapProgress:
    """Updates one line on a terminal. Elsewhere it prints a line periodically, if the map has several jobs (parts)."""

    def __init__(self, name: str, calls: int, *, has_parts: bool, unit: str = "calls") -> None:
        self._unit = unit
        self._name = name
        self._calls = calls
        self._is_terminal = hasattr(sys.stderr, "isatty") and sys.stderr.isatty()
        self._is_wanted = calls > 1 and (has_parts or self._is_terminal)
        self._shown_s = time.monotonic()
        self._line = ""

    @property
    def is_due(self) -> bool:
        return self._is_wanted and time.monotonic() - self._shown_s >= (TERMINAL_S if self._is_terminal else LOG_S)

    def show(self, ended: int) -> None:
        line = f"quorate: {self._name}: {ended:,} of {self._calls:,} {self._unit}"
        if self._is_terminal:
            print(f"\r{line}\x1b[K", end="", file=sys.stderr, flush=True)
        elif line != self._line:
            print(line, file=sys.stderr)
        self._line = line
        self._shown_s = time.monotonic()

    def say(self, line: str) -> None:
        self.clear()
        print(f"quorate: {self._name}: {line}", file=sys.stderr)

    def show_wait(self, cause: QuorateError) -> None:
        self.clear()
        print(f"quorate: {self._name} waits: {cause.message}; fix: {cause.fix}", file=sys.stderr)

    def clear(self) -> None:
        if self._is_terminal and self._line:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)
            self._line = ""
