"""The checks of a job's enclaves by the requester's node (ADR 0103).

While a member works, it answers a new nonce at an interval. If its evidence is wrong or does not come, it loses its
place. Its opening counts only with final evidence for that claim. All evidence must have the key for which the client
has wrapped.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from quorate.crypto.digests import digest
from quorate.errors import EvidenceRefused, InvalidField
from quorate.jobs.requester import rounds, spare_members
from quorate.jobs.requester.state import JobState, JobStep, Slot, note, slot_of, with_round, with_slot
from quorate.jobs.requester.timeouts import PROBE_MS, QUIET_MS
from quorate.model.claim import Opening
from quorate.model.effects import Effect, Send
from quorate.model.enclave import EnclaveChallenge, MemberEvidence
from quorate.model.submission import JobWraps
from quorate.model.units import Millis, NodeId
from quorate.privacy.enclave_evidence import verified, vouched_body

INTERVAL_MS = 10_000
UNANSWERED_MAX = 15
"""A member that sends other messages but leaves so many challenges in a row unanswered loses its place."""


def challenge(state: JobState, nonce: bytes) -> EnclaveChallenge:
    return EnclaveChallenge(state.agreement_id, state.value.core.program.digest, nonce, state.terms.settle_by_ms)


def require_evidence(state: JobState, given: JobWraps) -> None:
    """Raises a UserError unless each wrap for an enclave comes with its evidence. The receipt has to show that."""
    wrapped = [wrap.member for wrap in given.wraps if wrap.sealed and state.terms.attested]
    if [found.member for found in given.evidence if found.nonce] != wrapped or len(given.evidence) > len(wrapped):
        raise InvalidField("it is not that of the members with a wrapped key", field="evidence")
    for found in given.evidence:
        verified(state.value.core, state.agreement_id, found.member, found)


def is_vouched_for(state: JobState, sender: NodeId, opening: Opening) -> bool:
    if not state.terms.attested:
        return True
    slot = slot_of(state.current, sender)
    return slot is not None and slot.final is not None and vouched_body(slot.final) == opening.body


def received(state: JobState, sender: NodeId, found: MemberEvidence, now: Millis) -> JobStep:
    slot = slot_of(state.current, sender) if state.rounds and state.terms.attested else None
    if slot is None or slot.gone or slot.opening is not None or found == slot.final:
        return state, ()
    if found.nonce and found.nonce != _nonce(state, slot):
        return state, ()  # a late or repeated answer
    if fault := _fault(state, sender, found):
        why = f"its evidence is refused: {fault}"
        if spare_members.may_step_back(state, slot):
            return rounds.lose(state, slot, why, now)
        return note(state, now, f"{sender.hex()[:8]}: {why}"), ()
    slot = replace(slot, vouched_ms=now, unanswered=0) if found.nonce else replace(slot, final=found)
    return with_round(state, with_slot(state.current, slot)), ()


def _fault(state: JobState, member: NodeId, found: MemberEvidence) -> str:
    if not any(first.member == member and first.key == found.key for first in state.evidence):
        return "the client has wrapped nothing for its key"
    try:
        verified(state.value.core, state.agreement_id, member, found)
    except EvidenceRefused as fault:
        return fault.message[:80]
    return ""


def _since(slot: Slot) -> Millis:
    return max(slot.assigned_ms, slot.vouched_ms)


def _nonce(state: JobState, slot: Slot) -> bytes:
    """It changes with each good answer. The member cannot know it before."""
    return digest("interval nonce", state.secret, slot.member, _since(slot).to_bytes(8))


def tick(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    """Challenges the members whose evidence is old. Those that are silent altogether have their own clocks."""
    effects: list[Effect] = []
    for slot in state.current.live if state.stage == "round" and state.terms.attested else ():
        is_due = now >= max(_since(slot) + INTERVAL_MS, slot.challenged_ms + PROBE_MS)
        if slot.commit is not None or not is_due or now >= slot.last_heard(heard) + QUIET_MS:
            continue
        if slot.unanswered >= UNANSWERED_MAX:
            state, lost = rounds.lose(state, slot, "its enclave gives no evidence", now)
            return state, (*effects, *lost)
        slot = replace(slot, challenged_ms=now, unanswered=slot.unanswered + 1)
        state = with_round(state, with_slot(state.current, slot))
        effects.append(Send(slot.member, challenge(state, _nonce(state, slot)), after_save=False))
    return state, tuple(effects)
