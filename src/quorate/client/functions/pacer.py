"""Decides how many jobs a batch keeps under way, and which of them get a fresh draw (docs/adr/batches.md)."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from statistics import median_low

from quorate import errors
from quorate.client.batches.terms import REDRAWS_MAX
from quorate.market.slot_waits import SLOT_WAIT_MS
from quorate.model.demands import Proof
from quorate.model.responses.monitoring_views import ProviderView
from quorate.model.responses.views import DISAGREE, JobView, Quote
from quorate.verify.check.counting import count_enough
from quorate.verify.methods import CHECK, uses_check

QUEUED_PER_SLOT = 0.75
"""How many runs wait for each slot. The draw is random, so with fewer some providers would be idle."""
SLOTS_CAP_FACTOR = 2
"""A provider states its own number of slots, so it counts with at most this multiple of the median."""
JOBS_MIN = 2
JOBS_MAX = 1_024
POLL_S_MIN = 0.25
POLL_S_MAX = 5.0
LOST_MEMBERS = tuple(kind.__name__ for kind in (errors.TransferTimeout, errors.VerifyTimeout, errors.JobRejected))
"""The errors of a job whose providers went away, refused it or never got to it."""


def count_busy_slots(proof: Proof, operators: int) -> float:
    """Return how many slots a job keeps busy, on average. In a large pool, a check's lead runs before all others."""
    if uses_check(proof) and count_enough(operators, proof.replicas) > proof.replicas:
        return proof.replicas / 2
    return proof.replicas


class Pacer:
    """The rules for one batch, whose jobs have this `proof`, may run for `run_ms`, and can go to these `operators`."""

    def __init__(self, proof: Proof, run_ms: int, operators: Collection[str]) -> None:
        self.poll_s = POLL_S_MIN
        self._proof = proof
        self._operators = set(operators)
        # A job may wait for a day. Half of it is left as a margin for slow providers.
        self._places_per_slot = 1 + min(QUEUED_PER_SLOT, SLOT_WAIT_MS / 2 / run_ms)
        self._jobs_seen: set[str] = set()

    def observe_quote(self, quote: Quote) -> None:
        """Note who can run the jobs now. Operators may have joined, and the node may have excluded some."""
        self._operators = {offer.operator for offer in quote.offers} or self._operators

    def count_room(self, providers: Sequence[ProviderView], unfinished: Sequence[JobView]) -> int:
        """Return how many more jobs to start now, beside the `unfinished` ones."""
        self._adjust_poll_time(unfinished)
        slots = [one.slots for one in providers if one.state == "ready" and one.operator in self._operators]
        cap = SLOTS_CAP_FACTOR * median_low(slots or [0])
        places = int(self._places_per_slot * sum(min(count, cap) for count in slots))
        each = count_busy_slots(self._proof, len(self._operators))
        # A member that has finished or is away takes no slot of the providers that were counted.
        owing = (view.replicas - view.replied - view.away for view in unfinished if not (view.ended or view.awaited))
        taken = sum(max(0, min(count, each) if uses_check(self._proof) else count) for count in owing)
        room = max(int((places - taken) // each), JOBS_MIN - len(unfinished))
        return max(0, min(room, JOBS_MAX - len(unfinished)))

    def _adjust_poll_time(self, unfinished: Sequence[JobView]) -> None:
        """Poll often while jobs start and end, and rarely while they all run for hours."""
        jobs = {view.job for view in unfinished}
        self.poll_s = min(POLL_S_MAX, 1.5 * self.poll_s) if jobs == self._jobs_seen else POLL_S_MIN
        self._jobs_seen = jobs


def may_draw_again(view: JobView, redraws: int) -> bool:
    """Return whether a run gets another job, after `redraws` earlier ones, because this one lost its providers.

    A split vote is not repeated: it is paid for, and each repeat would be another chance for colluders. Neither is a
    check that has begun, because the node has already asked every operator that could help.
    """
    has_split_vote = view.has_split_vote or view.detail.startswith(DISAGREE)
    if redraws >= REDRAWS_MAX or view.state == "cancelled" or has_split_vote:
        return False
    return not view.round or (view.error in LOST_MEMBERS and view.proof != CHECK)
