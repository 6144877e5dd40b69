"""Finds the drawn providers that a job can still assign, as substitutes or in a new round (protocol rule R7)."""

from __future__ import annotations

from quorate.cohort.selection import candidates, list_members
from quorate.jobs.requester.state import JobState, Slot
from quorate.model.units import NodeId
from quorate.verify.methods import method_of


def select_next_cohort(state: JobState) -> tuple[list[NodeId], int]:
    """Return the providers for the job's next round (attempt), and the number of positions in that round.

    The list is empty if no rounds or too few providers are left, or the ledger has already paid or refunded the job.
    """
    number = len(state.rounds) + 1
    proof = state.terms.proof
    width = method_of(proof).width_at_start(number)
    former = frozenset(slot.member for past in state.rounds for slot in past.slots)
    pool = [member for member in _list_eligible_members(state, former) if member not in former]
    enough = state.settlement is None and number <= state.terms.rounds and len(pool) >= method_of(proof).needed(width)
    return pool[:width] if enough else [], width


def list_spare_members(state: JobState) -> list[NodeId]:
    """Return the providers that may still step in as substitutes in the job's current round, in draw order.

    There are none once the ledger has paid or refunded the job.
    """
    if state.settlement is not None:
        return []
    former = frozenset(slot.member for past in state.rounds[:-1] for slot in past.slots)
    assigned = {slot.member for slot in state.current.slots}
    return [member for member in _list_eligible_members(state, former) if member not in assigned]


def may_withdraw(state: JobState, slot: Slot) -> bool:
    """Return whether the provider in `slot` (its record) may still leave the job's current round and be replaced.

    A closed round, whose list of commitments is signed, allows no replacement: a second list would cost the node's
    bond. A provider that has committed may leave only if a substitute exists and its commitment cannot trigger a rerun.
    """
    if state.stage != "round":
        return False
    return slot.commit is None or (bool(list_spare_members(state)) and not method_of(state.terms.proof).may_reexecute)


def _list_eligible_members(state: JobState, former: frozenset[NodeId]) -> tuple[NodeId, ...]:
    """Return the providers that may be assigned to the job, in draw order, given the `former` providers of its earlier
    rounds.

    Only these have an encrypted copy of the input key, and only these count as drawn on the ledger.
    """
    terms = state.terms
    allowed = set(list_members(state.order, terms))
    return tuple(entry.provider for entry in candidates(state.order, former) if entry.provider in allowed)
