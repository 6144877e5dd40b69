"""A bounded cache in which each row has an owner, so that one heavy user cannot evict the rows of the others."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator
from typing import Generic, TypeVar

Owner = TypeVar("Owner", bound=Hashable)
K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


def _one(value: object) -> int:
    return 1


class FairShareCache(Generic[Owner, K, V]):
    """A cache with a total size of at most `size_max`. On overflow it evicts the oldest rows of the owner that uses the
    most space. `size_of` gives the size of a row, which is 1 by default."""

    def __init__(self, size_max: int, size_of: Callable[[V], int] = _one) -> None:
        self._size_max = size_max
        self._size_of = size_of
        self._rows: dict[K, tuple[Owner, V]] = {}
        self._owned: dict[Owner, dict[K, None]] = {}
        self._sizes: dict[Owner, int] = {}
        self.size = 0

    def __len__(self) -> int:
        return len(self._rows)

    def get(self, key: K) -> V | None:
        row = self._rows.get(key)
        return row[1] if row is not None else None

    def items(self) -> Iterator[tuple[K, V]]:
        return ((key, row[1]) for key, row in self._rows.items())

    def put(self, owner: Owner, key: K, value: V) -> None:
        """Add or update a row. If another owner has a row with the same key, do nothing."""
        known = self._rows.get(key)
        if known is not None and known[0] != owner:
            return
        self._rows[key] = owner, value
        self._owned.setdefault(owner, {})[key] = None
        self._grow(owner, self._size_of(value) - (self._size_of(known[1]) if known else 0))
        while self.size > self._size_max:
            greatest = max(self._sizes, key=self._sizes.__getitem__)
            self.pop(next(iter(self._owned[greatest])))

    def pop(self, key: K) -> V | None:
        row = self._rows.pop(key, None)
        if row is None:
            return None
        owner, value = row
        self._grow(owner, -self._size_of(value))
        del self._owned[owner][key]
        if not self._owned[owner]:
            del self._owned[owner], self._sizes[owner]
        return value

    def _grow(self, owner: Owner, size: int) -> None:
        self._sizes[owner] = self._sizes.get(owner, 0) + size
        self.size += size
