"""Keeps a settled job's data for 30 days, and the parts that `status`, `explain` and the receipt need for a year."""

from __future__ import annotations

import contextlib
from functools import partial

import msgspec

from quorate.errors import NoNetwork
from quorate.execute.kinds import blobs_of
from quorate.jobs.requester.state import JobState
from quorate.model.units import Digest
from quorate.node.loop.rows import pack
from quorate.node.roles.requester.buying.asks import ANSWER_ROWS
from quorate.node.roles.requester.buying.market_state import MarketState
from quorate.node.roles.requester.views import quoted_by
from quorate.node.state_machines import Needs, RetentionRule

RESULT_DAYS = 30


def job_retention(market: MarketState) -> RetentionRule[JobState]:
    return RetentionRule(
        days=RESULT_DAYS, needs=_needs, remains=_pack_for_archive, remains_need=partial(_receipt_needs, market)
    )


def delivered(state: JobState) -> tuple[Digest, ...]:
    """Return the digests of the results and logs that have been received and stored."""
    return tuple(digest for one in state.arrivals if one.stored for digest in (one.result_digest, one.log_digest))


def outputs_of(state: JobState) -> tuple[Digest, ...]:
    """Return the digests of the results and logs that members have delivered, and of the result's proof."""
    slots = state.current.slots if state.rounds and state.agreement and state.terms.is_joint else ()
    logs = (slot.opening.body.log_digest for slot in slots if slot.opening)
    return (*delivered(state), *logs, *_list_proof_digests(state))


def _list_proof_digests(state: JobState) -> tuple[Digest, ...]:
    return (Digest(state.proved.opening.body.evidence),) if state.proved and state.proved.opening else ()


def _needs(state: JobState) -> Needs:
    given = (digest for _, digest in blobs_of(state.value))
    named = (digest for arrival in state.arrivals for digest in (arrival.result_digest, arrival.log_digest))
    unchecked = (slot.unchecked.body.evidence for past in state.rounds for slot in past.slots if slot.unchecked)
    return Needs((*given, *named, *outputs_of(state), *map(Digest, filter(None, unchecked))), state.cancel_acks)


def _receipt_needs(market: MarketState, state: JobState) -> Needs:
    offers = [Digest(entry.offer) for entry in state.roster.entries if entry.can_be_asked] if state.roster else []
    statements = quoted_by(state)
    for offer in offers:
        with contextlib.suppress(NoNetwork):  # the ledger picks the offers of a contract call, so one may be missing
            statements.append(market.signed_offer(offer))
    outcomes = [arrival.result_digest for arrival in state.arrivals] if state.value.core.effective_call else []
    plans = [state.value.core.program.digest, *_list_proof_digests(state)] if state.value.parts or state.proved else []
    return Needs(outcomes + plans, statements, [(ANSWER_ROWS if state.ask else "offer", offer) for offer in offers])


def drop_unused_wraps(state: JobState) -> JobState:
    """Return the state with only the wrapped (encrypted) input keys that the receipt needs: the assigned members'."""
    asked = {slot.member for past in state.rounds for slot in past.slots}
    wraps = tuple(wrap for wrap in state.wraps if wrap.member in asked)
    return msgspec.structs.replace(state, wraps=wraps)


def _pack_for_archive(state: JobState) -> bytes:
    return pack(msgspec.structs.replace(drop_unused_wraps(state), cancel_acks=()))
