"""A small shared memory area through which the pool observes the output and progress of one worker's guest.

The worker copies the guest's output into two ring buffers without sending messages, and the pool reads them on demand.
Endless output thus costs the provider nothing extra, short runs are never read, and the latest line is visible at once.
The pool does not trust the content: whatever the counters hold, it reads at most the two rings.
"""

from __future__ import annotations

import mmap
import time
from collections.abc import Iterator
from contextlib import contextmanager

from quorate.errors import WorldError
from quorate.execute import linux_calls
from quorate.execute.engine import Glimpse, Tail
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.runs.live_log import PROGRESS_MAX, STREAMS, TAIL_BYTES
from quorate.model.units import AMOUNT_MAX

_STEP, _CPU_MS, _PROGRESS, _BEGUN, _DONE, _NOTICE, _FUEL, _FUEL_CPU_MS, _WORDS = 0, 1, 2, 3, 5, 7, 8, 9, 10
"""Indexes of the header's 64-bit words. `_STEP` numbers the current run. `_BEGUN` and `_DONE` have one word per stream:
its length after the write in progress, and after the last completed one. Only the pool writes `_NOTICE`: the number of
the run to stop. `_FUEL` and `_FUEL_CPU_MS` are the fuel and the worker's processor time at the last write."""
_OWN_RATE_AFTER_MS = 250
_HEAD_BYTES = 8 * _WORDS
SHARED_BUFFER_BYTES = _HEAD_BYTES + len(STREAMS) * TAIL_BYTES
_NO_STEP, _NO_PROGRESS = 0, PROGRESS_MAX + 1


@contextmanager
def new_shared_buffer() -> Iterator[int]:
    """Create a shared buffer and yield its descriptor. Its size is sealed, so that reading can never raise SIGBUS."""
    try:
        with open(linux_calls.memfd_create("shared buffer"), "wb", buffering=0) as memory:
            memory.truncate(SHARED_BUFFER_BYTES)
            seals = linux_calls.SEAL_SHRINK | linux_calls.SEAL_GROW | linux_calls.SEAL_SEAL
            linux_calls.add_seals(memory.fileno(), seals)
            yield memory.fileno()
    except OSError as error:
        raise WorldError(f"a worker process cannot be started: {error}", field="worker") from None


class SharedBuffer:
    """The worker's or the pool's mapping of a shared buffer. The caller may close the descriptor after construction."""

    def __init__(self, descriptor: int) -> None:
        memory = memoryview(mmap.mmap(descriptor, SHARED_BUFFER_BYTES))
        self._words = memory[:_HEAD_BYTES].cast("Q")
        self._rings = [memory[at : at + TAIL_BYTES] for at in range(_HEAD_BYTES, SHARED_BUFFER_BYTES, TAIL_BYTES)]

    # The worker's side

    def begin(self, step: int) -> None:
        self.spent(0)
        self._words[_CPU_MS] = self._words[_FUEL_CPU_MS]
        self._words[_PROGRESS] = _NO_PROGRESS
        self._words[_STEP] = step

    def spent(self, fuel: int) -> None:
        self._words[_FUEL_CPU_MS] = time.process_time_ns() // 1_000_000
        self._words[_FUEL] = fuel

    def wrote(self, descriptor: int, data: bytes) -> None:
        """Append the guest's output to the ring of standard output (1) or standard error (2)."""
        stream = descriptor - 1
        end = self._words[_BEGUN + stream] = self._words[_DONE + stream] + len(data)
        ring, kept = self._rings[stream], data[-TAIL_BYTES:]
        at = (end - len(kept)) % TAIL_BYTES
        first = min(len(kept), TAIL_BYTES - at)
        ring[at : at + first] = kept[:first]
        ring[: len(kept) - first] = kept[first:]
        self._words[_DONE + stream] = end

    def progressed(self, per_mille: int) -> None:
        self._words[_PROGRESS] = per_mille

    def has_notice(self, step: int) -> bool:
        return self._words[_NOTICE] == step

    def end(self) -> None:
        """Erase the guest's output, because the next guest may belong to someone else."""
        self._words[_STEP] = _NO_STEP
        for stream, ring in enumerate(self._rings):
            if used := min(self._words[_BEGUN + stream], TAIL_BYTES):
                ring[:used] = bytes(used)
                self._words[_BEGUN + stream] = self._words[_DONE + stream] = 0

    # The pool's side

    def give_notice(self, step: int) -> None:
        self._words[_NOTICE] = step

    def glimpse(self, step: int, worker_cpu_ms: int) -> Glimpse:
        """Return a snapshot of the guest of run number `step`. The worker keeps writing, so the header is read before
        and after the rings, and bytes that may have been overwritten in between are left out."""
        before = self._words.tolist()
        rings = [bytes(ring) for ring in self._rings]
        after = self._words.tolist()
        if not before[_STEP] == after[_STEP] == step:
            return Glimpse()
        stdout, stderr = (_read_tail(ring, before[_DONE + at], after[_BEGUN + at]) for at, ring in enumerate(rings))
        progress = before[_PROGRESS] if before[_PROGRESS] <= PROGRESS_MAX else None
        cpu_ms = max(0, worker_cpu_ms - before[_CPU_MS])
        fuel = _estimate_fuel(after[_FUEL], after[_FUEL_CPU_MS] - after[_CPU_MS], cpu_ms)
        return Glimpse(cpu_ms, progress, stdout, stderr, fuel)


def _estimate_fuel(known: int, known_at_ms: int, cpu_ms: int) -> int:
    """Estimate the fuel used so far. The engine reports fuel only when the guest calls the host, so extrapolate from
    the last report at the guest's own rate, or at the default rate early in the run."""
    rate = known // known_at_ms if known_at_ms >= _OWN_RATE_AFTER_MS else FUEL_PER_CPU_MS
    return min(known + rate * max(0, cpu_ms - known_at_ms), AMOUNT_MAX)


def _read_tail(ring: bytes, done: int, begun: int) -> Tail:
    size = max(0, min(done, TAIL_BYTES - max(0, begun - done)))
    at = done % TAIL_BYTES
    return Tail(min(done, AMOUNT_MAX), (ring[at:] + ring[:at])[TAIL_BYTES - size :])
