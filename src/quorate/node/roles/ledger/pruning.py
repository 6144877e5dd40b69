"""Deletes old history in small batches: the blocks before a checked snapshot, and the ledger's expired rows on disk.

No response of the ledger changes, and the remaining blocks can be replayed from the oldest snapshot, `marks.base`:

- A row is deleted only if it had expired before every block that is kept.
- It must also be expired for every future block, even if the clock is set back, or a job could be paid twice. So the
  save that deletes a row also raises `floor_ms`, the earliest allowed block time, to the row's expiry.
- The log's Merkle tiles are never deleted. They prove every old event under every new checkpoint.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import takewhile

from quorate.errors import PeerError
from quorate.ledger.blocks import Block
from quorate.ledger.storage.archive import ROW_KINDS, ignored_from_ms
from quorate.model.serialization.codec import decode
from quorate.model.units import MIB
from quorate.node.loop.rows import decode_stored
from quorate.node.roles.ledger.block_store import BLOCK, SCORE_EVENT, LedgerRecords, height_key, log_refused
from quorate.node.roles.ledger.history_settings import HistorySettings
from quorate.ports import Row

PORTION_ROWS = 256
PORTION_BYTES = 2 * MIB


class Pruner:
    """Prunes the history of one replica. `height` returns the height of the newest block, saved or not."""

    def __init__(self, records: LedgerRecords, pace: HistorySettings, height: Callable[[], int]) -> None:
        self._records = records
        self._pace = pace
        self._height = height
        self._done_for: tuple[int, int] | None = None

    async def prune(self, now_ms: int) -> None:
        """Delete the history of the periods that ended more than `keep_ms` ago."""
        before_ms = self._period_start(now_ms - self._pace.keep_ms)
        task = before_ms, self._records.marks.checked
        if task != self._done_for:
            await self._move_base(before_ms)
            await self._remove_blocks()
            if await self._remove_rows(before_ms):
                self._done_for = task

    def _period_start(self, time_ms: int) -> int:
        return time_ms - time_ms % self._pace.period_ms

    async def _move_base(self, before_ms: int) -> None:
        records = self._records
        for height in takewhile(lambda height: height <= records.marks.checked, records.heights(records.marks.base)):
            try:
                head = records.head(height)
                if head.time_ms >= before_ms:
                    return
                records.ledger_of(head)  # test that it loads, as the older history is about to be deleted
            except PeerError as error:
                log_refused(height, error)
                continue
            older = takewhile(height.__gt__, records.heights())
            await records.mark([row for old in older for row in records.removal(old)], base=height)

    async def _remove_blocks(self) -> None:
        while rows := self._oldest_blocks() or self._oldest_score_events():
            async with self._pace.portion():
                await self._records.mark(rows)

    def _oldest_blocks(self) -> list[Row]:
        rows, size = [], 0
        for key, block in self._records.store.scan(BLOCK, limit=PORTION_ROWS):
            if key > height_key(self._records.marks.base) or size >= PORTION_BYTES:
                break
            rows.append(Row(BLOCK, key, None))
            size += len(block)
        return rows

    def _oldest_score_events(self) -> list[Row]:
        """Return deletions for the score events of pruned blocks. Each row begins with the height of its block."""
        rows, kept = self._records.store.scan(SCORE_EVENT, limit=PORTION_ROWS), height_key(self._records.marks.base + 1)
        return [Row(SCORE_EVENT, key, None) for key, row in rows if row < kept]

    async def _remove_rows(self, before_ms: int) -> bool:
        """Delete expired archive rows, and return whether that finished. A scan per period is cheaper than an index."""
        records = self._records
        if not records.marks.base:
            return True
        oldest = records.store.load(BLOCK, height_key(records.marks.base + 1))
        if oldest is not None:
            before_ms = min(before_ms, self._period_start(decode_stored(lambda: decode(oldest, Block)).time_ms))
        if before_ms == records.marks.swept_ms:
            return True
        for kind in ROW_KINDS:
            after = b""
            while rows := [*records.store.scan(kind, after=after, limit=PORTION_ROWS)]:
                if oldest is None and self._height() > records.marks.base:
                    return False  # a new block was made, and its time limits which rows may be deleted
                async with self._pace.portion():
                    await self._remove_expired(kind, rows, before_ms)
                after = rows[-1][0]
        await records.mark(swept_ms=before_ms)
        return True

    async def _remove_expired(self, kind: str, rows: list[tuple[bytes, bytes]], before_ms: int) -> None:
        ends = decode_stored(lambda: {key: end for key, row in rows if (end := ignored_from_ms(row)) <= before_ms})
        if ends:
            floor_ms = max(self._records.marks.floor_ms, *ends.values())
            await self._records.mark([Row(kind, key, None) for key in ends], floor_ms=floor_ms)
