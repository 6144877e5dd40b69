"""Explains the current state of a job: which rule excluded which node, which timeout applies, which members were
assigned, and how they responded.
"""

from __future__ import annotations

import re

from quorate.jobs.requester.state import GOODBYE, JobState, Note, Round, Slot
from quorate.jobs.requester.timeouts import name_running_timeout, phase_deadline
from quorate.market.matching import Removal
from quorate.model.responses.views import Explanation, Member, NoteView, RemovedNode
from quorate.model.units import Millis
from quorate.model.verdict import Tally

REMOVED = re.compile(r'rule (?P<rule>[a-z ]{1,32}(?:"[^"]*")?) removed (?P<node>[0-9a-f]{8}): it (?P<why>.*)', re.S)
NEVER = 1 << 61  # a deadline this late means that there is none


def build_removal_note(removal: Removal, now: Millis) -> Note:
    """Return a line for the job's history that says which node was excluded from running it, and why.

    `explain` parses the line again.

    `now` is the node's time in Unix milliseconds.
    """
    return Note(now, removal.line)


def explain(state: JobState, now: Millis) -> Explanation:
    """Return what `quorate explain` prints about a job: its stage, error, running timeout, providers and history.

    `now` is the node's time in Unix milliseconds.
    """
    clock = "none" if state.ended_ms else name_running_timeout(state)
    deadline = phase_deadline(state)
    removed, notes = _split_notes(state.notes)
    error, detail = state.fault
    return Explanation(
        job=state.job_id.hex(),
        state=state.state,
        stage=state.stage,
        error=error,
        detail=detail,
        clock=clock,
        clock_left_ms=max(0, deadline - now) if clock != "none" and deadline < NEVER else 0,
        round=len(state.rounds),
        rounds_max=state.terms.rounds if state.agreement else 0,
        removed=removed,
        members=tuple(_describe_member(past, slot) for past in state.rounds for slot in past.slots),
        notes=notes,
    )


def _split_notes(notes: tuple[Note, ...]) -> tuple[tuple[RemovedNode, ...], tuple[NoteView, ...]]:
    """Split the lines of a job's history in two: why each node was last excluded from running the job, and all other
    lines.
    """
    removed: dict[str, RemovedNode] = {}
    lines = []
    for note in notes:
        parsed = REMOVED.fullmatch(note.text)
        if parsed:
            removed[parsed["node"]] = RemovedNode(
                node=parsed["node"], rule=parsed["rule"], why=parsed["why"], time_ms=note.time_ms
            )
        else:
            lines.append(NoteView(note.time_ms, note.text))
    return tuple(removed.values()), tuple(lines)


def _describe_member(past: Round, slot: Slot) -> Member:
    """Return a provider's row in `quorate explain`: its latest message, or the reason why it was dropped.

    `past` is a round (one attempt to run the job), and `slot` is the provider's record in it.
    """
    messages = (
        ("opening", slot.opening is not None),
        ("commit", slot.commit is not None),
        ("started", bool(slot.started_ms)),
        ("ack", slot.ack is not None),
    )
    latest = slot.gone or next((word for word, is_received in messages if is_received), "nothing")
    return Member(node=slot.member.hex(), round=past.number, said=latest, holds=not slot.gone)


def list_setbacks(state: JobState) -> tuple[str, ...]:
    """Return what went wrong with each provider in the job's last round that did not vote for the accepted result.

    Each phrase has the provider as its subject, such as "did not answer". Return () if no result was accepted.
    """
    last = state.current.tally if state.accepted else None
    if last is None:
        return ()
    return tuple(_describe_setback(slot, last) for slot in state.current.slots if slot.member not in last.agreed)


def list_outvoted_operators(state: JobState) -> tuple[str, ...]:
    """Return the sorted names of the operators whose providers returned another result than the job's accepted one."""
    if not state.accepted:
        return ()
    slots = (slot for past in state.rounds if past.tally for slot in past.slots if slot.member in past.tally.dissented)
    outvoted = (slot.member for slot in slots if slot.opening and slot.opening.body.vote != state.accepted)
    return tuple(sorted(map(state.operator_of, outvoted)))


def _describe_setback(slot: Slot, last: Tally) -> str:
    """Return a phrase that says why a provider did not vote for the job's accepted result, such as "refused it".

    `slot` is the provider's record in the last round, and `last` is that round's vote count. Clients compare these
    phrases, so they must not change.
    """
    if slot.member in last.dissented:
        return "gave another result"
    if slot.member in last.failed:
        return "could not run it"
    if slot.gone == GOODBYE:
        return GOODBYE
    if slot.gone.startswith("refused"):
        return "refused it"
    return "did not answer" if slot.gone in ("", "silent", "unreached") else "did not finish"
