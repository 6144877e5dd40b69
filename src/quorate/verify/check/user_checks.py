"""Ends the checks of one user, and remembers whom that user distrusts. The proof in `odds.py` rests on two rules.

1. A lead whose claim is not accepted is distrusted for the user's next `DISTRUST_RESULTS` results.
2. A result that stands by the order waits for each earlier check that one of its operators leads. Otherwise colluders
   could lie in many jobs at once, and keep the lucky ones.

Distrust of an honest operator costs runs, but no safety, so it needs no proof and has no cap.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

import msgspec
from msgspec.structs import replace

from quorate.verify.check.counting import Check, Claim, Verdict, judge

DISTRUST_RESULTS = 1_000


class UserChecks(msgspec.Struct, frozen=True):
    """`open` has the checks by job, in the order in which their leads have committed. `distrusted_until` has the number
    of `results` at which each operator is trusted again."""

    open: Mapping[bytes, Check] = {}
    results: int = 0
    distrusted_until: Mapping[str, int] = {}

    @property
    def distrusted(self) -> frozenset[str]:
        return frozenset(self.distrusted_until)


def begin(state: UserChecks, job: bytes, check: Check) -> UserChecks:
    """Add a check. Its order must come from a beacon that follows the lead's commitment."""
    return replace(state, open={**state.open, job: replace(check, distrusted=state.distrusted)})


def add_claim(state: UserChecks, job: bytes, operator: str, claim: Claim) -> UserChecks:
    return replace(state, open={**state.open, job: state.open[job].with_claim(operator, claim)})


def release(state: UserChecks) -> tuple[UserChecks, dict[bytes, Verdict]]:
    """End the checks whose verdict is final, and return those verdicts."""
    verdicts = {}
    open_leads = set[str]()
    for job in list(state.open):
        check = state.open[job]
        verdict = judge(check)
        if verdict is None or (verdict.way == "order" and not open_leads.isdisjoint(verdict.operators)):
            open_leads.add(check.lead)
            continue
        verdicts[job] = verdict
        state = _end(state, job, _list_losers(check, verdict.claim), has_result=verdict.claim is not None)
    return state, verdicts


def give_up(state: UserChecks, job: bytes) -> UserChecks:
    """End a check whose time or budget has run out. Colluders can bring that about after a bad draw."""
    check = state.open[job]
    return _end(state, job, {check.lead, *_list_dissenters(check, check.find_commonest()[0])})


def cancel(state: UserChecks, job: bytes) -> UserChecks:
    """End a check at the user's wish. Unless it is disputed, its lead is distrusted only in the checks that are open,
    or else cancelling a batch would make every later job need a majority."""
    check = state.open[job]
    if check.is_disputed:
        return give_up(state, job)
    return replace(_end(state, job, {check.lead}), distrusted_until=state.distrusted_until)


def _list_losers(check: Check, accepted: Claim | None) -> set[str]:
    """Return the operators to distrust after a verdict."""
    if accepted is None:
        # If half of the pool or more differ from each claim, honest operators differ too, so nobody is to blame.
        is_unrepeatable = all(2 * len(_list_dissenters(check, one)) >= check.operators for one in check.claims.values())
        return set() if is_unrepeatable else {check.lead}
    return _list_dissenters(check, accepted) | ({check.lead} - check.list_agreeing(accepted))


def _list_dissenters(check: Check, claim: Claim) -> set[str]:
    return {operator for operator, own in check.claims.items() if own != claim and not own.is_cut_short}


def _end(state: UserChecks, job: bytes, losers: Collection[str], *, has_result: bool = False) -> UserChecks:
    results = state.results + has_result
    until = {operator: end for operator, end in state.distrusted_until.items() if end > results}
    until |= dict.fromkeys(sorted(losers), results + DISTRUST_RESULTS)
    others = {key: check for key, check in state.open.items() if key != job}
    if losers:  # an open check keeps its distrust, however many results pass meanwhile
        others = {key: replace(one, distrusted=one.distrusted.union(losers)) for key, one in others.items()}
    return UserChecks(others, results, until)
