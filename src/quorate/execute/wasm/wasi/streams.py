"""The streams of a guest: input, output, log, `/dev/null` and `/dev/progress`."""

from __future__ import annotations

from contextlib import suppress
from typing import Protocol

from quorate.execute.engine import Task
from quorate.execute.wasm.wasi.abi import STDERR, STDIN, STDOUT, Right
from quorate.execute.wasm.wasi.meter import FuelMeter, GuestStopped
from quorate.model.runs.trap import RunStatus

NULL, PROGRESS = 3, 4
LOG_GAP = b"\n[...]\n"  # marks where the middle of a long log was dropped
PERMILLE_MAX = 1_000
_READS, _WRITES = Right.OF_STREAM & ~Right.WRITE, Right.OF_STREAM & ~Right.READ
STREAM_RIGHTS = {STDIN: _READS, STDOUT: _WRITES, STDERR: _WRITES, NULL: Right.OF_STREAM, PROGRESS: _WRITES}
DEVICES = {b"null": NULL, b"progress": PROGRESS, b"stderr": STDERR, b"stdin": STDIN, b"stdout": STDOUT}


class GuestListener(Protocol):
    """Observes a running guest. It cannot change the outcome: it costs no fuel, and its exceptions are ignored."""

    def wrote(self, stream: int, data: bytes, /) -> None:
        """Report a write to `stream`, 1 for the output or 2 for the log, even if the log has no room for it."""

    def progressed(self, permille: int, /) -> None: ...

    def spent(self, fuel: int, /) -> None:
        """Report the total fuel that the guest had used at its latest write."""


class GuestStreams:
    def __init__(self, task: Task, meter: FuelMeter, listener: GuestListener | None) -> None:
        self._meter = meter
        self._stdin = task.stdin
        self._limits = task.limits
        self._listener = listener
        self._read_bytes = 0
        self.output = bytearray()
        self.log = bytearray()

    def feed(self, stdin: bytes) -> None:
        self._stdin, self._read_bytes = stdin, 0

    def read(self, stream: int, size: int) -> bytes:
        data = self._stdin[self._read_bytes : self._read_bytes + size] if stream == STDIN else b""
        self._read_bytes += len(data)
        return data

    def write(self, stream: int, data: bytes) -> None:
        if stream == STDOUT:
            if len(self.output) + len(data) > self._limits.output_bytes:
                raise GuestStopped(RunStatus.OUTPUT_LIMIT)
            self.output += data
        elif stream == STDERR:
            self._add_to_log(data)
        if self._listener is not None:
            with suppress(Exception):
                _notify(self._listener, stream, data)
                self._listener.spent(self._meter.fuel_used)

    def remark(self, text: str) -> None:
        """Append a message from Quorate to the log, as its own line."""
        start = "\n" if self.log and not self.log.endswith(b"\n") else ""
        line = f"{start}quorate: {text}\n".encode()[: self._limits.log_bytes]
        self._add_to_log(line, len(line))

    def _add_to_log(self, data: bytes, tail_bytes_min: int = 0) -> None:
        """Append to the log. If it is full, drop its middle, because the end shows why a program failed."""
        self.log += data
        room = self._limits.log_bytes
        if len(self.log) > room:
            head = min(room // 2, room - tail_bytes_min)
            del self.log[head : head + len(self.log) - room]
            if head > len(LOG_GAP):
                self.log[head - len(LOG_GAP) : head] = LOG_GAP


def _notify(listener: GuestListener, stream: int, data: bytes) -> None:
    if stream in (STDOUT, STDERR):
        listener.wrote(stream, data)
    elif stream == PROGRESS:
        # A buffered writer may send several numbers at once.
        words = data[-32:].split()
        if words and words[-1].isdigit() and int(words[-1]) <= PERMILLE_MAX:
            listener.progressed(int(words[-1]))
