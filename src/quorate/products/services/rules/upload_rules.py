"""Limits for large bodies in transit, and the rule for queueing an upload (docs/adr/services.md). It is queued once
enough voting replicas have its body, so a withheld body never stalls the service or gets its leader replaced."""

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
"""A transfer that makes no progress for this long is aborted, and an offered body that nobody requests is dropped."""
REPORT_MS = 500  # how often a replica tells the others whether it has a body
REPORT_COUNTS_MS = 2_500  # how long such a report is valid
ROOM_BYTES = 512 * MIB  # a node's memory for bodies in transit; transfers with members may fill twice as much
SENDER_ROOM_BYTES = 128 * MIB


def compute_transfer_ms(body: ChunkedBody) -> int:
    """Return how long the other members wait for a replica that is still fetching this body."""
    return 5_000 + 2_000 * body.size_bytes // MIB


def compute_lifetime_ms(body: ChunkedBody) -> int:
    """Return an upload's overall timeout: the time for the transfer, and for two waits after it."""
    return 4 * compute_transfer_ms(body)


def is_upload_ready(record: ServiceRecord, own: NodeId, reports: Mapping[NodeId, bool], overdue: int) -> bool:
    """Return whether the voting replica `own`, which has an upload's body, may queue the upload.

    `reports` says which other replicas have the body, and `overdue` for how many transfer times `own` has had it. The
    leader waits one such time for slow replicas, since a replica that has the body may refuse to sign. A follower
    blames the leader for a queued message's wait, so it queues only if the leader has no recent report on the upload,
    or has had enough time.
    """
    if 1 + sum(reports.values()) < record.needed:
        return False
    if own == record.leader:
        return all(reports.values()) or overdue >= 1
    return record.leader not in reports or overdue >= 3


class BodyRoom:
    """A node's memory budget for bodies in transit. Each peer may use only a part of it."""

    def __init__(self) -> None:
        self._taken = Counter[NodeId]()

    def take(self, peer: NodeId, size_bytes: int, held: ExitStack, *, is_member: bool = False) -> bool:
        """Reserve memory until `held` is closed, or return False. Members have extra room that others cannot use."""
        is_full = self._taken.total() + size_bytes > ROOM_BYTES * (2 if is_member else 1)
        if is_full or self._taken[peer] + size_bytes > SENDER_ROOM_BYTES:
            return False
        self._taken[peer] += size_bytes
        held.callback(self._give_back, peer, size_bytes)
        return True

    def _give_back(self, peer: NodeId, size_bytes: int) -> None:
        self._taken -= Counter({peer: size_bytes})
