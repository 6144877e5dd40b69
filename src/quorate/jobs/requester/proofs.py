"""The steps of the requester's node for a claim that needs a proof (ADR 0133).

    Opening ──▶ VerifyProof ──ProofHeld──▶ the opening counts, and the result is in the store
                     └────ProofRefuted──▶ CheckProof to the ledger; the round ends as if the member had not opened

A member whose proof does not come is treated like one that does not open. The next round asks for a proof again.
"""

from __future__ import annotations

from msgspec.structs import replace

from quorate.jobs.requester import rounds
from quorate.jobs.requester.state import (
    JobState,
    JobStep,
    ProofHeld,
    ProofRefuted,
    Slot,
    note,
    slot_of,
    with_round,
    with_slot,
)
from quorate.jobs.requester.statements import opens_place
from quorate.model.claim import Delivery, Opening
from quorate.model.effects import Effect, Post, VerifyProof
from quorate.model.transaction import CheckProof
from quorate.model.units import Millis, NodeId


def opened(state: JobState, sender: NodeId, opening: Opening, now: Millis) -> JobStep:
    """Has the claim checked. A repeated opening asks again, in case the proof could not be fetched."""
    slot = slot_of(state.current, sender) if state.stage == "opening" else None
    if (
        slot is None
        or slot.gone
        or slot.opening
        or (opening.round, opening.agreement) != (state.current.number, state.agreement_id)
    ):
        return state, ()
    if not opens_place(state, slot, opening):
        return note(state, now, f"{sender.hex()[:8]} sent an opening that does not open its commitment"), ()
    return with_round(state, with_slot(state.current, replace(slot, unchecked=opening))), (VerifyProof(opening),)


def _waiting(state: JobState, opening: Opening) -> Slot | None:
    slot = slot_of(state.current, opening.member) if state.stage == "opening" else None
    return slot if slot is not None and slot.unchecked == opening else None


def held(state: JobState, event: ProofHeld, now: Millis) -> JobStep:
    """The statement gives the result, so the member need not deliver it."""
    opening, body = event.opening, event.opening.body
    if (slot := _waiting(state, opening)) is None:
        return state, ()
    found = f"its proof holds, {event.statement.rows} rows" if event.statement else "the run is too long for a proof"
    state = note(state, now, f"{slot.member.hex()[:8]}: {found}")
    state, effects = rounds.with_opening(state, replace(slot, unchecked=None, statement=event.statement), opening, now)
    place = (opening.network, opening.agreement, opening.round, opening.member)
    made = Delivery(*place, body.result_digest, body.log_digest, event.result, event.log)
    state, keeps = rounds.delivery(state, slot.member, made, now)
    return state, (*effects, *keeps)


def refuted(state: JobState, event: ProofRefuted, now: Millis) -> JobStep:
    """Reports the claim, also if its round is over by now."""
    opening = event.opening
    past = state.rounds[opening.round - 1]
    slot = slot_of(past, opening.member)
    if slot is None or slot.commit is None or slot.unchecked != opening:
        return state, ()
    report = Post(CheckProof(opening.network, opening.agreement, slot.commit, opening, event.files))
    if slot.refuted:
        return state, (report,)
    is_waited_for = _waiting(state, opening) is not None
    marked = with_slot(past, replace(slot, refuted=True))
    state = replace(state, rounds=tuple(marked if one is past else one for one in state.rounds))
    state = note(state, now, f"{slot.member.hex()[:8]}: its proof does not hold ({event.reason}); reported")
    state, effects = rounds.end_opening(state, now) if is_waited_for else (state, ())
    return state, (report, *effects)


def resume(state: JobState) -> tuple[Effect, ...]:
    """A report may have been lost with the process. The ledger answers the same bytes in the same way."""
    slots = (slot for past in state.rounds for slot in past.slots)
    return tuple(VerifyProof(slot.unchecked, is_kept=True) for slot in slots if slot.refuted and slot.unchecked)
