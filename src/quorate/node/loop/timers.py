"""A node's clock, and the timers of its state machines and roles."""

from __future__ import annotations

import asyncio
import contextlib
import heapq
from typing import NamedTuple, TypeAlias

from quorate.model.units import Millis
from quorate.ports import Clock

STALE_TIMERS_MAX = 1_000
TimerKey: TypeAlias = tuple[str, bytes]
"""Identifies a timer by its purpose, such as a kind of state machine, and by the key of the instance."""


class SteadyClock:
    """A millisecond clock that never jumps. It starts at the wall-clock time and then follows the monotonic clock."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._offset = clock.now_ms() - clock.monotonic_ms()

    def now(self) -> Millis:
        return Millis(self._offset + self._clock.monotonic_ms())


class Timers:
    """A priority queue of deadlines by key. Setting a timer replaces the earlier one with the same key."""

    def __init__(self) -> None:
        self._due: dict[TimerKey, Millis] = {}
        self._heap: list[tuple[Millis, TimerKey]] = []

    def set(self, key: TimerKey, due: Millis | None) -> None:
        if due is None:
            self._due.pop(key, None)
        elif self._due.get(key) != due:
            self._due[key] = due
            heapq.heappush(self._heap, (due, key))
            if len(self._heap) > STALE_TIMERS_MAX + 2 * len(self._due):
                # Rebuild the heap, or replaced timers would stay in it until their deadlines, maybe for minutes.
                self._heap = [(when, one) for one, when in self._due.items()]
                heapq.heapify(self._heap)

    def __contains__(self, key: TimerKey) -> bool:
        return key in self._due

    def next(self) -> Millis | None:
        while self._heap and self._due.get(self._heap[0][1]) != self._heap[0][0]:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def pop(self, now: Millis) -> list[TimerKey]:
        keys: list[TimerKey] = []
        if not self._heap or self._heap[0][0] > now:
            return keys
        while (due := self.next()) is not None and due <= now:
            key = heapq.heappop(self._heap)[1]
            del self._due[key]
            keys.append(key)
        return keys


class Alarm(NamedTuple):
    """The single timer of one task."""

    name: str
    timers: Timers

    @property
    def is_set(self) -> bool:
        return (self.name, b"") in self.timers

    def set(self, due: Millis | None) -> None:
        """Set the time at which the task runs next. None cancels the alarm."""
        self.timers.set((self.name, b""), due)


async def wait_for_event(event: asyncio.Event, ms: float) -> None:
    """Wait until `event` is set, or for at most `ms` milliseconds."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(max(1.0, ms) / 1000):
            await event.wait()
