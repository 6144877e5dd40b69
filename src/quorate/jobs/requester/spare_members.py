"""Which members of the draw a job can still ask: for a free place in its round, or for a new round (R7)."""

from __future__ import annotations

from quorate.cohort.selection import candidates, wrapped_members
from quorate.jobs.requester.state import JobState, Slot
from quorate.model.units import NodeId
from quorate.verify.methods import method_of


def next_cohort(state: JobState) -> tuple[list[NodeId], int]:
    """The members of a new round and its width. No members if rounds or members are used up, or the ledger has
    settled."""
    number, proof = len(state.rounds) + 1, state.terms.proof
    width = method_of(proof).width_at_start(number)
    former = frozenset(slot.member for past in state.rounds for slot in past.slots)
    pool = [member for member in _eligible(state, former) if member not in former]
    enough = state.settlement is None and number <= state.terms.rounds and len(pool) >= method_of(proof).needed(width)
    return pool[:width] if enough else [], width


def spare(state: JobState) -> list[NodeId]:
    """The members that may still take a place in this round, in draw order. None once the ledger has settled."""
    if state.settlement is not None:
        return []
    former = frozenset(slot.member for past in state.rounds[:-1] for slot in past.slots)
    asked = {slot.member for slot in state.current.slots}
    return [member for member in _eligible(state, former) if member not in asked]


def may_step_back(state: JobState, slot: Slot) -> bool:
    """Whether a member may give up its place. Never in a closed round: the node would sign a second end of it, and lose
    its bond. After a commitment only for a reserve, and not if the commitment decides about a re-execution."""
    if state.stage != "round":
        return False
    return slot.commit is None or (bool(spare(state)) and not method_of(state.terms.proof).may_reexecute)


def _eligible(state: JobState, former: frozenset[NodeId]) -> tuple[NodeId, ...]:
    """The members that may be asked, in draw order. The client has wrapped the key for them, and the ledger knows that
    they were drawn."""
    terms = state.terms
    allowed = set(wrapped_members(state.order, method_of(terms.proof).places, terms.rounds, terms.reserves))
    return tuple(entry.provider for entry in candidates(state.order, former) if entry.provider in allowed)
