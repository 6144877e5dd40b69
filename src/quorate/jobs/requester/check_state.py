"""Reads the state of a job with the proof `confirm` as the rules of `verify/check/` need it."""

from __future__ import annotations

import msgspec

from quorate.cohort.check_evidence import TIMED_OUT, CheckTerms, build_check, tally_check
from quorate.jobs.decoded_bodies import create_cached_decoder
from quorate.jobs.requester.state import OVERDUE, JobState, Slot, with_round
from quorate.jobs.requester.statements import collect_reveals
from quorate.model.checks import ConfirmersDrawn
from quorate.verify.check.counting import Check

_decode_draw = create_cached_decoder(ConfirmersDrawn)


def read_terms(state: JobState) -> CheckTerms:
    assert state.check
    assert state.roster is not None
    drawn = _decode_draw(state.check.drawn.event) if state.check.drawn else None
    return CheckTerms.of(state.value.core, state.roster, drawn)


def read_check(state: JobState) -> Check | None:
    """Return the check with its claims so far, or None while it has no lead.

    A member that has outrun its time limit counts as one that reports a timeout. Otherwise it could delay every job.
    """
    if not state.check or state.check.lead is None:
        return None
    openings = collect_reveals(state.current)
    check = build_check(read_terms(state), [openings.pop(state.check.lead), *openings.values()])
    overdue = {state.operator_of(slot.member): TIMED_OUT for slot in state.current.slots if slot.gone == OVERDUE}
    return msgspec.structs.replace(
        check, claims={**overdue, **check.claims}, distrusted=frozenset(state.check.distrusted)
    )


def list_pending(state: JobState) -> list[Slot]:
    """Return the members that have been asked, and may still make a claim."""
    return [slot for slot in state.current.live if slot.opening is None]


def record_tally(state: JobState, *, is_final: bool) -> JobState:
    """Return the state with the count that the ledger will make of the same evidence."""
    slots = {slot.member: slot for slot in state.current.slots if slot.commit}
    committed = [entry.provider for entry in state.order if entry.provider in slots]
    openings = [opening for member in committed if (opening := slots[member].opening)]
    tally = tally_check(read_terms(state), committed, openings, is_final)
    return with_round(state, msgspec.structs.replace(state.current, tally=tally))
