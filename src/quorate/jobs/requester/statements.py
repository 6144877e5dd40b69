"""Builds the statements that the requester's node signs about a job. They do not depend on the time, so a repeated one
has the same bytes.
"""

from __future__ import annotations

from functools import lru_cache

from quorate.crypto.digests import digest, remembered_digest
from quorate.jobs.requester.state import JobState, Round, Slot, derive_cohort_salt
from quorate.model.assignment import Assignment, CancelOrder
from quorate.model.claim import Commit, DeliveryAck, Opening
from quorate.model.serialization.codec import Value, decode
from quorate.model.units import Digest, NodeId
from quorate.verify.claims import is_valid_opening


def build_assignment(state: JobState, current: Round, member: NodeId) -> Assignment:
    """Return the message that asks the provider `member` to run the job in the round `current`. A repeated call gives
    the same bytes.
    """
    wrap = next((wrap.sealed for wrap in state.wraps if wrap.member == member), b"")
    drawn = tuple(slot.member for slot in current.slots[: current.drawn])
    return Assignment(
        network=state.terms.network,
        agreement=state.agreement_id,
        round=current.number,
        member=member,
        cohort=_commit_to_cohort(state.secret, current.number, drawn),
        wrap=wrap,
    )


def is_own_assignment(state: JobState, slot: Slot, assignment: Digest) -> bool:
    """Return whether a message names the assignment that this node sent, and not one of another round or job."""
    return assignment == remembered_digest(build_assignment(state, state.current, slot.member))


@lru_cache(maxsize=1024)
def _commit_to_cohort(secret: bytes, number: int, drawn: tuple[NodeId, ...]) -> Digest:
    """Return a salted hash that fixes, but hides, which providers were `drawn` for a job's round `number`.

    The salt is derived from the job's random `secret`. The hash is cached, because assignments are rebuilt for each
    comparison.
    """
    return digest("cohort", derive_cohort_salt(secret, number), *drawn)


def collect_reveals(current: Round) -> dict[NodeId, Opening]:
    """Return the votes that the providers have revealed in a job's round, by provider, in the order of the round's list
    of commitments.

    A vote has none while it still collects commitments. A check has no such list, and keeps the order of assignment.
    """
    revealed = {slot.member: slot.opening for slot in current.slots if slot.opening is not None}
    listed = current.close.members if current.close else revealed
    return {member: revealed[member] for member in listed if member in revealed}


def is_valid_reveal(state: JobState, slot: Slot, opening: Opening) -> bool:
    """Return whether `opening`, a revealed vote, matches the signed commitment (hash) that the provider in `slot` sent
    before.
    """
    if slot.commit is None or (opening.network, opening.member) != (state.terms.network, slot.member):
        return False
    is_bound = opening.assignment == decode(slot.commit.body, Commit).assignment
    return is_bound and is_valid_opening(opening, slot.commitment, state.terms)


def build_delivery_ack(state: JobState, result: Digest) -> DeliveryAck:
    """Return the requester's acknowledgement that the job's result with the hash `result` has arrived. With it the
    providers can prove their delivery.
    """
    return DeliveryAck(
        network=state.terms.network,
        agreement=state.agreement_id,
        round=state.current.number,
        result_digest=result,
    )


def list_own_statements(state: JobState) -> tuple[Value, ...]:
    """Return the statements that this node signs again as evidence: its assignments, the end of each round, its
    acknowledgements of delivery, and the voucher.
    """
    statements: list[Value] = []
    for past in state.rounds:
        statements.extend(build_assignment(state, past, slot.member) for slot in past.slots)
        statements.extend(statement for statement in (past.close, past.abort) if statement is not None)
    statements.extend(build_delivery_ack(state, result) for result in state.acknowledged)
    return (*statements, state.voucher) if state.voucher else tuple(statements)


def build_cancel_order(state: JobState) -> CancelOrder:
    """Return the message that tells a member to stop working on this job."""
    return CancelOrder(network=state.terms.network, agreement=state.agreement_id)
