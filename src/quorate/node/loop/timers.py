"""The clock of a node, and the timers of its machines and roles."""

from __future__ import annotations

import asyncio
import contextlib
import heapq
from typing import NamedTuple, TypeAlias

from quorate.model.units import Millis
from quorate.ports import Clock

STALE_TIMERS_MAX = 1_000
TimerKey: TypeAlias = tuple[str, bytes]
"""What a timer is for, for example a kind of machine, and which one."""


class SteadyClock:
    """A clock in milliseconds that never jumps while the process runs. It starts at civil time and continues with
    monotonic time."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._offset = clock.now_ms() - clock.monotonic_ms()

    def now(self) -> Millis:
        return Millis(self._offset + self._clock.monotonic_ms())


class Timers:
    """The time of each next tick. Setting a timer replaces the earlier one."""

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
                # Replaced timers would otherwise stay in the heap until their time comes, which may be minutes.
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
        """Sets when the task is due next; None switches the alarm off."""
        self.timers.set((self.name, b""), due)


async def set_within(event: asyncio.Event, ms: float) -> None:
    """Waits until the event is set, or the time is over."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(max(1.0, ms) / 1000):
            await event.wait()
