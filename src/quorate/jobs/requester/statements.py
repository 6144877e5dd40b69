"""Makes the signed statements of the requester's node about a job. They do not depend on the time, so repeating one
gives the same bytes."""

from __future__ import annotations

from functools import lru_cache

from quorate.crypto.digests import digest
from quorate.jobs.requester.state import JobState, Round, Slot, cohort_salt
from quorate.model.assignment import Assignment, CancelOrder
from quorate.model.claim import Commit, DeliveryAck, Opening
from quorate.model.codec import Value, decode
from quorate.model.units import Digest, NodeId
from quorate.verify.claims import opens


def assignment(state: JobState, current: Round, member: NodeId) -> Assignment:
    """The assignment for `member`. Repeating it gives the same bytes."""
    wrap = next((wrap.sealed for wrap in state.wraps if wrap.member == member), b"")
    drawn = tuple(slot.member for slot in current.slots[: current.drawn])
    return Assignment(
        network=state.terms.network,
        agreement=state.agreement_id,
        round=current.number,
        member=member,
        cohort=_cohort(state.secret, current.number, drawn),
        wrap=wrap,
    )


@lru_cache(maxsize=1024)
def _cohort(secret: bytes, number: int, drawn: tuple[NodeId, ...]) -> Digest:
    """The commitment to a round's cohort. It is cached, because assignments are made again for each comparison."""
    return digest("cohort", cohort_salt(secret, number), *drawn)


def openings(current: Round) -> dict[NodeId, Opening]:
    """The openings of a closed round in the order of its members."""
    listed = current.close.members if current.close else ()
    found = {slot.member: slot.opening for slot in current.slots if slot.opening is not None}
    return {member: found[member] for member in listed if member in found}


def opens_place(state: JobState, slot: Slot, opening: Opening) -> bool:
    """Whether `opening` opens the commitment of the member in this place."""
    if slot.commit is None or (opening.network, opening.member) != (state.terms.network, slot.member):
        return False
    is_bound = opening.assignment == decode(slot.commit.body, Commit).assignment
    return is_bound and opens(opening, slot.commitment, state.terms)


def delivery_ack(state: JobState, result: Digest) -> DeliveryAck:
    return DeliveryAck(
        network=state.terms.network,
        agreement=state.agreement_id,
        round=state.current.number,
        result_digest=result,
    )


def own_statements(state: JobState) -> tuple[Value, ...]:
    """The statements that this node signs again for the record: assignments, closings, abortions, the receipt of the
    delivery, the voucher."""
    said: list[Value] = []
    for past in state.rounds:
        said.extend(assignment(state, past, slot.member) for slot in past.slots)
        said.extend(statement for statement in (past.close, past.abort) if statement is not None)
    said.extend(delivery_ack(state, result) for result in state.acknowledged)
    return (*said, state.voucher) if state.voucher else tuple(said)


def cancel_order(state: JobState) -> CancelOrder:
    return CancelOrder(network=state.terms.network, agreement=state.agreement_id)
