"""Decides which providers a check would ask now, and for which it still waits.

The odds hold whoever is asked or passed over. So these rules only trade time against further runs and readers.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.jobs.requester.check_budget import estimate_cost_micro
from quorate.jobs.requester.check_state import list_pending, read_terms
from quorate.jobs.requester.state import JobState, Reviewed, Slot
from quorate.jobs.requester.timeouts import OPEN_MS, phase_deadline
from quorate.market.slot_waits import TRANSFER_MS
from quorate.model.agreement import RosterEntry
from quorate.model.units import Millis, NodeId
from quorate.verify.check.asking import Pace, avoid_crowded, choose_operators
from quorate.verify.check.counting import Check

LEAD_CHOICES = 4
"""The lead is one of the first operators of the escrow's draw, so that an eager one does not read every input."""
LOAD_MIN = 4
"""This many runs are added to each load, so that a small machine does not lead only because it is idle."""
CROWDED_FACTOR = 1.8
"""A confirmer with this multiple of the pool's load, for its weight, would end a batch long after the others."""
LATE_MS_MIN = 10_000
LATE_FACTOR = 3
"""A member is passed over once it has taken this many times as long as the slowest one that has finished."""
PATIENCE_FACTOR = 30
"""For at most this many times as long as a run, a job of a batch waits for sleepers."""
HOLD_FACTOR = 10
"""For this many times as long as a run, a result waits for an earlier check if the whole pool is awake."""


class Outlook(NamedTuple):
    """The operators that have made no claim, but still could. The `available` ones have a machine that can be asked
    now. The `pending` ones have been asked, and the `expected` ones among them are neither late nor away."""

    available: dict[str, RosterEntry]
    pending: set[str]
    expected: set[str]
    remaining: set[str]


def survey(state: JobState, check: Check | None, event: Reviewed, now: Millis) -> Outlook:
    slots = state.current.slots
    waiting = list_pending(state)
    pending = {state.operator_of(slot.member) for slot in waiting}
    expected = {state.operator_of(slot.member) for slot in waiting if _is_expected(state, slot, event, now)}
    asked = {slot.member for slot in slots}
    spoken = {*(state.operator_of(slot.member) for slot in slots if slot.commit), *(check.claims if check else ())}
    unasked = [
        one for one in state.order if one.can_be_asked and one.provider not in asked and one.operator not in spoken
    ]
    available: dict[str, RosterEntry] = {}
    for entry in unasked:
        if entry.operator not in expected and not event.is_absent(entry.provider):
            best = available.get(entry.operator, entry)
            available[entry.operator] = min(best, entry, key=lambda one: _measure_load(one, event))
    remaining = pending.union(entry.operator for entry in unasked).difference(check.claims if check else ())
    return Outlook(available, pending, expected, remaining)


def choose_members(
    state: JobState, check: Check | None, outlook: Outlook, event: Reviewed, now: Millis
) -> list[NodeId]:
    """Return the providers that the check would ask now, if its escrow covered them."""
    chosen = _choose_confirmers(state, check, outlook, event, now) if check else _choose_leads(state, outlook, event)
    return [outlook.available[operator].provider for operator in chosen]


def _choose_leads(state: JobState, outlook: Outlook, event: Reviewed) -> list[str]:
    """In a pool so small that the required copies are enough in any order, all of them start at once."""
    terms = read_terms(state)
    wanted = terms.enough if terms.enough <= terms.copies else 1
    trusted = [operator for operator in outlook.available if operator not in event.distrusted]
    firsts = trusted[: max(LEAD_CHOICES, wanted)]
    ranked = sorted(firsts, key=lambda operator: _measure_load(outlook.available[operator], event))
    ranked += [operator for operator in outlook.available if operator not in firsts]
    return ranked[: max(0, wanted - len(outlook.expected))]


def _choose_confirmers(state: JobState, check: Check, outlook: Outlook, event: Reviewed, now: Millis) -> list[str]:
    # A member that is present and runs nothing may never start, so no patience is spent on it.
    idle = (slot.member for slot in list_pending(state) if not (slot.away_ms or event.running.get(slot.member)))
    asleep = outlook.remaining - outlook.available.keys() - outlook.expected - set(map(state.operator_of, idle))
    pace = _select_pace(state, check, event, now, has_sleepers=bool(asleep))
    chosen = choose_operators(check, outlook.available, outlook.expected, asleep, pace)
    if chosen:
        chosen = avoid_crowded(check, chosen, outlook.available, outlook.expected, _find_crowded(state, outlook, event))
    if estimate_cost_micro(state, len(outlook.expected) + len(chosen)) <= state.value.core.budget_micro:
        return chosen
    return choose_operators(check, outlook.available, outlook.expected, asleep, "patient")


def _select_pace(state: JobState, check: Check, event: Reviewed, now: Millis, *, has_sleepers: bool) -> Pace:
    if check.find_confirmers(check.list_agreeing(check.claims[check.lead])):  # only an earlier check holds it back
        # If that one waits for sleepers, it will soon pass them over, which frees all results behind it for nothing.
        factor = 2 * PATIENCE_FACTOR if has_sleepers else HOLD_FACTOR
        return "urgent" if _has_waited(state, factor, now) else "patient"
    return "patient" if event.has_other_work and not _has_waited(state, PATIENCE_FACTOR, now) else "prompt"


def _has_waited(state: JobState, factor: int, now: Millis) -> bool:
    """Return whether the first claim is `factor` runs old, or half of the time that the job had left has passed."""
    first_ms = min(slot.opened_ms for slot in state.current.slots if slot.opening)
    wait_ms = max(LATE_MS_MIN, factor * _measure_longest_ms(state))
    return now > first_ms + min(wait_ms, (phase_deadline(state) - first_ms) // 2)


def _find_crowded(state: JobState, outlook: Outlook, event: Reviewed) -> set[str]:
    """Return the available operators that have far more than their share, and a waiting run for each slot."""
    awake = [entry for entry in state.order if entry.can_be_asked and not event.is_absent(entry.provider)]
    usual = sum(event.loads.get(entry.provider, 0) for entry in awake) / sum(entry.weight for entry in awake)
    return {
        operator
        for operator, entry in outlook.available.items()
        if (load := event.loads.get(entry.provider, 0)) > CROWDED_FACTOR * usual * entry.weight
        and load >= 2 * event.count_slots(entry.provider)
    }


def _is_expected(state: JobState, slot: Slot, event: Reviewed, now: Millis) -> bool:
    if slot.away_ms:
        return False
    if slot.commit:
        return now < slot.committed_ms + OPEN_MS
    half_wait_ms = state.terms.timeouts.until_start_ms // 2
    if not (slot.started_ms or event.running.get(slot.member)):
        wait_ms = min(TRANSFER_MS, half_wait_ms)
    elif sum(other.opening is not None for other in state.current.slots) > 1:
        wait_ms = max(LATE_MS_MIN, LATE_FACTOR * _measure_longest_ms(state))
    elif slot.started_ms:
        return True  # one claim does not show how long the job takes, because a lie takes no time
    else:
        wait_ms = half_wait_ms  # it seems busy, but could hold this job for as long as it runs others
    # If everybody is slow, asking ever more of them would only add to the load.
    passed = sum(other.asked_ms < slot.asked_ms and not other.away_ms for other in list_pending(state))
    return now < slot.assigned_ms + wait_ms * (1 + passed)


def _measure_longest_ms(state: JobState) -> int:
    """Return the longest time from an assignment to its claim."""
    return max(slot.committed_ms - slot.assigned_ms for slot in state.current.slots if slot.opening)


def _measure_load(entry: RosterEntry, event: Reviewed) -> float:
    return (LOAD_MIN + event.loads.get(entry.provider, 0)) / entry.weight
