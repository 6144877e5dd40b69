"""The limits of large bodies in transit, and when an upload may wait for a block (docs/adr/services.md).

An upload is kept out of the queue until enough seats have its body. So no block waits for a transfer, and no seat
suspects its leader because of a body that a gateway has withheld.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from contextlib import ExitStack

from quorate.model.services.service import ServiceRecord
from quorate.model.services.web import ChunkedBody
from quorate.model.units import MIB, NodeId

BATCH_MS = 3_000
"""The time in which a source must deliver one batch of chunks."""
STALLED_MS = 10_000
"""A transfer without progress for this long is given up, and so is an offer for which nobody asks."""
REPORT_MS = 500
REPORT_COUNTS_MS = 2_500
ROOM_BYTES = 512 * MIB
SENDER_ROOM_BYTES = 128 * MIB


def compute_transfer_ms(body: ChunkedBody) -> int:
    """Return how long others wait for a seat that is still fetching this body."""
    return 5_000 + 2_000 * body.size_bytes // MIB


def compute_lifetime_ms(body: ChunkedBody) -> int:
    """Return how long gateway and members work on an upload: for the transfer, and for two waits after it."""
    return 4 * compute_transfer_ms(body)


def is_upload_ready(record: ServiceRecord, own: NodeId, reports: Mapping[NodeId, bool], overdue: int) -> bool:
    """Return whether the seat `own`, which has the body of an upload, lets the upload wait for a block.

    `reports` has the recent word of other seats on whether they have the body. `overdue` is the number of whole
    transfer times for which this seat has had it. The leader waits one for seats that are still fetching, because one
    of those that have it may refuse to sign. A follower expects a block only if its leader is silent about the upload,
    or has had all the time that it can need.
    """
    if 1 + sum(reports.values()) < record.needed:
        return False
    if own == record.leader:
        return all(reports.values()) or overdue >= 1
    return record.leader not in reports or overdue >= 3


class BodyRoom:
    """The memory of one node for bodies in transit. Each peer gets only a part of it."""

    def __init__(self) -> None:
        self._taken = Counter[NodeId]()

    def take(self, peer: NodeId, size_bytes: int, held: ExitStack, *, is_member: bool = False) -> bool:
        """Take room until `held` is closed, and return whether there was any. Strangers cannot crowd out a member."""
        is_full = self._taken.total() + size_bytes > ROOM_BYTES * (2 if is_member else 1)
        if is_full or self._taken[peer] + size_bytes > SENDER_ROOM_BYTES:
            return False
        self._taken[peer] += size_bytes
        held.callback(self._give_back, peer, size_bytes)
        return True

    def _give_back(self, peer: NodeId, size_bytes: int) -> None:
        self._taken -= Counter({peer: size_bytes})
