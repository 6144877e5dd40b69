"""Handles, on the requester's node, a provider's result that needs a cryptographic proof (docs/adr/proofs.md).

    Opening ──▶ VerifyProof ──ProofHeld──▶ the proof is valid: the reveal counts, and the result is stored
                     └────ProofRefuted──▶ CheckProof to the ledger; the round ends as if the member had not revealed

A member whose proof does not arrive is treated like one that does not reveal. The next round requires a proof again.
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
    find_slot,
    note,
    with_round,
    with_slot,
)
from quorate.jobs.requester.statements import is_valid_reveal
from quorate.model.claim import Delivery, Opening
from quorate.model.effects import Effect, Post, VerifyProof
from quorate.model.transaction import CheckProof
from quorate.model.units import Millis, NodeId


def on_reveal(state: JobState, sender: NodeId, opening: Opening, now: Millis) -> JobStep:
    """Request verification of the cryptographic proof for the result that the provider `sender` reveals in `opening`.

    A repeated reveal triggers another verification, in case the proof could not be fetched the first time.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    slot = find_slot(state.current, sender) if state.stage == "opening" else None
    if (
        slot is None
        or slot.gone
        or slot.opening
        or (opening.round, opening.agreement) != (state.current.number, state.agreement_id)
    ):
        return state, ()
    if not is_valid_reveal(state, slot, opening):
        return note(state, now, f"{sender.hex()[:8]} revealed a claim that does not match its commitment"), ()
    return with_round(state, with_slot(state.current, replace(slot, unchecked=opening))), (VerifyProof(opening),)


def _find_waiting_slot(state: JobState, opening: Opening) -> Slot | None:
    """Return the provider's record in the current round if its `opening` awaits proof verification, or else None."""
    slot = find_slot(state.current, opening.member) if state.stage == "opening" else None
    return slot if slot is not None and slot.unchecked == opening else None


def on_proof_verified(state: JobState, event: ProofHeld, now: Millis) -> JobStep:
    """Count a provider's revealed result, because the cryptographic proof of its run is valid.

    The proved statement contains the result, so the provider need not deliver it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    opening = event.opening
    body = event.opening.body
    if (slot := _find_waiting_slot(state, opening)) is None:
        return state, ()
    finding = (
        f"its proof is valid, {event.statement.rows} rows" if event.statement else "the run is too long for a proof"
    )
    state = note(state, now, f"{slot.member.hex()[:8]}: {finding}")
    state, effects = rounds.record_reveal(state, replace(slot, unchecked=None, statement=event.statement), opening, now)
    delivery = Delivery(
        network=opening.network,
        agreement=opening.agreement,
        round=opening.round,
        member=opening.member,
        result_digest=body.result_digest,
        log_digest=body.log_digest,
        result=event.result,
        log=event.log,
    )
    state, keeps = rounds.on_delivery(state, slot.member, delivery, now)
    return state, (*effects, *keeps)


def on_proof_refuted(state: JobState, event: ProofRefuted, now: Millis) -> JobStep:
    """Report to the ledger that the cryptographic proof of a provider's run is invalid, even if its round is over by
    now.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    opening = event.opening
    past = state.rounds[opening.round - 1]
    slot = find_slot(past, opening.member)
    if slot is None or slot.commit is None or slot.unchecked != opening:
        return state, ()
    report = Post(
        CheckProof(
            network=opening.network, agreement=opening.agreement, commit=slot.commit, opening=opening, files=event.files
        )
    )
    if slot.refuted:
        return state, (report,)
    is_waited_for = _find_waiting_slot(state, opening) is not None
    marked = with_slot(past, replace(slot, refuted=True))
    state = replace(state, rounds=tuple(marked if other is past else other for other in state.rounds))
    state = note(state, now, f"{slot.member.hex()[:8]}: its proof is invalid ({event.reason}); reported")
    state, effects = rounds.end_reveal_phase(state, now) if is_waited_for else (state, ())
    return state, (report, *effects)


def reverify_refuted_proofs(state: JobState) -> tuple[Effect, ...]:
    """Return actions that verify the job's invalid proofs again after a restart, because their report to the ledger may
    have been lost. `is_kept` means that the provider has already sent the proof.

    A repeated report is harmless: the ledger responds to the same bytes in the same way.
    """
    slots = (slot for past in state.rounds for slot in past.slots)
    return tuple(VerifyProof(slot.unchecked, is_kept=True) for slot in slots if slot.refuted and slot.unchecked)
