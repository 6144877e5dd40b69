"""Keeps a batch or a workflow to a pool of operators for which its quoted odds hold (docs/adr/batches.md)."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Collection, Sequence

import msgspec

from quorate import errors
from quorate.client.draft import Draft
from quorate.jobs.requester.state import GAVE_UP
from quorate.market import offer_fit
from quorate.market.slot_waits import SLOT_WAIT_MS
from quorate.model.demands import OPERATORS_MAX
from quorate.model.responses.monitoring_views import ProviderView
from quorate.model.responses.views import Explanation, JobView, Quote
from quorate.verify.patient_odds import count_two_thirds

DISTRUST_RULES = ("experience", "reputation")
"""The rules of `market.matching` that exclude a provider for its earlier votes."""
REMOVAL_LINE = re.compile(r"rule (?P<rule>[\w ]+?) removed (?P<node>[0-9a-f]+):")
HOLD_MS = SLOT_WAIT_MS * 3 // 4
"""After this much of the usual day's wait, a provider can end a job by refusing it. That counts as holding it too."""
UNSTARTED = ("nothing", "ack", GAVE_UP)
"""What a job's explanation says of a member that never started the program."""


def was_held(view: JobView) -> bool:
    """Return whether the job has failed because it waited a day for members to start."""
    return view.error == errors.TransferTimeout.__name__ and view.elapsed_ms >= HOLD_MS


class OperatorPool:
    """The `operators` that could run a batch when it was quoted. The odds need `operators_min` of them in each draw.

    `holders` have accepted a job of the batch and not started it for a day. The latest comes first.
    """

    def __init__(self, operators: Collection[str], operators_min: int, holders: Sequence[str] = ()) -> None:
        self.shortage = ""
        """Why the batch is waiting for operators, or empty."""
        self.operators_min = operators_min
        self.holders = tuple(holders)
        self._operators = set(operators)
        self._eligible = set(operators)
        self._ready: list[ProviderView] = []
        self._excusing_rules: Sequence[str] = DISTRUST_RULES
        """An operator that one of these rules excludes does not count as absent, since waiting would not help."""

    @classmethod
    def for_varied_jobs(cls, operators: Collection[str]) -> OperatorPool:
        """Return the pool for jobs with different needs, some of which not every operator can run."""
        pool = cls(operators, count_two_thirds(len(operators)))
        pool._excusing_rules = (*DISTRUST_RULES, *(rule for rule, _, _ in offer_fit.RULES))
        return pool

    def observe_providers(self, providers: Sequence[ProviderView]) -> None:
        """Note who is online, and set `shortage` if they are too few.

        This spares a waiting batch a draft and a quote at each poll. It cannot replace `observe_quote`, because a
        provider may leave after this list was made, and the list does not show who is excluded.
        """
        self._ready = [one for one in providers if one.state == "ready" and one.operator in self._operators]
        online = len({one.operator for one in self._ready})
        self.shortage = ""
        if online < self.operators_min:
            self.shortage = f"only {online} operators are online, and the quoted odds need {self.operators_min}"

    def observe_quote(self, quote: Quote) -> None:
        """Note who can be drawn for the next job. Operators may have joined, and the node may have excluded some for
        lying. If a third of the others cannot be drawn, the quoted odds would not hold. Then raise UnaffordableJob if
        the job's budget is the cause, and else CohortTooLarge."""
        self._eligible = {offer.operator for offer in quote.offers}
        self._operators |= self._eligible
        others = self._operators - self._find_removed(quote, self._excusing_rules)
        needed = min(self.operators_min, count_two_thirds(len(others)))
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

    def observe_held_job(self, job: Explanation) -> None:
        """Add the operators for which a job has waited in vain to the `holders`."""
        unstarted = {member.node for member in job.members if member.round == job.round and member.said in UNSTARTED}
        latest = sorted(ranked.operator for ranked in job.ranking if ranked.node in unstarted)
        self.holders = tuple(dict.fromkeys((*latest, *self.holders)))

    def list_left_out(self) -> list[str]:
        """Return the holders that the next draw omits.

        Colluders hold a job to get another draw, but an honest operator may just be overloaded. Each honest one that is
        left out raises the colluders' odds, so the draw keeps at least as many operators as the quoted odds need.
        """
        spare = max(0, len(self._eligible) - self.operators_min)
        return [operator for operator in self.holders if operator in self._eligible][:spare]

    def leave_out_holders(self, draft: Draft) -> Draft:
        """Return the draft whose quote was observed last, without the operators of `list_left_out`."""
        if not (left_out := self.list_left_out()):
            return draft
        shunned = (*draft.demands.shunned, *left_out)[:OPERATORS_MAX]
        return dataclasses.replace(draft, demands=msgspec.structs.replace(draft.demands, shunned=shunned))

    def list_slots(self) -> list[int]:
        """Return the number of slots of each provider that is online and can be drawn."""
        drawable = self._eligible.difference(self.list_left_out())
        return [one.slots for one in self._ready if one.operator in drawable]
