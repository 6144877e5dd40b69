"""Prints the output and the log of a run on this machine as they arrive, and the remainder when it ends.

A local run needs no vote of providers, so pipes and files also receive the output live, byte for byte. They cannot
take it back if the run is repeated, so a caller that expects repeats calls `wait_for_end`.
"""

from __future__ import annotations

import codecs
import contextlib
import sys
import threading
from collections.abc import Callable
from hashlib import blake2b

from quorate.cli.terminal import render
from quorate.client.results.remarks import split_off_remarks
from quorate.errors import QuorateError
from quorate.execute.engine import Glimpse, Tail
from quorate.model.units import KIB

GAP = b"\n[...]\n"
"""Marks omitted bytes. The same marker replaces the middle of a truncated log."""
HOLD_S = 1.0
"""Delay of the first output to a pipe. A run that lacks a file usually ends sooner, and can be repeated unnoticed."""


class _Stream:
    """Prints one stream of a running program. `position` is the offset reached, and `last` the last printed bytes."""

    def __init__(self, write: Callable[[bytes], None]) -> None:
        self._write = write
        self.position = 0
        self.last = b""
        self.digest = blake2b()

    def show(self, tail: Tail, *, may_skip: bool) -> None:
        """Print the new bytes in `tail`.

        A program can write so fast that bytes are missed. With `may_skip`, print a gap mark for them; otherwise print
        nothing more until the run ends.
        """
        data = tail.between(self.position, tail.end)
        if tail.end - len(data) > self.position:
            if not may_skip:
                return
            self._write(GAP)
            self.position = tail.end - len(data)
            self.last = b""
        self.add(data[: codecs.utf_8_decode(data, "replace", False)[1]])  # a character may be incomplete

    def add(self, data: bytes) -> None:
        if data:
            self._write(data)
            self.digest.update(data)
            self.position = self.position + len(data)
            self.last = (self.last + data)[-KIB:]

    def rest(self, whole: bytes) -> bytes:
        """Return the part of `whole` that has not been printed.

        Offsets may differ: the middle of a long log is cut out, and a run that reached a limit may have no log at all.
        """
        if whole[: self.position].endswith(self.last) and len(whole) >= self.position:
            return whole[self.position :]
        _, gap, tail = whole.rpartition(GAP)
        _, found, after = tail.rpartition(self.last)
        return after if found else gap + tail


class OutputStreamer:
    """Prints the log of a local run while it runs and, if `with_output` is set, its standard output."""

    def __init__(self, *, with_output: bool) -> None:
        self.mismatch: QuorateError | None = None
        """The error to raise if a repeated run's output differs for a reason other than missing files."""
        self._with_output = self._shows_output = with_output
        self._output = _Stream(render.write_output)
        self._log = _Stream(render.write_log)

        self._lock = threading.Lock()
        self._earlier = False  # whether a pipe has already received output from an earlier run
        self._waits_for_end = False
        self._held: list[Tail] = []
        self._hold = None if sys.stdout.isatty() else threading.Timer(HOLD_S, self.release)

    def show(self, seen: Glimpse) -> None:
        self._log.show(seen.stderr, may_skip=True)
        with self._lock:
            if self._with_output and self._hold is None:
                self._output.show(seen.stdout, may_skip=False)
            elif self._with_output and self._hold and seen.stdout.end:
                if not (self._held or self._waits_for_end):
                    self._hold.start()
                self._add_held(seen.stdout)

    def _add_held(self, tail: Tail) -> None:
        """Keep only the new bytes, because a long run shows the same tail thousands of times."""
        start = self._held[-1].end if self._held else 0
        if tail.end > start:
            self._held.append(Tail(tail.end, tail.between(start, tail.end)))

    def wait_for_end(self) -> None:
        """Disable live output to a pipe, so that it receives only the output of the final or an interrupted run."""
        self._waits_for_end = True

    def release(self) -> None:
        with self._lock, contextlib.suppress(OSError, QuorateError):  # the next write raises it again
            for tail in self._held if self._with_output else ():
                self._output.show(tail, may_skip=False)
            self._hold = None
            self._held = []

    def stop(self) -> None:
        """Stop printing live output because the run has ended. Output that is held back stays unprinted."""
        with self._lock:
            self._with_output = False
            if self._hold:
                self._hold.cancel()

    def again(self) -> None:
        """Prepare for a second run.

        A terminal shows the output again from the start. Output that was sent to a pipe cannot be retracted, so a pipe
        receives only the remainder, when the run ends.
        """
        self._log = _Stream(render.write_log)
        self._earlier = not sys.stdout.isatty()
        if sys.stdout.isatty():
            self._output = _Stream(render.write_output)
            self._with_output = self._shows_output
        elif not self._output.position:
            self._with_output = self._shows_output
            self._held = []
            self._earlier = False
            self._hold = threading.Timer(HOLD_S, self.release)

    def fits(self, output: bytes) -> bool:
        """Return whether `output` begins with what an earlier run has printed."""
        return not self._earlier or blake2b(output[: self._output.position]).digest() == self._output.digest.digest()

    def finish(self, output: bytes = b"", log: bytes = b"", *, with_remarks: bool = True) -> None:
        """Print the rest of the log and the output, and end their last lines so that a note can follow."""
        rest = self._log.rest(log)
        self._log.add(rest if with_remarks else split_off_remarks(rest)[0])
        if self._log.last and not self._log.last.endswith(b"\n"):
            render.note("")
        self._output.add(output[self._output.position :])
        render.end_output(self._output.last, before_notes=True)
