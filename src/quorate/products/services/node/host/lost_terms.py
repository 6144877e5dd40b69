"""The terms in which a member may have signed what its store does not know.

A deleted store looks like a new one, but the ledger tells them apart: a node that starts for the first time has no seat
yet. So every new or restored store asks once for its seats, and signs in those only from their next term on. Each later
seat is younger than the store. A seat that was drawn just before the answer costs one takeover that was not needed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

import msgspec

from quorate.model.service import ServiceRecord
from quorate.node.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.rows import pack, unpack

_ROW = ("service", b"lost terms")


class _LastLost(msgspec.Struct, frozen=True):
    terms: dict[bytes, int]


class LostTerms:
    """Until they are `known`, every term counts as lost."""

    def __init__(self) -> None:
        self.known = asyncio.Event()
        self._last = _LastLost({})

    def restore(self, node: Node, turn: Turn) -> None:
        if node.drain.is_recovering:
            turn.save(*_ROW, None)  # the recovery may end before the ledger has named the seats
        elif row := node.ports.store.load(*_ROW):
            self._last = unpack(row, _LastLost)
            self.known.set()

    def note(self, answer: Iterable[ServiceRecord], turn: Turn) -> None:
        """Only an answer to the node's own question shows the present terms. An event may be old."""
        self._last = _LastLost({record.service: record.term for record in answer})
        turn.save(*_ROW, pack(self._last))
        self.known.set()

    def has_term_of(self, record: ServiceRecord) -> bool:
        return not self.known.is_set() or record.term <= self._last.terms.get(record.service, 0)
