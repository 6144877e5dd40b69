"""Computes how many further runs the escrow and the budget of a check can pay for.

Only one group of equal claims earns its price. A claim that has arrived needs only its bill, which is usually far below
its limits, so most disputes fit into the escrow.
"""

from __future__ import annotations

from collections import defaultdict

from quorate.jobs.requester.state import JobState
from quorate.jobs.requester.statements import collect_reveals
from quorate.market.pricing import billed, count_affordable_places, member_pay, meter_of, place_micro
from quorate.model.claim import Vote
from quorate.verify.verdicts import vote_of


def count_budget_places(state: JobState) -> int:
    return count_affordable_places(state.terms, state.value.core.budget_micro)


def estimate_cost_micro(state: JobState, further: int) -> int:
    """Return the highest price of a result that has been claimed, if `further` members agree with it."""
    assert state.check
    bills = defaultdict[Vote, list[int]](list)
    for opening in collect_reveals(state.current).values():
        if vote := vote_of(opening):
            usage = billed([opening.body], meter_of(state.value))
            bills[vote].append(member_pay(state.check.highest, usage, state.terms.price_max_micro))
    return max(((len(group) + further) * max(group) for group in bills.values()), default=0)


def count_needed_places(state: JobState, running: int) -> int:
    """Return how many runs at their limits the escrow must cover while `running` members have yet to claim."""
    each_micro = place_micro(state.terms)
    return max(running, -(-estimate_cost_micro(state, running) // each_micro)) if each_micro else 0
