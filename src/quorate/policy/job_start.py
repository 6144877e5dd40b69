"""Evaluates policies before a job starts: the start rules, the quota of the job's region, and the offer rules.

The ledger draws the members of a contract call or a jury, and a requester may not restrict that draw. Such a job
therefore starts only if the offer rules allow it regardless of the provider. Decisions have two wordings: `SHOWN` is
for users, and `CARRIED` is the one that logs store.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from quorate.errors import QuotaReached
from quorate.model.sentences.sentence_wording import CARRIED, SHOWN, Wording
from quorate.policy.facts import JobQuestion, Question
from quorate.policy.read import Policy
from quorate.policy.rulebook import Rulebook
from quorate.policy.rules import NO_POLICY, Decision, decide, decide_each

QUOTA_AGAIN_S = 5
NO_LIMIT = (1 << 63) - 1
NOT_CHOSEN = "it needs the provider, and the ledger draws those of this job; let it spare job.drawn_by_ledger"


class JobRuling(NamedTuple):
    """The decisions on a job's start and on each offer. If `is_full`, only the quota blocks it, so retry later."""

    start: Decision
    is_full: bool = False
    offers: tuple[Decision, ...] = ()

    @property
    def providers(self) -> int:
        return sum(one.allowed for one in self.offers)

    @property
    def left_out(self) -> dict[str, int]:
        return dict(sorted(Counter(one.rule for one in self.offers if not one.allowed).items()))

    @property
    def line(self) -> str:
        return self.worded(SHOWN)

    def worded(self, wording: Wording) -> str:
        return "; ".join((self.start.worded(wording), *(self._removals(wording) if self.start.allowed else ())))

    def lack(self, places: int) -> str:
        """Describe what the job must wait for (quota, or enough allowed offers for `places` members), or return ""."""
        if self.is_full:
            return f"for room under {self.start.reason}"
        is_short = self.start.allowed and self.left_out and self.providers < places
        return "; ".join((f"it needs {places}", *self._removals(SHOWN))) if is_short else ""

    def _removals(self, wording: Wording) -> list[str]:
        gone = sorted(Counter(one.reason_in(wording) for one in self.offers if not one.allowed).items())
        return [wording.say("policy_left_out", count=count, offers=len(self.offers), reason=why) for why, count in gone]

    def require(self) -> None:
        """Raise PolicyRefused if the job is denied, or QuotaReached with a retry delay if only the quota blocks it."""
        if self.is_full:
            fix = "wait until a job has ended, or publish an emergency order"
            raise QuotaReached(f"the job is {self.start.line}", field="quota", fix=fix).after(QUOTA_AGAIN_S)
        self.start.require("the job")


def judged(book: Rulebook, question: JobQuestion, at_ms: int, policies: Sequence[Policy] | None = None) -> JobRuling:
    """Evaluate a job under `policies`, which default to the enforced ones."""
    policies = book.enforced if policies is None else policies
    starts = [_decide_start(book, policy, question, at_ms) for policy in policies] or [JobRuling(NO_POLICY)]
    first = min(starts, key=lambda one: (one.start.allowed, one.is_full))
    if question.job["here"] or question.job["drawn_by_ledger"]:
        return first
    return first._replace(offers=tuple(decide_each(policies, "offer", question.job, question.offers)))


def shadow_lines(book: Rulebook, question: JobQuestion, at_ms: int) -> tuple[str, ...]:
    """Return what each shadow (trial) policy would have decided, in the wording that logs store."""
    return tuple(judged(book, question, at_ms, [policy]).worded(CARRIED) for policy in book.shadows)


def _decide_start(book: Rulebook, policy: Policy, question: JobQuestion, at_ms: int) -> JobRuling:
    job = question.job
    limit, order = book.limit(policy, job["region"], at_ms) or (NO_LIMIT, "")
    start = decide([policy], Question("start", job, {"open": question.open, "limit": limit}))
    if not start.allowed:
        return JobRuling(start)
    if job["drawn_by_ledger"] and not (anybody := decide([policy], Question("offer", job, None))).allowed:
        return JobRuling(anybody._replace(fault=anybody.fault and NOT_CHOSEN))
    if question.open >= limit:
        rule = CARRIED.say("policy_quota", region=job["region"][:32] or CARRIED["policy_no_region"], limit=f"{limit:,}")
        rule += CARRIED.say("policy_order", order=order) if order else ""
        return JobRuling(Decision(False, policy.id, rule), is_full=True)
    return JobRuling(start)
