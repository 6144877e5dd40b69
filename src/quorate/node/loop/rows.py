"""Helpers that encode and read the rows of a node's store, and a buffer for rows that need no save of their own."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TypeVar

import msgspec

from quorate.errors import MalformedBytes, WorldError
from quorate.ports import Store

T = TypeVar("T")
NewRows = dict[tuple[str, bytes], bytes | None]


class SideRows:
    """A buffer of rows that are written with the next save, but never trigger a save. Until then, `load` reads them
    from memory. They are not rolled back when the work that wrote them fails."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self._waiting: NewRows = {}
        self._saving: list[NewRows] = []

    def put(self, kind: str, key: bytes, value: bytes | None) -> None:
        """Set a row, or delete it if `value` is None."""
        self._waiting[kind, key] = value

    def load(self, kind: str, key: bytes) -> bytes | None:
        for rows in (self._waiting, *reversed(self._saving)):
            if (kind, key) in rows:
                return rows[kind, key]
        return self.store.load(kind, key)

    def take(self) -> NewRows:
        """Return the rows to write with the next save. Call `saved` once they are on disk."""
        rows, self._waiting = self._waiting, {}
        self._saving.append(rows)
        return rows

    def saved(self) -> None:
        """Drop the oldest batch that `take` returned, because it is now on disk."""
        del self._saving[0]


def keys_after(store: Store, kind: str, after: bytes) -> Iterator[bytes]:
    """Yield the keys after `after`, reading one row at a time, for callers that need only a few."""
    while rows := list(store.scan(kind, after=after, limit=1)):
        after = rows[0][0]
        yield after


def key_prefixes(store: Store, kind: str, size: int) -> Iterator[bytes]:
    """Yield the distinct key prefixes of `size` bytes in order, reading one row for each."""
    after = b""
    while key := next(keys_after(store, kind, after), None):
        yield key[:size]
        after = key[:size] + b"\xff" * len(key)


def decode_stored(read: Callable[[], T]) -> T:
    """Call `read` to decode a stored row. Raise WorldError if that fails, because the disk is then corrupt."""
    try:
        return read()
    except (MalformedBytes, msgspec.MsgspecError):
        raise WorldError(
            "a row in the node's database is damaged", field="store", fix="run quorate node restore BACKUP"
        ) from None


def unpack(row: bytes, form: type[T]) -> T:
    """Decode a row that `pack` has encoded."""
    return decode_stored(lambda: msgspec.msgpack.decode(row, type=form))


def pack(value: msgspec.Struct) -> bytes:
    """Encode a value for the store. The format is private to this node and version, and is never sent or signed."""
    return _encoder.encode(value)


_encoder = msgspec.msgpack.Encoder()
