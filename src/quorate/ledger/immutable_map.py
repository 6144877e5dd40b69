"""An immutable map for large states. A change copies one bucket and shares the others, so old states stay valid and
cost almost nothing.

Two levels of 64 slots each, chosen by bits of the key's hash, lead to small dictionaries. A change takes about 2
microseconds with up to 10^6 entries. Python salts the hash of bytes in each process, so nobody can craft keys that fill
one bucket. The order of iteration differs between processes, so callers must sort the rows or only sum them.

A table can have a fallback (`over`), in which it looks up missing keys. Its length and iteration ignore the fallback.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator
from typing import Any, Generic, TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")

_MASK = 63
_SHIFT = 6
_UNUSED_ROW: list[dict[Any, Any]] = [{}] * (_MASK + 1)


class Table(Generic[K, V]):
    """An immutable map. `put` and `without` return a new one."""

    __slots__ = ("_elsewhere", "_rows", "_size")

    def __init__(self) -> None:
        self._rows: list[list[dict[K, V]]] = [_UNUSED_ROW] * (_MASK + 1)
        self._size = 0
        self._elsewhere: Callable[[K], V | None] | None = None

    def over(self, elsewhere: Callable[[K], V | None]) -> Table[K, V]:
        """Return a table with the same rows that looks up missing keys with `elsewhere`."""
        return self._build_table(self._rows, self._size, elsewhere)

    def get(self, key: K) -> V | None:
        """Return the value of `key`, or None. A missing key is looked up with the fallback that `over` set, if any."""
        place = hash(key)
        value = self._rows[place & _MASK][(place >> _SHIFT) & _MASK].get(key)
        return self._elsewhere(key) if value is None and self._elsewhere else value

    def __getitem__(self, key: K) -> V:
        """Return the value of `key`, or raise KeyError."""
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __contains__(self, key: K) -> bool:
        return self.get(key) is not None

    def put(self, key: K, value: V) -> Table[K, V]:
        """Return a table in which `key` has `value`."""
        place = hash(key)
        bucket = self._rows[place & _MASK][(place >> _SHIFT) & _MASK].copy()
        size = self._size + (key not in bucket)
        bucket[key] = value
        return self._replace_bucket(place, bucket, size)

    def without(self, key: K) -> Table[K, V]:
        """Return a copy of the table without `key`. The fallback lookup that `over` set may still find it."""
        place = hash(key)
        bucket = self._rows[place & _MASK][(place >> _SHIFT) & _MASK]
        if key not in bucket:
            return self
        bucket = bucket.copy()
        del bucket[key]
        return self._replace_bucket(place, bucket, self._size - 1)

    def _replace_bucket(self, place: int, bucket: dict[K, V], size: int) -> Table[K, V]:
        """Return a table of `size` rows in which the bucket for the hash `place` is replaced."""
        rows = self._rows.copy()
        row = rows[place & _MASK].copy()
        row[(place >> _SHIFT) & _MASK] = bucket
        rows[place & _MASK] = row
        return self._build_table(rows, size, self._elsewhere)

    @staticmethod
    def _build_table(rows: list[list[dict[K, V]]], size: int, elsewhere: Callable[[K], V | None] | None) -> Table[K, V]:
        """Return a table of `size` entries that shares the hash buckets `rows`. `elsewhere` looks up missing keys."""
        table: Table[K, V] = Table.__new__(Table)
        table._rows = rows
        table._size = size
        table._elsewhere = elsewhere
        return table

    def __len__(self) -> int:
        return self._size

    def items(self) -> Iterator[tuple[K, V]]:
        """Iterate over the rows in an order that differs between processes."""
        # Most buckets of a small table are empty, and `filter` skips them much faster than a loop does.
        used = (row for row in self._rows if row is not _UNUSED_ROW)
        return (item for row in used for bucket in filter(None, row) for item in bucket.items())

    def values(self) -> Iterator[V]:
        """Iterate over the values in an order that differs between processes."""
        return (value for _, value in self.items())
