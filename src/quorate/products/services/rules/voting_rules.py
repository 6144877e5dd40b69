"""The rules for what a member may sign. They use no clock, so a slow machine can delay a service but not fork it.

A *term* is one leader's period. In it, a member *holds* (accepts) one slot (batch of messages) per position, ever; the
slot is *open* until it is agreed. A *vow* is a vote to end the term, after which the member signs no result in it. It
saves its state before signing either.
"""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_slot import AgreedSlot, Milestone, SignedLead, SlotLead, Vow
from quorate.model.units import Digest, NodeId


class VotingState(msgspec.Struct, frozen=True):
    """A member's voting state. The next slot of `term` follows `base`, which `agreed` proves unless the term starts
    there. `twice` holds two conflicting proposals ("leads") that the leader signed for one position."""

    term: int
    base: Milestone
    agreed: AgreedSlot | None = None
    open: SignedLead | None = None
    has_vowed: bool = False
    twice: tuple[SignedLead, ...] = ()


def entered(record: ServiceRecord) -> VotingState:
    return VotingState(record.term, record.start)


def advanced(state: VotingState, agreed: AgreedSlot) -> VotingState:
    """Advance past an agreed slot. Only a proof from this term counts, as the ledger accepts no other in a vote."""
    if agreed.result.term != state.term or agreed.result.after.count <= state.base.count:
        return state
    return replace(state, base=agreed.result.after, agreed=agreed, open=None)


def required_slot(state: VotingState, record: ServiceRecord) -> Digest | None:
    """Return the slot that the ledger requires next, because its replies may have been sent in an earlier term."""
    return record.first if state.base == record.start else None


def may_hold(state: VotingState, record: ServiceRecord, lead: SlotLead) -> bool:
    """Return whether the proposal may be accepted. This is allowed after voting: the next vote then reports it."""
    is_next = state.open is None and (lead.term, lead.before) == (state.term, state.base)
    return is_next and required_slot(state, record) in (None, lead.slot)


def held(state: VotingState, signed: SignedLead) -> VotingState:
    return replace(state, open=signed)


def compared(state: VotingState, one: SignedLead, other: SignedLead) -> VotingState:
    """Return the state, with the evidence added if these two proposals of the current leader conflict."""
    is_twice = one.lead.slot != other.lead.slot and replace(one.lead, slot=other.lead.slot) == other.lead
    return replace(state, twice=(one, other)) if is_twice and one.lead.term == state.term and not state.twice else state


def may_sign(state: VotingState, slot: Digest) -> bool:
    return not state.has_vowed and state.open is not None and state.open.lead.slot == slot


def vowed(state: VotingState) -> VotingState:
    return replace(state, has_vowed=True)


def vow_of(state: VotingState, service: Digest, without: NodeId | None) -> Vow:
    assert state.has_vowed
    return Vow(service, state.term, state.agreed, state.open, state.twice, without)
