"""A thread that writes to disk in groups.

Items that arrive during a sync share the next one ("group commit", DeWitt et al., SIGMOD 1984). The event loop is woken
once for each group, because waking it for each item would cost more than the disk.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable, Sequence
from queue import Empty, SimpleQueue
from typing import Any, Generic, NamedTuple, TypeVar

from quorate.errors import QuorateError, WorldError

Item = TypeVar("Item")
Result = TypeVar("Result")

GROUP_ITEMS_MAX = 4096
GROUP_BYTES_MAX = 8 << 20
"""The largest size of a group, so that the first item of a long queue does not wait for the last."""


class _Entry(NamedTuple):
    item: Any
    size: int
    loop: asyncio.AbstractEventLoop
    done: asyncio.Future[Any]


class GroupWriter(Generic[Item, Result]):
    """Passes submitted items to `commit` in groups, in order. `commit` returns a result or an error for each item.

    `rest` is a housekeeping callback, which runs in the same thread after each group's results are delivered. A
    cancelled caller's item is still written. `close` waits for all items, and may be called twice.
    """

    def __init__(
        self,
        name: str,
        commit: Callable[[list[Item]], Sequence[Result | QuorateError]],
        rest: Callable[[], None] = lambda: None,
    ) -> None:
        self._name = name
        self._commit = commit
        self._rest = rest
        self._queue: SimpleQueue[_Entry | None] = SimpleQueue()
        self._closed = False
        self._order = threading.Lock()  # keeps items from being queued after `close`, where they would hang
        # A daemon thread, so that exiting without `close` does not hang. Unacknowledged items may then be lost.
        self._thread = threading.Thread(target=self._work, name=name, daemon=True)
        self._thread.start()

    async def submit(self, item: Item, size: int) -> Result:
        loop = asyncio.get_running_loop()
        done: asyncio.Future[Result] = loop.create_future()
        with self._order:
            if self._closed:
                raise WorldError(f"the {self._name} is closed", field="store")
            self._queue.put(_Entry(item, size, loop, done))
        return await done

    async def close(self) -> None:
        with self._order:
            if not self._closed:
                self._closed = True
                self._queue.put(None)
        await asyncio.to_thread(self._thread.join)

    def _work(self) -> None:
        more = True
        while more:
            group, more = self._next_group()
            if group:
                _deliver(group, self._results(group))
                with contextlib.suppress(Exception):  # housekeeping is tried again after the next group
                    self._rest()
                group.clear()  # otherwise the bytes of this group stay in memory until the next group

    def _next_group(self) -> tuple[list[_Entry], bool]:
        """Wait for an entry, and return a group of the queued entries and whether the writer is still open."""
        entry = self._queue.get()
        group: list[_Entry] = []
        size = 0
        while entry is not None:
            group.append(entry)
            size += entry.size
            if len(group) >= GROUP_ITEMS_MAX or size >= GROUP_BYTES_MAX:
                return group, True
            try:
                entry = self._queue.get_nowait()
            except Empty:
                return group, True
        return group, False

    def _results(self, group: list[_Entry]) -> Sequence[Result | QuorateError]:
        try:
            return self._commit([entry.item for entry in group])
        except Exception as error:  # every error must reach the callers, or they would wait for ever
            return [WorldError(f"the {self._name} failed: {error}", field="store") for _ in group]


def _deliver(group: Sequence[_Entry], results: Sequence[Any]) -> None:
    by_loop: dict[asyncio.AbstractEventLoop, list[tuple[asyncio.Future[Any], Any]]] = {}
    for entry, result in zip(group, results, strict=True):
        by_loop.setdefault(entry.loop, []).append((entry.done, result))
    for loop, answers in by_loop.items():
        with contextlib.suppress(RuntimeError):  # the loop is closed, so nobody waits any more
            loop.call_soon_threadsafe(_settle, answers)


def _settle(answers: Sequence[tuple[asyncio.Future[Any], Any]]) -> None:
    for done, result in answers:
        if done.done():
            continue
        if isinstance(result, QuorateError):
            done.set_exception(result)
        else:
            done.set_result(result)
