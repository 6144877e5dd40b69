"""Lets a job wait until its data sets fit into the storage that the provider's operator offers."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable

from quorate.market.slot_waits import TRANSFER_MS
from quorate.model.job_parts.dataset import DataUse, stored_bytes
from quorate.node.node import Node
from quorate.node.roles.provider.data_sets import DataUnavailable

POLL_S = 0.2
NO_STORAGE = "other jobs hold the storage that its data sets need; fix: try again later"


class StorageQueue:
    """Reserves storage for all data sets of a job at once, because two partial reservations could deadlock."""

    def __init__(self, node: Node) -> None:
        self._store = node.data
        self._admitted: dict[bytes, tuple[DataUse, ...]] = {}
        self._finished: set[bytes] = set()

    def list_in_use(self) -> list[DataUse]:
        """Return the sets that must not be evicted."""
        return [use for key, uses in self._admitted.items() if key not in self._finished for use in uses]

    def finish_reading(self, key: bytes) -> None:
        """Let the result of a lease take the room of its data sets. No other job gets that room before it."""
        if key in self._admitted:
            self._finished.add(key)

    def list_admitted(self) -> list[DataUse]:
        """Return the sets of the jobs that have their room."""
        return [use for uses in self._admitted.values() for use in uses]

    @contextlib.asynccontextmanager
    async def reserve(
        self, key: bytes, uses: tuple[DataUse, ...], is_wanted: Callable[[], bool], wait_ms: int
    ) -> AsyncIterator[None]:
        """Hold the room for the sets of a lease. Raises DataUnavailable if it is not free within `wait_ms`."""
        now = asyncio.get_running_loop().time
        began_s = may_fit_s = now()
        while self._must_wait(uses, self.list_admitted()):
            # Running jobs free their room when they end, but a result that nobody fetches keeps it for days.
            if not self._must_wait(uses, ()):
                may_fit_s = now()
            if not is_wanted() or now() >= min(began_s + wait_ms / 1000, may_fit_s + TRANSFER_MS / 1000):
                raise DataUnavailable(NO_STORAGE)
            await asyncio.sleep(POLL_S)
        self._admitted[key] = uses
        try:
            yield
        finally:
            del self._admitted[key]
            self._finished.discard(key)

    def _must_wait(self, uses: tuple[DataUse, ...], others: Iterable[DataUse]) -> bool:
        limit_bytes = self._store.offered_bytes
        if not limit_bytes or _sum_bytes(uses) > limit_bytes:  # the store refuses what can never fit
            return False
        return _sum_bytes([*uses, *others]) + self._store.count_owed_bytes() > limit_bytes


def _sum_bytes(uses: Iterable[DataUse]) -> int:
    """Return the bytes that the sets take on the disk, where jobs share equal ones."""
    return sum(stored_bytes(use.size_bytes) for use in set(uses))
