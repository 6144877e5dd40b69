"""Checks the enclaves of a job on the requester's node (docs/adr/privacy.md).

While a provider works, its enclave must periodically attest to a new nonce. A provider whose attestation is invalid or
missing is replaced. Its reveal counts only together with a final attestation of that result. Every attestation must
contain the enclave key for which the client encrypted the input key. A `Slot` is a provider's record in a round.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from quorate.crypto.digests import digest
from quorate.errors import EvidenceRefused, InvalidField
from quorate.jobs.requester import rounds, spare_members
from quorate.jobs.requester.state import JobState, JobStep, Slot, find_slot, note, with_round, with_slot
from quorate.jobs.requester.timeouts import PROBE_MS, QUIET_MS
from quorate.model.claim import Opening
from quorate.model.effects import Effect, Send
from quorate.model.enclave import EnclaveChallenge, MemberEvidence
from quorate.model.submission import JobWraps
from quorate.model.units import Millis, NodeId
from quorate.privacy.enclave_evidence import verified, vouched_body

INTERVAL_MS = 10_000
UNANSWERED_MAX = 15
"""A provider that is online but ignores this many consecutive challenges is replaced."""


def build_challenge(state: JobState, nonce: bytes) -> EnclaveChallenge:
    """Return the challenge that asks a provider's enclave to prove its identity by attesting to the fresh `nonce`."""
    return EnclaveChallenge(
        agreement=state.agreement_id,
        program=state.value.core.program.digest,
        nonce=nonce,
        until_ms=state.terms.settle_by_ms,
    )


def require_evidence(state: JobState, given: JobWraps) -> None:
    """Raise a UserError unless each input key in `given` that the client encrypted for an enclave comes with a valid
    attestation of that enclave.

    The job's receipt needs these attestations.
    """
    wrapped = [wrap.member for wrap in given.wraps if wrap.sealed and state.terms.attested]
    if [evidence.member for evidence in given.evidence if evidence.nonce] != wrapped or len(given.evidence) > len(
        wrapped
    ):
        raise InvalidField(
            "the enclave evidence does not match the members for which the client encrypted the input key",
            field="evidence",
        )
    for evidence in given.evidence:
        verified(state.value.core, state.agreement_id, evidence.member, evidence)


def is_reveal_attested(state: JobState, sender: NodeId, opening: Opening) -> bool:
    """Return whether the enclave of the provider `sender` has attested to the result that it reveals in `opening`.

    Always true for a job without enclaves.
    """
    if not state.terms.attested:
        return True
    slot = find_slot(state.current, sender)
    return slot is not None and slot.final is not None and vouched_body(slot.final) == opening.body


def on_evidence(state: JobState, sender: NodeId, evidence: MemberEvidence, now: Millis) -> JobStep:
    """Record the enclave attestation that the provider `sender` has sent. If it is invalid, replace the provider where
    that is still possible.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    slot = find_slot(state.current, sender) if state.rounds and state.terms.attested else None
    if slot is None or slot.gone or slot.opening is not None or evidence == slot.final:
        return state, ()
    if evidence.nonce and evidence.nonce != _derive_nonce(state, slot):
        return state, ()  # a late or repeated response to an earlier challenge
    if error := _find_evidence_error(state, sender, evidence):
        why = f"its enclave evidence is invalid: {error}"
        if spare_members.may_withdraw(state, slot):
            return rounds.replace_member(state, slot, why, now)
        return note(state, now, f"{sender.hex()[:8]}: {why}"), ()
    slot = replace(slot, vouched_ms=now, unanswered=0) if evidence.nonce else replace(slot, final=evidence)
    return with_round(state, with_slot(state.current, slot)), ()


def _find_evidence_error(state: JobState, member: NodeId, evidence: MemberEvidence) -> str:
    """Return why the enclave attestation of the provider `member` is invalid for this job, or "" if it is valid."""
    if not any(first.member == member and first.key == evidence.key for first in state.evidence):
        return "the client did not encrypt the input key for this enclave's key"
    try:
        verified(state.value.core, state.agreement_id, member, evidence)
    except EvidenceRefused as error:
        return error.message[:80]
    return ""


def _find_interval_start(slot: Slot) -> Millis:
    """Return when the provider in `slot` was assigned the job or its enclave last gave a valid attestation, whichever
    is later.

    The time is in Unix milliseconds on the node's clock.
    """
    return max(slot.assigned_ms, slot.vouched_ms)


def _derive_nonce(state: JobState, slot: Slot) -> bytes:
    """Return the fresh value to which the enclave of the provider in `slot` must attest next.

    It changes with each valid response, and the provider cannot predict it.
    """
    return digest("interval nonce", state.secret, slot.member, _find_interval_start(slot).to_bytes(8))


def on_tick(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    """Request a new attestation from each of the job's enclaves whose last one is old, and replace a provider that
    keeps ignoring these requests.

    Providers that send nothing at all are left to the timeouts in `rounds`.

    `heard` has the time of each peer's last message. Times are Unix milliseconds on the node's clock. Return the new
    state and the actions for the node to carry out.
    """
    effects: list[Effect] = []
    for slot in state.current.live if state.stage == "round" and state.terms.attested else ():
        is_due = now >= max(_find_interval_start(slot) + INTERVAL_MS, slot.challenged_ms + PROBE_MS)
        if slot.commit is not None or not is_due or now >= slot.last_heard(heard) + QUIET_MS:
            continue
        if slot.unanswered >= UNANSWERED_MAX:
            state, replacement = rounds.replace_member(
                state, slot, "its enclave did not respond to attestation challenges", now
            )
            return state, (*effects, *replacement)
        slot = replace(slot, challenged_ms=now, unanswered=slot.unanswered + 1)
        state = with_round(state, with_slot(state.current, slot))
        effects.append(Send(slot.member, build_challenge(state, _derive_nonce(state, slot)), after_save=False))
    return state, tuple(effects)
