"""Deletes the rows and blobs that have expired in the expiry index, in one small batch per turn.

Each batch is one save: its blobs are deleted first, and then its rows together with its index pages. After a crash in
between, the same pages expire again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence

from quorate.model.units import Digest
from quorate.node.loop.loop_turn import Turn
from quorate.node.retention.expiry_index import BLOB, ExpiryIndex, Thing

SWEEP_EVERY_MS = 600_000
"""The interval between sweeps, and the delay of the first one. By then a machine has usually set its clock."""


class Sweeper:
    """Deletes a node's expired data, but nothing younger than `keep_days`. `wake` requests another turn.

    The callbacks in `needs` list things that are still in use, however old. `shrinks` maps a kind of row to a callback
    that archives the expired keys before deletion. `leaving` holds the blobs that are being deleted.
    """

    def __init__(self, expiry_index: ExpiryIndex, keep_days: int, wake: Callable[[], None]) -> None:
        self.keep_days = keep_days
        self.needs: list[Callable[[], Iterable[Thing]]] = []
        self.shrinks: dict[str, Callable[[Sequence[bytes], int], None]] = {}
        self.leaving: frozenset[Digest] = frozenset()
        self._expiry_index = expiry_index
        self._wake = wake
        self.is_sweeping = False
        self._saved = asyncio.Event()
        self._saved.set()

    def begin(self) -> None:
        """Start a sweep, which continues in the following turns until nothing is left to delete."""
        self.is_sweeping = True
        self._wake()

    def sweep(self, turn: Turn) -> None:
        """Delete one batch if a sweep is running. Call this last in a turn, after the turn has recorded its uses."""
        if not self.is_sweeping or not self._saved.is_set():
            return
        self._expiry_index.catch_up()
        turn.saves_side_rows = True
        due = self._expiry_index.take_due(self.keep_days)
        if due is None:
            self.is_sweeping = False
            return
        hour, page = due
        for kind, shrink in self.shrinks.items():
            shrink([key for row_kind, key in page.own if row_kind == kind], hour)
        for kind, key in (*page.own, *self._unneeded(page.shared)):
            if kind == BLOB:
                turn.removed.append(Digest(key))
            else:
                self._expiry_index.rows.put(kind, key, None)
        self.leaving = frozenset(turn.removed)
        self._saved.clear()
        turn.after.append(self._resume)

    def _unneeded(self, things: list[Thing]) -> list[Thing]:
        needed = {thing for needs in self.needs for thing in needs()} if things else set()
        self._expiry_index.use((thing for thing in things if thing in needed), self._expiry_index.usual_days)
        return [thing for thing in things if thing not in needed]

    def _resume(self) -> None:
        self.leaving = frozenset()
        self._saved.set()
        self._wake()

    async def until_gone(self, digests: Iterable[Digest]) -> None:
        """Wait until any running deletion of these blobs has finished."""
        if not self.leaving.isdisjoint(digests):
            await self._saved.wait()
