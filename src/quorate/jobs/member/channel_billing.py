"""Billing for a lease that a channel pays (docs/adr/0114). The member cannot turn to the ledger.

It bills each lease once: when it opens its claim, because the opening names the result, or else when the lease ends.
"""

from __future__ import annotations

import msgspec

from quorate.jobs.member.state import LeaseState, LeaseStep, Vouchered
from quorate.jobs.member.statements import claim
from quorate.market.channel_dues import due_micro
from quorate.model.effects import Bill, Effect, Stop
from quorate.model.units import Millis
from quorate.verify.verdicts import vote_of


def for_opening(state: LeaseState) -> tuple[Effect, ...]:
    offer = state.context.offer
    if not state.terms.channel or offer is None:
        return ()
    return (Bill(due_micro(state.job, state.terms, offer, state.body if vote_of(claim(state).opening) else None)),)


def for_attempt(state: LeaseState) -> tuple[Effect, ...]:
    offer, has_run = state.context.offer, state.started or state.body is not None
    if not state.terms.channel or offer is None or not has_run or state.close is not None:
        return ()
    return (Bill(due_micro(state.job, state.terms, offer, None)),)


def ended(state: LeaseState, event: Vouchered | None, now: Millis) -> LeaseStep:
    """The requester's node has paid what it will pay, or the agreement has expired."""
    if state.stage in ("stopping", "done") or not state.terms.channel:
        return state, ()
    stop: tuple[Effect, ...] = (Stop(),) if state.stage in ("running", "fetching") else ()
    return msgspec.structs.replace(state, stage="done", since_ms=now), (*stop, *for_attempt(state))
