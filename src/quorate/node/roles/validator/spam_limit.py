"""Limits the bytes that a submitter puts into the engine's blocks in vain (docs/adr/0074).

A validator charges what it passes on itself, and gives it back when the ledger accepts it. It never charges for what it
finds in a block, because another validator can name any submitter there.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from cachetools import FIFOCache

from quorate.ledger.rule import AuthenticatedTx
from quorate.model.units import MIB, NodeId

WASTE_BYTES_MAX = 128 * MIB
FORGIVEN_BYTES_PER_S = 4_096
COPIES_FORGIVEN = 4
"""An accepted transaction also makes up for its repetitions, so the budget grows with honest work."""
CHARGES_MAX = 65_536


class WasteBudget:
    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._debts: dict[NodeId, tuple[int, int]] = {}
        self._charges = FIFOCache[bytes, int](CHARGES_MAX)

    def is_spent(self, submitter: NodeId) -> bool:
        return self._debt(submitter) >= WASTE_BYTES_MAX

    def charge(self, submitter: NodeId, batch: Sequence[AuthenticatedTx], entry_bytes: int) -> None:
        """The transactions share the bytes of their entry by their sizes."""
        self._add(submitter, entry_bytes)
        bodies = sum(len(tx.signed.body) for tx in batch)
        for tx in batch:
            self._charges[submitter + tx.signer + tx.id] = entry_bytes * len(tx.signed.body) // bodies

    def accepted(self, submitter: NodeId, tx: AuthenticatedTx) -> None:
        if charged := self._charges.pop(submitter + tx.signer + tx.id, 0):
            self._add(submitter, -COPIES_FORGIVEN * charged)

    def _debt(self, submitter: NodeId) -> int:
        debt, since_ms = self._debts.get(submitter, (0, self._now_ms()))
        return max(0, debt - (self._now_ms() - since_ms) * FORGIVEN_BYTES_PER_S // 1000)

    def _add(self, submitter: NodeId, size_bytes: int) -> None:
        self._debts[submitter] = self._debt(submitter) + size_bytes, self._now_ms()
