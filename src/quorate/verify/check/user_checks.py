"""Ends the checks of one user, and remembers whom that user distrusts. The proof in `odds.py` rests on two rules.

1. A lead whose claim is not accepted is distrusted in the open checks, and in the user's next `DISTRUST_CHECKS`.
2. A result that stands by the order waits for each earlier, undecided check that one of its operators leads. Otherwise
   colluders could lie in many jobs at once, and keep the lucky ones.

Distrust of an honest operator costs runs, but no safety, so it needs no proof and has no cap.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping

import msgspec
from msgspec.structs import replace

from quorate.verify.check.counting import Check, Claim, Verdict, judge

DISTRUST_CHECKS = 1_000


class UserChecks(msgspec.Struct, frozen=True):
    """`open` has the checks by job, in the order in which their leads have committed. `distrusted_until` has the number
    of `begun` checks at which each operator is trusted again."""

    open: Mapping[bytes, Check] = {}
    begun: int = 0
    distrusted_until: Mapping[str, int] = {}

    @property
    def distrusted(self) -> frozenset[str]:
        return frozenset(operator for operator, end in self.distrusted_until.items() if end > self.begun)


def record(state: UserChecks, job: bytes, check: Check) -> UserChecks:
    """Begin a check, or bring an open one up to date. It must begin before its order is drawn."""
    before = state.open.get(job)
    check = replace(check, distrusted=check.distrusted | (before.distrusted if before else state.distrusted))
    return replace(state, open={**state.open, job: check}, begun=state.begun + (before is None))


def release(state: UserChecks) -> tuple[UserChecks, dict[bytes, Verdict]]:
    """End the checks whose verdict is final, and return those verdicts."""
    verdicts = {}
    undecided_leads = set[str]()
    for job in list(state.open):
        check = state.open[job]
        verdict = judge(check)
        if verdict is None:
            undecided_leads.add(check.lead)
        elif verdict.way != "order" or undecided_leads.isdisjoint(verdict.operators):
            verdicts[job] = verdict
            state = _end(state, job, _list_losers(check, verdict.claim))
    return state, verdicts


def give_up(state: UserChecks, job: bytes) -> UserChecks:
    """End a check whose time or budget has run out. Colluders can bring that about after a bad draw."""
    return _end(state, job, _list_losers(state.open[job], None))


def cancel(state: UserChecks, job: bytes) -> UserChecks:
    """End a check at the user's wish. Unless it is disputed, its lead is distrusted only in the checks that are open,
    or else cancelling a batch would make every later job need a majority."""
    check = state.open[job]
    if check.is_disputed:
        return give_up(state, job)
    return replace(_end(state, job, {check.lead}), distrusted_until=state.distrusted_until)


def _list_losers(check: Check, accepted: Claim | None) -> set[str]:
    """Return the operators to distrust. Without an accepted claim, those are the lead and all that differ from it.

    That includes runs that were cut short, or else a confirmer could raise the cost of every job with false timeouts.
    """
    if accepted is not None:
        return check.claims.keys() - check.list_agreeing(accepted)
    results = Counter(claim for claim in check.claims.values() if not claim.is_cut_short)
    if 2 * (results.total() - max(results.values(), default=0)) >= check.operators:
        return set()  # half of the pool differs from each result, so honest operators differ too
    return {check.lead} | (check.claims.keys() - check.list_agreeing(check.claims[check.lead]))


def _end(state: UserChecks, job: bytes, losers: Collection[str]) -> UserChecks:
    until = {**state.distrusted_until, **dict.fromkeys(sorted(losers), state.begun + DISTRUST_CHECKS)}
    others = {key: check for key, check in state.open.items() if key != job}
    if losers:
        others = {key: replace(one, distrusted=one.distrusted.union(losers)) for key, one in others.items()}
    return UserChecks(others, state.begun, until)
