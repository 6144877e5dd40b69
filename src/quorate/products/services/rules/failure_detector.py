"""The failure detector: when a member suspects its leader, and when it gives up the term. No clock here can make a
service lose an answer."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Set
from typing import NamedTuple

from quorate.model.services.service import ServiceRecord
from quorate.model.units import NodeId

BEAT_MS = 250
"""How often a leader that is awake says so, and how often a member repeats what has no answer."""
SILENCE_MS = 1_000
EXPECTED_MS_MIN = 400
UNANSWERED_MS = 5_000
CROWDED_OUT_MS = 30_000
"""A leader may fill its slots with other messages for so long."""
DOUBT_MS = 2_000
"""How long a doubt counts."""
ABSENT_MS = 300_000
WRONG_RESULTS_MAX = 3
"""So many in an hour cost a member its seat."""


class Expectation(NamedTuple):
    """A member has expected something of its leader `since_ms`. It last heard the leader at `heard_ms`, and the service
    last moved at `moved_ms`. A message that it `is_passed_over` for has missed a slot that had room."""

    since_ms: int
    heard_ms: int
    moved_ms: int
    is_passed_over: bool


def doubts(wait: Expectation, now_ms: int) -> bool:
    # A leader that slept was not silent. It has a whole second from the time when it was needed.
    was_awake = wait.heard_ms > wait.since_ms - SILENCE_MS
    silent_ms = now_ms - (wait.heard_ms if was_awake else wait.since_ms)
    is_silent = silent_ms > SILENCE_MS and now_ms - wait.since_ms > EXPECTED_MS_MIN
    return is_silent or wait.is_passed_over or now_ms - max(wait.since_ms, wait.moved_ms) > UNANSWERED_MS


def ends_term(record: ServiceRecord, wishes: Mapping[NodeId, NodeId | None], vowed: Set[NodeId]) -> bool:
    """`wishes` has those who want the next term, each with the member that it should be without. One liar cannot end a
    term, unless it leads. A member is replaced only if all others wish it, so that any three vows show it."""
    doubting = vowed | {member for member, without in wishes.items() if without is None}
    against = Counter(without for without in wishes.values() if without is not None)
    return (
        len(doubting) > record.liars_max
        or record.leader in vowed
        or any(count >= record.needed for count in against.values())
    )
