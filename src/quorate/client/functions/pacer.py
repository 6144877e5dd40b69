"""Decides how many jobs a batch keeps under way, and which of them get a fresh draw (docs/adr/batches.md)."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median_low

from quorate import errors
from quorate.client.batches.operator_pool import OperatorPool
from quorate.market.slot_waits import SLOT_WAIT_MS
from quorate.model.responses.monitoring_views import ProviderView
from quorate.model.responses.views import DISAGREE, JobView
from quorate.verify.patient_odds import REDRAWS_MAX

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


class Pacer:
    """The rules for one batch on this `pool`, whose jobs have `replicas` members and may run for `run_ms`."""

    def __init__(self, pool: OperatorPool, replicas: int, run_ms: int) -> None:
        self.poll_s = POLL_S_MIN
        self.pool = pool
        self._replicas = replicas
        # A job may wait for a day. Half of it is left as a margin for slow providers.
        self._places_per_slot = 1 + min(QUEUED_PER_SLOT, SLOT_WAIT_MS / 2 / run_ms)
        self._jobs_seen: set[str] = set()

    def count_room(self, providers: Sequence[ProviderView], unfinished: Sequence[JobView]) -> int:
        """Return how many more jobs to start now, beside the `unfinished` ones."""
        self._adjust_poll_time(unfinished)
        self.pool.observe_providers(providers)
        if self.pool.shortage:
            return 0
        slots = self.pool.list_slots()
        cap = SLOTS_CAP_FACTOR * median_low(slots or [0])
        places = int(self._places_per_slot * sum(min(count, cap) for count in slots))
        # A member that has finished or is away takes no slot of the providers that were counted.
        taken = sum(max(0, view.replicas - view.replied - view.away) for view in unfinished if not view.ended)
        room = max((places - taken) // self._replicas, JOBS_MIN - len(unfinished))
        return max(0, min(room, JOBS_MAX - len(unfinished)))

    def _adjust_poll_time(self, unfinished: Sequence[JobView]) -> None:
        """Poll often while jobs start and end, and rarely while they all run for hours."""
        jobs = {view.job for view in unfinished}
        self.poll_s = min(POLL_S_MAX, 1.5 * self.poll_s) if jobs == self._jobs_seen else POLL_S_MIN
        self._jobs_seen = jobs

    def may_draw_again(self, view: JobView, redraws: int) -> bool:
        """Return whether a run gets another job, after `redraws` earlier ones, because this one lost its providers.

        A split vote is not repeated: it is paid for, and each repeat would be another chance for colluders.
        """
        has_split_vote = view.has_split_vote or view.detail.startswith(DISAGREE)
        if redraws >= REDRAWS_MAX or view.state == "cancelled" or has_split_vote:
            return False
        return view.error in LOST_MEMBERS or not view.round
