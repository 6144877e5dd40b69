"""Decides how many jobs a batch keeps under way, and which of them get a fresh draw (docs/adr/batches.md)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from statistics import median_low

from quorate import errors
from quorate.client.batches.terms import REDRAWS_MAX
from quorate.market.slot_waits import SLOT_WAIT_MS
from quorate.model.responses.monitoring_views import ProviderView
from quorate.model.responses.views import DISAGREE, JobView, Quote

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
DISTRUST_RULES = ("experience", "reputation")
"""The rules of `market.matching` that exclude a provider for its earlier votes."""
REMOVAL_LINE = re.compile(r"rule (?P<rule>\w+) removed (?P<node>[0-9a-f]+):")


class Pacer:
    """The rules for one batch, whose jobs have `replicas` members and may run for `run_ms`.

    `operators` are those that could run it when it was quoted. It starts no job while fewer than `operators_min` are
    online, because its quoted odds would not hold.
    """

    def __init__(self, operators: Sequence[str], operators_min: int, replicas: int, run_ms: int) -> None:
        self.poll_s = POLL_S_MIN
        self.shortage = ""
        """Why the batch is waiting for operators, or empty."""
        self._operators = set(operators)
        self._eligible = set(operators)
        self._ready: list[ProviderView] = []
        self._operators_min = operators_min
        self._replicas = replicas
        # A job may wait for a day. Half of it is left as a margin for slow providers.
        self._places_per_slot = 1 + min(QUEUED_PER_SLOT, SLOT_WAIT_MS / 2 / run_ms)
        self._jobs_seen: set[str] = set()

    def observe_quote(self, quote: Quote) -> None:
        """Note who can be drawn for the next job. Operators may have joined, and the node may have excluded some for
        lying. If a third of the others cannot be drawn, the quoted odds would not hold. Then raise UnaffordableJob if
        the job's budget is the cause, and else CohortTooLarge."""
        self._eligible = {offer.operator for offer in quote.offers}
        self._operators |= self._eligible
        others = self._operators - self._find_removed(quote, DISTRUST_RULES)
        needed = min(self._operators_min, -(-2 * len(others) // 3))
        if len(self._eligible) >= needed:
            return
        message = f"only {len(self._eligible)} operators can be drawn, and the quoted odds need {needed}"
        if len(self._eligible | self._find_removed(quote, ("price",))) >= needed:
            fix = "submit the batch again with a higher --budget, which pays for the others"
            raise errors.UnaffordableJob(message, field="budget", fix=fix)
        raise errors.CohortTooLarge(message, field="replicas", fix="wait until more providers are online")

    def _find_removed(self, quote: Quote, rules: Sequence[str]) -> set[str]:
        """Return the operators that are online, but that these rules of `market.matching` keep out of the draw."""
        found = (REMOVAL_LINE.match(line) for line in quote.removed)
        nodes = tuple(match["node"] for match in found if match and match["rule"] in rules)
        return {one.operator for one in self._ready if one.node.startswith(nodes)} - self._eligible

    def count_room(self, providers: Sequence[ProviderView], unfinished: Sequence[JobView]) -> int:
        """Return how many more jobs to start now, beside the `unfinished` ones."""
        self._adjust_poll_time(unfinished)
        self._ready = [one for one in providers if one.state == "ready" and one.operator in self._operators]
        online = len({one.operator for one in self._ready})
        self.shortage = ""
        # This spares a waiting batch a draft and a quote at each poll. It cannot replace the check in `observe_quote`,
        # because a provider may leave after this list was made, and the list does not show who is excluded.
        if online < self._operators_min:
            self.shortage = f"only {online} operators are online, and the quoted odds need {self._operators_min}"
            return 0
        slots = [one.slots for one in self._ready if one.operator in self._eligible]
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
