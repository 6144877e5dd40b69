"""Decides when a member suspects its service's leader, and votes to end its term. Bad timing loses no response."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Set
from typing import NamedTuple

from quorate.model.services.service import ServiceRecord
from quorate.model.units import NodeId

BEAT_MS = 250
"""How often an active leader sends a heartbeat, and how often a member resends an unanswered message."""
SILENCE_MS = 1_000  # how long the leader may be silent while a member waits for it
EXPECTED_MS_MIN = 400  # the shortest wait before silence counts
UNANSWERED_MS = 5_000  # how long a member waits for progress before it suspects the leader
CROWDED_OUT_MS = 30_000
"""How long a leader may keep a message waiting while it fills its slots (batches) with other messages."""
DOUBT_MS = 2_000
"""How long a member's announced suspicion stays valid."""
ABSENT_MS = 300_000  # a member that is silent for longer is to be replaced
WRONG_RESULTS_MAX = 3
"""A member that signs this many wrong results within an hour is replaced."""


class Expectation(NamedTuple):
    """A member's wait for its leader, which began at `since_ms`. The leader's last message came at `heard_ms`, and the
    service last progressed at `moved_ms`. `is_passed_over` is set if the leader has skipped a waiting message."""

    since_ms: int
    heard_ms: int
    moved_ms: int
    is_passed_over: bool


def doubts(wait: Expectation, now_ms: int) -> bool:
    # An idle leader sends no heartbeats, so it gets a full second from the time when it was first needed.
    was_awake = wait.heard_ms > wait.since_ms - SILENCE_MS
    silent_ms = now_ms - (wait.heard_ms if was_awake else wait.since_ms)
    is_silent = silent_ms > SILENCE_MS and now_ms - wait.since_ms > EXPECTED_MS_MIN
    return is_silent or wait.is_passed_over or now_ms - max(wait.since_ms, wait.moved_ms) > UNANSWERED_MS


def ends_term(record: ServiceRecord, wishes: Mapping[NodeId, NodeId | None], vowed: Set[NodeId]) -> bool:
    """Return whether to end the term. `wishes` maps each suspecting member to the one that it wants replaced, if any.
    `vowed` have already voted to end it. One faulty member cannot end a term unless it leads. A replacement needs the
    wishes of all three other members, so that it appears in whichever three votes reach the ledger."""
    doubting = vowed | {member for member, without in wishes.items() if without is None}
    against = Counter(without for without in wishes.values() if without is not None)
    return (
        len(doubting) > record.liars_max
        or record.leader in vowed
        or any(count >= record.needed for count in against.values())
    )
