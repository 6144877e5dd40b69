"""Verifies that replaying the stored blocks reproduces each snapshot, and the *archive*: the ledger's final rows and
Merkle tiles, which it keeps on disk.

The check runs in the background, block by block, and saves its progress at each snapshot. If it fails, the sequencer
exits, as its state may be wrong and it could pay twice. Each later start repeats the failed check before responding.
"""

from __future__ import annotations

import asyncio
import contextlib

from quorate.errors import DiskFull, InvalidField, PeerError, WorldError
from quorate.ledger.blocks import Replayed, replay_block
from quorate.ledger.rule import Judge, verify_at_once
from quorate.ledger.state import State
from quorate.ledger.storage.archive import Archive
from quorate.ledger.storage.event_log import Journal
from quorate.ledger.storage.snapshot import SnapshotHead, content_digest, pack_snapshot
from quorate.node.roles.ledger.block_store import LedgerRecords, history_error, log_refused
from quorate.node.roles.ledger.history_settings import HistorySettings
from quorate.node.roles.ledger.proof_checks import Postponer, Verdicts


def replay_stored(
    state: State, journal: Journal, row: bytes, archive: Archive, judge: Judge = verify_at_once
) -> Replayed:
    """Replay a block from the sequencer's own store. Raise WorldError if it is invalid for this state."""
    try:
        return replay_block(state, journal, row, archive=archive, judge=judge)
    except (PeerError, InvalidField) as error:
        raise history_error(f"block {state.height + 1} cannot be replayed ({error.field}: {error.message})") from None


class HistoryCheck:
    """Verifies the history, and advances `Marks.checked` from snapshot to snapshot."""

    def __init__(self, records: LedgerRecords, pace: HistorySettings) -> None:
        self._records = records
        self._pace = pace
        self._reached: tuple[State, Journal] | None = None

    async def step(self, until_ms: int) -> bool:
        """Check up to the next snapshot, unless that is dated after `until_ms`. Return whether there was work to do.
        Raise WorldError if the blocks do not reproduce the snapshot."""
        records = self._records
        height = next(records.heights(after=records.marks.checked), None)
        if height is None:
            return False
        try:
            head = records.head(height)
            if head.time_ms > until_ms:
                return False
            records.content(head)
        except PeerError as error:
            # Delete the bad snapshot. The check continues to the next one, so no block is skipped.
            log_refused(height, error)
            await records.store.save([*records.removal(height)])
            return True
        await self._check(head)
        return True

    async def _check(self, head: SnapshotHead) -> None:
        records, period_ms = self._records, self._pace.period_ms
        try:
            before, journal = self._reached or records.ledger_at(records.marks.checked)
            self._reached = await self._replay_to(before, journal, head), journal
        except WorldError:
            with contextlib.suppress(DiskFull):
                await records.mark(failed=True)
            raise
        # Keep only the last checked snapshot of each period.
        is_spare = before.height > records.marks.base and before.time_ms // period_ms == head.time_ms // period_ms
        await records.mark([*records.removal(before.height)] if is_spare else [], checked=head.height, failed=False)

    async def _replay_to(self, state: State, journal: Journal, head: SnapshotHead) -> State:
        first = state.height + 1
        for height in range(first, head.height + 1):
            async with self._pace.portion():
                state = await self._replay(state, journal, self._records.block(height))
        if content_digest(await asyncio.to_thread(pack_snapshot, state, journal.edge())) != head.content:
            raise history_error(f"the blocks {first} to {head.height} do not lead to the snapshot after them")
        return state

    async def _replay(self, state: State, journal: Journal, row: bytes) -> State:
        """Replay a block, verifying its proofs again in a thread. Each attempt stops at the first unverified proof,
        before it has changed the journal, and is retried once that proof is verified."""
        verdicts = Verdicts()
        while True:
            postponer = Postponer(verdicts.known)
            try:
                return replay_stored(state, journal, row, self._records.archive, postponer).state
            except WorldError:
                if not postponer.missing:
                    raise
            await verdicts.verify(*postponer.missing.popitem())
