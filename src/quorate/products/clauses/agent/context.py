"""The context that all parts of an agent share: keys, client, store, journal and clock."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from quorate.client.client import Client
from quorate.crypto.signing import Identity
from quorate.errors import DiskFull
from quorate.home.trust_store import TrustStore
from quorate.model.history.anchor import Anchored
from quorate.model.signing.identity import KeyBundle
from quorate.ports import Clock, Folder, Row, Store
from quorate.products.clauses.audit.attachments import LogFiles
from quorate.products.clauses.rules.log_entries import Entry, entry_bytes, entry_of
from quorate.texts.signed import Resolver

LEAP_MS = 300_000
"""A larger difference between clocks is a jump, not drift."""

log = logging.getLogger("quorate.agent")

ENTRIES, SIZE = "entry", "entries"
FULL_DISK_AGAIN_S = 2.0


class AgentContext:
    """The shared resources of an agent. `folder` is its directory. `client` has the keys of `owner`, and is the only
    access to jobs and the ledger. Write to `store` only through `journal`."""

    def __init__(
        self, folder: Path, client: Client, store: Store, clock: Clock, opened: Callable[[Path], Folder]
    ) -> None:
        self.folder = folder
        self.client = client
        self.store = store
        self.clock = clock
        self.owner: Identity = client.proposer.draw_verifier.identity
        self.network = client.parties.network
        self.journal = AgentJournal(store)
        self.draw = client.proposer.draw
        self.resolve: Resolver = self._keys_of
        self.trust_folder = TrustStore(folder.parents[1])
        self._latest_ms = self._last_entry_ms()
        self._offset_ms = clock.now_ms() - clock.monotonic_ms()
        self.files = LogFiles(opened(folder / "files"))
        self.own_files = opened(folder)
        self.log_folder = opened(folder / "log")

    def _keys_of(self, did: str) -> Sequence[bytes | KeyBundle]:
        return self.trust_folder.trust().resolver(self.now_ms())(did)

    def now_ms(self) -> int:
        """Return the agent's time, which only `undo_leap` can decrease, even across restarts. If the clock is set back,
        the time pauses until the clock catches up, so nothing that has expired becomes valid again."""
        self._latest_ms = max(self._latest_ms, self.clock.now_ms())
        return self._latest_ms

    def undo_leap(self, anchor_of: Callable[[int], Anchored | None]) -> bool:
        """Set the time back after a false forward jump of the clock, and return whether it did so. A jump is false if
        the ledger recorded (*anchored*) an entry long before its date, or if the monotonic clock advanced much less."""
        now_ms, passed_ms = self.clock.now_ms(), self.clock.monotonic_ms()
        if self._latest_ms - now_ms <= LEAP_MS:
            return False
        written_ms, anchor = self._last_entry_ms(), anchor_of(self.journal.size - 1)
        is_refuted = anchor is not None and written_ms - anchor.time_ms > LEAP_MS
        sure_ms = anchor.time_ms if anchor and is_refuted else max(written_ms, self._offset_ms + passed_ms)
        if self._latest_ms - sure_ms <= LEAP_MS:
            return False
        self._latest_ms = max(now_ms, sure_ms)
        self._offset_ms = self._latest_ms - passed_ms
        return True

    def _last_entry_ms(self) -> int:
        return entry_of(self.journal.entry(self.journal.size - 1)).at_ms if self.journal.size else 0


class AgentJournal:
    """Saves log entries in one transaction with the rows that they describe. The audit log copies them from here. An
    entry's `place` is its index in the log, and `size` is the number of entries on disk."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.size = self._next = int.from_bytes(store.load(SIZE, b"size") or b"")
        self._rows: dict[tuple[str, bytes], Row] = {}
        self._saving: dict[tuple[str, bytes], Row] = {}
        self._turns_begun = self._turns_saved = 0
        self._has_work = asyncio.Event()
        self._saved = asyncio.Event()

    def add(self, entries: Sequence[Entry] = (), rows: Iterable[Row] = ()) -> range:
        """Queue entries and rows, and return the entries' indexes. Everything that is added between two awaits is saved
        atomically. Await `saved` before reporting it."""
        places = range(self._next, self._next + len(entries))
        made = [Row(ENTRIES, _key(place), entry_bytes(entry)) for place, entry in zip(places, entries, strict=True)]
        self._rows.update({(row.kind, row.key): row for row in (*made, *rows)})
        self._next = places.stop
        self._has_work.set()
        return places

    async def saved(self) -> None:
        """Wait until everything that was added so far is durably saved."""
        turn = self._turns_begun + bool(self._rows)
        while self._turns_saved < turn:
            await self._saved.wait()

    async def record(self, entries: Sequence[Entry] = (), rows: Iterable[Row] = ()) -> range:
        places = self.add(entries, rows)
        await self.saved()
        return places

    async def grown(self, size: int) -> None:
        """Wait until more than `size` entries are on disk."""
        while self.size <= size:
            await self._saved.wait()

    def read(self, start: int, limit: int) -> list[bytes]:
        """Return up to `limit` saved entries, starting at index `start`."""
        found = self._store.scan(ENTRIES, after=_key(start - 1) if start else b"", limit=limit)
        return [entry for _, entry in found]

    def entry(self, place: int) -> bytes:
        found = self.load(ENTRIES, _key(place))
        assert found is not None, "an entry is never removed"
        return found

    def load(self, kind: str, key: bytes) -> bytes | None:
        """Return the newest value of a row, even if it is not saved yet."""
        row = self._rows.get((kind, key)) or self._saving.get((kind, key))
        return row.value if row else self._store.load(kind, key)

    async def keep_saving(self) -> None:
        """Save queued changes forever, one batch at a time, so that no entry reaches the disk before earlier ones."""
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            if not self._rows:
                continue
            self._saving = self._rows
            size = self._next
            self._rows = {}
            self._turns_begun += 1
            await self._save([*self._saving.values(), Row(SIZE, b"size", _key(size))])
            self._saving = {}
            self.size = size
            self._turns_saved = self._turns_begun
            saved = self._saved
            self._saved = asyncio.Event()
            saved.set()

    async def _save(self, rows: Sequence[Row]) -> None:
        while True:
            try:
                return await self._store.save(rows)
            except DiskFull:
                log.warning("the disk is full; the agent is waiting for free space")
                await asyncio.sleep(FULL_DISK_AGAIN_S)


def _key(place: int) -> bytes:
    return place.to_bytes(8)
