"""Snapshots for a new validator, which need not trust the peers that send them.

The hash that the voters signed covers the `CommittedState`, which has the digest of the first chunk, which lists the
digests of the other chunks. Each is verified before it is decoded. A chunk is a list of rows: parts of the state, tiles
of the log, and the archive rows that are still valid. All validators produce identical bytes.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from itertools import chain

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.ledger.storage.archive import ROW_KINDS, TILE_KIND, ignored_from_ms
from quorate.model.nodes.consensus_port_types import SnapshotOffer
from quorate.model.units import DIGEST_BYTES, MIB
from quorate.node.loop.rows import NewRows, pack, unpack
from quorate.node.roles.ledger.block_store import height_key
from quorate.node.roles.validator.app_hash import CommittedState, Offered
from quorate.ports import Row, Store

OFFER, CHUNK, STATE = "offered_snapshot", "offered_chunk", "state"
CHUNK_BYTES = MIB
OFFERS_KEPT = 2
"""The previous snapshot is kept too, because a peer may still be downloading it."""
PAGE_ROWS = 256

_Item = tuple[str, bytes, bytes]


class OfferedSnapshots:
    def __init__(self, store: Store) -> None:
        self._store = store
        self._states = [unpack(row, CommittedState) for _, row in store.scan(OFFER)]

    def offers(self) -> list[SnapshotOffer]:
        points = self._states[-OFFERS_KEPT:]
        return [SnapshotOffer(at.offered.height, at.offered.chunks, at.offered.index, pack(at)) for at in points]

    def chunk(self, height: int, number: int) -> bytes:
        return self._store.load(CHUNK, _chunk_key(height, number)) or b""

    def height_before(self, time_ms: int) -> int:
        """Return the height of the last snapshot before this time, or 0."""
        return max((at.offered.height for at in self._states if at.offered.time_ms < time_ms), default=0)

    async def write(self, height: int, time_ms: int, content: bytes, unsaved: NewRows) -> Offered:
        """Save a snapshot's chunks, one at a time. `unsaved` has the last block's rows, which are not yet stored."""
        parts = ((STATE, b"", content[start : start + CHUNK_BYTES]) for start in range(0, len(content), CHUNK_BYTES))
        rows = (item for kind in ROW_KINDS for item in self._rows(kind, unsaved) if ignored_from_ms(item[2]) > time_ms)
        digests = []
        for chunk in _chunks(chain(parts, self._rows(TILE_KIND, unsaved), rows)):
            digests.append(blob_digest(chunk))
            await self._store.save([Row(CHUNK, _chunk_key(height, len(digests)), chunk)])
        index = b"".join(digests)
        await self._store.save([Row(CHUNK, _chunk_key(height, 0), index)])
        return Offered(height, time_ms, 1 + len(digests), blob_digest(index))

    def add(self, point: CommittedState) -> list[Row]:
        """Offer a snapshot whose chunks are saved. Return the rows that record it and delete the outdated one."""
        self._states.append(point)
        gone = [at.offered for at in self._states[-OFFERS_KEPT - 1 : -OFFERS_KEPT]]
        removals = (Row(CHUNK, _chunk_key(old.height, number), None) for old in gone for number in range(old.chunks))
        return [Row(OFFER, height_key(point.offered.height), pack(point)), *removals]

    def _rows(self, kind: str, unsaved: NewRows) -> Iterator[_Item]:
        new = sorted((key, row) for (of, key), row in unsaved.items() if of == kind and row)
        old = ((key, row) for key, row in self._scan(kind) if (kind, key) not in unsaved)
        return ((kind, key, row) for key, row in heapq.merge(old, new))

    def _scan(self, kind: str) -> Iterator[tuple[bytes, bytes]]:
        after = b""
        while page := [*self._store.scan(kind, after=after, limit=PAGE_ROWS)]:
            yield from page
            after = page[-1][0]


class ArrivingSnapshot:
    """Receives and verifies the chunks of an agreed snapshot. `content` accumulates the ledger state. All other rows
    are saved at once, together with the chunk itself, which this node will also offer."""

    def __init__(self, store: Store, point: CommittedState) -> None:
        self.point = point
        self.content = bytearray()
        self._store = store
        self._digests = point.offered.index
        self._next = 0

    @property
    def is_complete(self) -> bool:
        return self._next == self.point.offered.chunks

    async def take(self, number: int, chunk: bytes) -> bool:
        expected = self._digests[number * DIGEST_BYTES : (number + 1) * DIGEST_BYTES]
        if number != self._next or blob_digest(chunk) != expected:
            return False
        items = msgspec.msgpack.decode(chunk, type=list[_Item]) if number else []
        rows = [Row(*item) for item in items if item[0] != STATE]
        await self._store.save([Row(CHUNK, _chunk_key(self.point.offered.height, number), chunk), *rows])
        self.content += b"".join(part for kind, _, part in items if kind == STATE)
        self._digests += b"" if number else chunk
        self._next += 1
        return True


def _chunks(items: Iterable[_Item]) -> Iterator[bytes]:
    chunk: list[_Item] = []
    size = 0
    for item in items:
        if size >= CHUNK_BYTES:
            yield msgspec.msgpack.encode(chunk)
            chunk, size = [], 0
        chunk.append(item)
        size += len(item[1]) + len(item[2])
    yield msgspec.msgpack.encode(chunk)


def _chunk_key(height: int, number: int) -> bytes:
    return height_key(height) + height_key(number)
