"""Reads the rows of a node's own store, and writes those that need no save of their own."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TypeVar

import msgspec

from quorate.errors import MalformedBytes, WorldError
from quorate.ports import Store

T = TypeVar("T")
NewRows = dict[tuple[str, bytes], bytes | None]


class SideRows:
    """Rows that are written with the next save and never cause one. Until then, they are found in memory. They stay
    when the work that made them fails."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self._waiting: NewRows = {}
        self._saving: list[NewRows] = []

    def put(self, kind: str, key: bytes, value: bytes | None) -> None:
        """Sets a row. None deletes it."""
        self._waiting[kind, key] = value

    def load(self, kind: str, key: bytes) -> bytes | None:
        for rows in (self._waiting, *reversed(self._saving)):
            if (kind, key) in rows:
                return rows[kind, key]
        return self.store.load(kind, key)

    def take(self) -> NewRows:
        """The rows to write with the next save. Call `saved` when they are on disk."""
        rows, self._waiting = self._waiting, {}
        self._saving.append(rows)
        return rows

    def saved(self) -> None:
        """The oldest rows that were taken are on disk."""
        del self._saving[0]


def keys_after(store: Store, kind: str, after: bytes) -> Iterator[bytes]:
    """The keys that follow `after`. Reads one row at a time, for callers that need only a few."""
    while rows := list(store.scan(kind, after=after, limit=1)):
        after = rows[0][0]
        yield after


def beginnings(store: Store, kind: str, size: int) -> Iterator[bytes]:
    """The different first `size` bytes among the keys of a kind, in order. Reads one row for each."""
    after = b""
    while key := next(keys_after(store, kind, after), None):
        yield key[:size]
        after = key[:size] + b"\xff" * len(key)


def own_row(read: Callable[[], T]) -> T:
    """Reads a value from a saved row. Raises WorldError if the row is damaged, because this is always a fault of the
    node's own disk."""
    try:
        return read()
    except (MalformedBytes, msgspec.MsgspecError):
        raise WorldError(
            "a row in the node's database is damaged", field="store", fix="run quorate node restore BACKUP"
        ) from None


def unpack(row: bytes, form: type[T]) -> T:
    """The value that `pack` has made into `row`."""
    return own_row(lambda: msgspec.msgpack.decode(row, type=form))


def pack(value: msgspec.Struct) -> bytes:
    """The stored form of a value. Only this node reads it, in this version; it is never sent or signed."""
    return _encoder.encode(value)


_encoder = msgspec.msgpack.Encoder()
