"""Removes what the expiry index says is due, a small portion in each turn.

A portion is one save: first its blobs go, then its rows together with its pages of the expiry index. After a crash in
between, the same pages are due again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence

from quorate.model.units import Digest
from quorate.node.loop.loop_turn import Turn
from quorate.node.retention.expiry_index import BLOB, ExpiryIndex, Thing

SWEEP_EVERY_MS = 600_000
"""Also the time from the start of a node to its first sweep. By then a machine has usually set its clock."""


class Sweeper:
    """The sweeper of one node. Everything stays for at least `keep_days`. `wake` asks for another turn.

    Each function in `needs` names things that are needed right now, however old they are. `shrinks` has a function for
    each kind of row that leaves something behind; it gets the due keys and their hour. `leaving` has the blobs that
    are being removed."""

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
        """Lets the next turns sweep until nothing is due."""
        self.is_sweeping = True
        self._wake()

    def sweep(self, turn: Turn) -> None:
        """Removes a portion if a sweep is under way. Call it last in a turn, when everything is noted that the turn
        needs."""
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
            shrink([key for of, key in page.own if of == kind], hour)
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
        """Waits while one of these blobs is being removed."""
        if not self.leaving.isdisjoint(digests):
            await self._saved.wait()
