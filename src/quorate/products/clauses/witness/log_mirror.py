"""The witness's append-only copy of the log of an agent (the *office*). A signed checkpoint must cover each entry."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import msgspec

from quorate.errors import BrokenLog, LogForked, TooLarge
from quorate.ledger.storage.event_log import Journal
from quorate.ports import Row, Store
from quorate.products.clauses.audit import tiles
from quorate.products.clauses.audit.signed_checkpoints import TreeHead, checked_head

ENTRY, STANDING = "entry", "log"  # the tables for the entries, and for the checkpoint and any fork
DOWNLOAD_BYTES_MAX = 1 << 28
"""Limits one download, whose entries cannot be verified until all have arrived. It protects the witness's memory."""

FetchTile = Callable[[str], Awaitable[bytes]]


class Fork(msgspec.Struct, frozen=True):
    """Evidence that a log has two histories. `ours` is a signed checkpoint, and `theirs` is another one or the ledger's
    anchor. `proof` (RFC 6962) shows that the longer history had the root `prefix_root` at the size of the shorter one,
    whose root is different."""

    found_in: str  # the source of `theirs`, as messages name it
    ours: str
    theirs: str
    size: int
    prefix_root: bytes
    proof: tuple[bytes, ...]

    def error(self) -> LogForked:
        message = f"{self.found_in} shows different entries among the first {self.size:,} than this witness has seen"
        return LogForked(
            message, field="log", fix="share the evidence in the witness's directory `fork` with the other witnesses"
        )


class History:
    """The copy of the log. `note` is the newest checkpoint. Once `fork` is set, no more entries are accepted."""

    def __init__(self, store: Store, log_key: str) -> None:
        self._store, self._key = store, log_key
        self._tree = tiles.new_tree()
        self._tree.extend([entry for _, entry in store.scan(ENTRY)])
        self.note = store.load(STANDING, b"checkpoint") or b""
        found = store.load(STANDING, b"fork")
        self.fork = msgspec.json.decode(found, type=Fork) if found else None
        if self.note and checked_head(self.note, log_key)[1:] != (len(self), self._tree.root()):
            raise BrokenLog(
                "the witness's copy of the log is damaged",
                field="witness",
                fix="restore the witness's directory from a backup",
            )

    def __len__(self) -> int:
        return len(self._tree)

    def entry(self, index: int) -> bytes:
        found = self._store.load(ENTRY, index.to_bytes(8))
        assert found is not None
        return found

    def require_no_fork(self) -> None:
        if self.fork:
            raise self.fork.error()

    async def follow(self, note: bytes, fetch: FetchTile) -> list[bytes]:
        """Download, store and return the new entries up to this checkpoint. Raise LogForked if there is evidence of a
        fork, and BrokenLog for invalid data that proves nothing."""
        head, old_size = checked_head(note, self._key), len(self)
        if head.size <= old_size:
            await self.compare(head, note.decode(), "the office's checkpoint")
            return []
        self.require_no_fork()
        added = await _fetch_entries(fetch, old_size, head.size)
        self._tree.extend(added)
        try:
            if self._tree.root() == head.root:
                rows = [Row(ENTRY, index.to_bytes(8), entry) for index, entry in enumerate(added, old_size)]
                await self._store.save([*rows, Row(STANDING, b"checkpoint", note)])
                self.note = note
                old_size = head.size
                return added
        finally:
            self._tree.truncate(old_size)
        raise await self._mismatch(head, note, fetch)

    async def compare(self, head: TreeHead, shown: str, found_in: str) -> bool:
        """Return whether this copy is at least as long as `head`. Raise LogForked if their histories differ."""
        self.require_no_fork()
        if head.size > len(self):
            return False
        if self._tree.root(head.size) != head.root:
            raise await self._forked(self._tree, head.size, shown, found_in)
        return True

    async def _mismatch(self, head: TreeHead, note: bytes, fetch: FetchTile) -> LogForked | BrokenLog:
        """Download the whole log to tell a fork from data corrupted in transit, and return the matching error."""
        theirs = tiles.new_tree()
        theirs.extend(await _fetch_entries(fetch, 0, head.size))
        if theirs.root() != head.root or theirs.root(len(self)) == self._tree.root():
            return BrokenLog("the log entries do not match the signed checkpoint", field="log")
        return await self._forked(theirs, len(self), note.decode(), "the office's checkpoint")

    async def _forked(self, longer: Journal, size: int, theirs: str, found_in: str) -> LogForked:
        self.fork = Fork(found_in, self.note.decode(), theirs, size, longer.root(size), longer.growth(size))
        await self._store.save([Row(STANDING, b"fork", msgspec.json.encode(self.fork))])
        return self.fork.error()


async def _fetch_entries(fetch: FetchTile, start: int, stop: int) -> list[bytes]:
    entries: list[bytes] = []
    size_bytes = 0
    for place in tiles.places(tiles.ENTRIES, start, stop):
        bundle = await fetch(place.path)
        size_bytes += len(bundle) + 64 * place.width
        if size_bytes > DOWNLOAD_BYTES_MAX:
            raise TooLarge(
                "the agent's audit log has grown by more than the witness can download at once",
                field="log",
                limit=f"{DOWNLOAD_BYTES_MAX:,} bytes",
            )
        entries += tiles.checked_entries(bundle, place)[max(0, start - place.first) :]
    return entries
