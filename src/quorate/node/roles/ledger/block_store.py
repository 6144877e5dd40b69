"""Stores a ledger replica's blocks and snapshots, and how far they have been checked and pruned.

Blocks up to the height `base` are deleted, and those up to `checked` are verified and kept for some days. Later blocks
are not verified yet. The blocks after the newest snapshot are replayed at startup.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes, PeerError, WorldError
from quorate.ledger.genesis import genesis_state
from quorate.ledger.state import State
from quorate.ledger.storage.archive import Archive
from quorate.ledger.storage.event_log import Journal
from quorate.ledger.storage.snapshot import SnapshotHead, check_content, load_snapshot, read_head, unpack_snapshot
from quorate.model.network import Genesis
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import DIGEST_BYTES, MIB
from quorate.ports import Row, Store

log = logging.getLogger("quorate.node")

BLOCK, HEAD, PART = "block", "snapshot", "snapshot_part"
SCORE_EVENT = "score_event"
MARKS = ("ledger_marks", b"marks")
PART_BYTES = MIB  # a snapshot is stored in rows of this size


class Marks(msgspec.Struct, frozen=True):
    """The progress of checking and pruning. `base` and `checked` are heights of snapshots, or 0 for the genesis.
    `failed` means that the blocks after `checked` did not reproduce the next snapshot. The *archive* has the ledger's
    rows that never change again; those that expired before `swept_ms` are deleted. No new block may be dated before
    `floor_ms`, because a deleted row would not yet have expired at that time."""

    base: int = 0
    checked: int = 0
    failed: bool = False
    swept_ms: int = 0
    floor_ms: int = 0


def height_key(height: int) -> bytes:
    return height.to_bytes(8, "big")


def history_error(what: str) -> WorldError:
    """Return the fatal error for a ledger store that is inconsistent."""
    return WorldError(what, field="ledger history", fix="restore the sequencer's store.db from a copy")


class LedgerRecords:
    """Reads and writes the rows of one ledger. `own` are further keys, not in the genesis, that may sign snapshots."""

    def __init__(self, store: Store, genesis: Genesis, *own: KeyBundle) -> None:
        self._own = own
        self.store = store
        self.archive = Archive(store.load)
        self.marks = _read_marks(store.load(*MARKS))
        self._genesis = genesis
        self._first_event = 0, 0

    async def mark(self, rows: Sequence[Row] = (), **changes: int) -> None:
        """Update the marks in memory immediately, and save them together with `rows`."""
        self.marks = msgspec.structs.replace(self.marks, **changes)
        data = msgspec.msgpack.encode(self.marks)
        await self.store.save([*rows, Row(*MARKS, blob_digest(data) + data)])

    def block(self, height: int) -> bytes:
        row = self.store.load(BLOCK, height_key(height))
        if row is None:
            raise history_error(f"block {height} is missing")
        return row

    def first_event(self) -> int:
        """Return the log index from which this store has every event that changes a score."""
        if not self.marks.base:
            return 0
        if self._first_event[0] != self.marks.base:
            self._first_event = self.marks.base, self.ledger_of(self.head(self.marks.base))[0].events
        return self._first_event[1]

    def heights(self, after: int = 0) -> Iterator[int]:
        """Return the heights of the snapshots, oldest first."""
        return (int.from_bytes(key, "big") for key, _ in self.store.scan(HEAD, after=height_key(after)))

    def head(self, height: int) -> SnapshotHead:
        """Return the header of a snapshot. Raise PeerError unless this ledger has signed it for this height."""
        head = read_head(self.store.load(HEAD, height_key(height)) or b"", self._genesis, *self._own)
        if head.height != height:
            raise MalformedBytes(
                f"the stored ledger snapshot is for another block ({head.height}) than the one that it is filed under",
                field="height",
                limit=str(height),
            )
        return head

    def content(self, head: SnapshotHead) -> bytes:
        """Return a snapshot's content. Raise PeerError if it is corrupt or belongs to another history."""
        block = self.store.load(BLOCK, height_key(head.height))
        if block is not None and blob_digest(block) != head.block:
            raise MalformedBytes(
                "the ledger snapshot belongs to a different history, because the store has another block at this "
                "height",
                field="block",
            )
        keys = (_part_key(head.height, start) for start in range(0, head.content_bytes, PART_BYTES))
        content = b"".join(self.store.load(PART, key) or b"" for key in keys)
        check_content(head, content)
        return content

    def ledger_of(self, head: SnapshotHead) -> tuple[State, Journal]:
        """Load the ledger from a snapshot. Raise PeerError if the snapshot is unusable."""
        return load_snapshot(head, self.content(head), self._genesis, self.archive)

    def ledger_at(self, height_max: int) -> tuple[State, Journal]:
        """Load the newest valid snapshot up to `height_max`. Fall back to the genesis if no block was pruned."""
        for height in reversed([height for height in self.heights() if self.marks.base <= height <= height_max]):
            try:
                return self.ledger_of(self.head(height))
            except PeerError as error:
                log_refused(height, error)
        if self.marks.base:
            raise history_error(f"no valid snapshot is left, and the blocks up to {self.marks.base} have been deleted")
        return genesis_state(self._genesis, self.archive), Journal(self.archive.tile)

    async def add(self, height: int, head: bytes, content: bytes) -> None:
        """Save a snapshot atomically."""
        await self.store.save(snapshot_rows(height, head, content))

    def state_in(self, content: bytes) -> State:
        return unpack_snapshot(content, self._genesis, self.archive)[0]

    def removal(self, height: int) -> Iterator[Row]:
        """Yield the rows that delete a snapshot."""
        yield Row(HEAD, height_key(height), None)
        for key, _ in self.store.scan(PART, after=height_key(height)):
            if not key.startswith(height_key(height)):
                return
            yield Row(PART, key, None)


def snapshot_rows(height: int, head: bytes, content: bytes) -> list[Row]:
    starts = range(0, len(content), PART_BYTES)
    parts = (Row(PART, _part_key(height, start), content[start : start + PART_BYTES]) for start in starts)
    return [Row(HEAD, height_key(height), head), *parts]


def log_refused(height: int, error: PeerError) -> None:
    log.error("the snapshot after block %d was rejected: %s", height, error)


def _part_key(height: int, start: int) -> bytes:
    return height_key(height) + start.to_bytes(8, "big")


def _read_marks(row: bytes | None) -> Marks:
    if row is None:
        return Marks()
    if blob_digest(row[DIGEST_BYTES:]) != row[:DIGEST_BYTES]:
        raise history_error("the database row that records which blocks were verified is damaged")
    return msgspec.msgpack.decode(row[DIGEST_BYTES:], type=Marks)
