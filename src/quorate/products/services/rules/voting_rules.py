"""The voting rules: what a member may sign. No clock decides anything here, so a slow machine can delay a service but
not split it.

    entered ──held──▶ open ──advanced──▶ no slot open ──held──▶ open ...
                 in any of them: vowed, and no result is signed until the next term is entered

A member saves this state before it signs a result or a vow. It holds one slot at each place of a term, ever.
"""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_slot import AgreedSlot, Milestone, SignedLead, SlotLead, Vow
from quorate.model.units import Digest, NodeId


class Keeping(msgspec.Struct, frozen=True):
    """The next slot of `term` follows `base`. `agreed` proves that place, unless the term starts there. `twice` has two
    leads for one place."""

    term: int
    base: Milestone
    agreed: AgreedSlot | None = None
    open: SignedLead | None = None
    has_vowed: bool = False
    twice: tuple[SignedLead, ...] = ()


def entered(record: ServiceRecord) -> Keeping:
    return Keeping(record.term, record.start)


def advanced(state: Keeping, agreed: AgreedSlot) -> Keeping:
    """Only a proof of this term counts, because the ledger takes no other in a vow."""
    if agreed.result.term != state.term or agreed.result.after.count <= state.base.count:
        return state
    return replace(state, base=agreed.result.after, agreed=agreed, open=None)


def required_slot(state: Keeping, record: ServiceRecord) -> Digest | None:
    """The slot that the ledger has put next, because an answer of it may have left in an earlier term."""
    return record.first if state.base == record.start else None


def may_hold(state: Keeping, record: ServiceRecord, lead: SlotLead) -> bool:
    """A member that has vowed may still hold a slot. Its next vow then shows that the slot exists."""
    is_next = state.open is None and (lead.term, lead.before) == (state.term, state.base)
    return is_next and required_slot(state, record) in (None, lead.slot)


def held(state: Keeping, signed: SignedLead) -> Keeping:
    return replace(state, open=signed)


def compared(state: Keeping, one: SignedLead, other: SignedLead) -> Keeping:
    """Notes it if these two leads of the present leader contradict each other."""
    is_twice = one.lead.slot != other.lead.slot and replace(one.lead, slot=other.lead.slot) == other.lead
    return replace(state, twice=(one, other)) if is_twice and one.lead.term == state.term and not state.twice else state


def may_sign(state: Keeping, slot: Digest) -> bool:
    return not state.has_vowed and state.open is not None and state.open.lead.slot == slot


def vowed(state: Keeping) -> Keeping:
    return replace(state, has_vowed=True)


def vow_of(state: Keeping, service: Digest, without: NodeId | None) -> Vow:
    assert state.has_vowed
    return Vow(service, state.term, state.agreed, state.open, state.twice, without)
