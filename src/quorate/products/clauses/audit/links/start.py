"""The first audit checks of a case: the log's owner, the clause in force and the event. A `Story` is their state."""

from __future__ import annotations

from quorate.products.clauses.audit.links.context import Story
from quorate.products.clauses.audit.ownership import checked_opening
from quorate.products.clauses.rules.case import case_id_of
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.conditions import answer_words, is_met
from quorate.products.clauses.rules.events import Event, checked_event, read_event
from quorate.products.clauses.rules.log_entries import CaseStarted, Entry, LogOpened, TextPublished, TextWithdrawn
from quorate.products.clauses.rules.parser import checked_clause
from quorate.products.clauses.rules.takeover import refusal_of_takeover
from quorate.products.clauses.rules.triggers import due_event, start_ms
from quorate.receipt.parsed_receipt import StepFailed, require
from quorate.texts.signed import SignedText, read_signed


def check_owner(story: Story) -> None:
    first = story.entries.get(0)
    if not isinstance(first, LogOpened):
        raise StepFailed("entry 0 is missing, or does not open a log")
    binding = story.file(first.binding, "the owner's signature of the log's key")
    story.opened = checked_opening(first, binding, first.key, story.records.network)


def published_text(story: Story, entry: TextPublished) -> SignedText:
    what = f"the {entry.text} {entry.name}@{entry.version}"
    text = read_signed(story.file(entry.envelope, what), None)
    require(text.digest == entry.digest, f"{what} does not match the digest in its entry")
    return text


def check_clause(story: Story, index: int, start: CaseStarted) -> None:
    """Check that each version of the clause validly replaced the previous one, and that the case uses the last."""
    story.link, name = "clause", start.labels.clause.partition("@")[0]
    clause: Clause | None = None
    in_force = False
    for entry in (entry for at, entry in story.entries.items() if at < index):
        if isinstance(entry, TextPublished) and (entry.text, entry.name) == ("clause", name):
            resolve = story.resolver(entry.at_ms)
            clause, story.signers = checked_clause(published_text(story, entry), resolve, clause)
            require(clause.id == f"{name}@{entry.version}", f"the text of {name}@{entry.version} is {clause.id}")
            in_force = True
        elif isinstance(entry, TextWithdrawn) and clause and entry.digest == clause.digest:
            in_force = False
    if clause is None or clause.digest != start.clause or not in_force:
        raise StepFailed(f"{start.labels.clause} was not published, or was no longer in force when the case started")
    story.clause = clause
    caveat = story.told_of(story.signers)
    signed = f"{len(story.signers)} of {len(clause.authorities.dids)} authorities"
    names = ", ".join(map(clause.name_of, story.signers))
    story.found(f"{clause.id}, signed by {signed}: {names}{caveat}", is_shown=not caveat)


def check_takeover(story: Story, start: CaseStarted) -> int:
    """Verify the failed cases that this case takes over, and return the time when the event first arrived.

    The event's age is measured at that time, so it does not expire while the authorities fix their clause.
    """
    story.link = "takeover"
    index = min(_entries_of(story, start.case))
    while earlier := start.takes_over:
        placed = _entries_of(story, earlier)
        entries = list(placed.values())
        refusal = refusal_of_takeover(entries, start)
        if refusal or not isinstance(entries[0], CaseStarted):
            raise StepFailed(f"the case {earlier[:16]} {refusal}")
        require(min(placed) < index, f"the case {earlier[:16]} started after the case that takes it over")
        index, start = min(placed), entries[0]
        check_clause(story.earlier(), index, start)  # its clause was in force earlier, so it is a lower version
        _require_id(start)
        message = f"case {earlier[:16]} of {start.labels.clause} has failed, and has asked for no money"
        story.found(message, is_shown=False)  # only the full log proves that no entry was omitted
    return start.at_ms


def _entries_of(story: Story, case: str) -> dict[int, Entry]:
    return {at: entry for at, entry in story.entries.items() if getattr(entry, "case", "") == case}


def _require_id(start: CaseStarted) -> None:
    expected = case_id_of(start.clause, start.source, start.event_id)
    require(start.case == expected, "the case id does not match this clause and event")


def check_trigger(story: Story, start: CaseStarted, after: Event | None) -> None:
    """Verify the case's event. `after` is the event produced by the end of an earlier, verified case, if any."""
    clause = story.clause
    came_ms = check_takeover(story, start)
    story.link = "trigger"
    content = story.file(start.event, "the event")
    require(start.trigger == clause.on.kind, f"{clause.id} is not started by a trigger of the kind {start.trigger}")
    if clause.on.senders:
        event = checked_event(content, clause, came_ms, story.resolver(start.at_ms))
        start_ms(clause, event, start.at_ms)
        senders = [did for did in event.signers if did in clause.on.senders]
        caveat = story.told_of(senders)
        how = f"signed by {', '.join(map(clause.name_of, senders))}{caveat}"
    else:
        event, caveat = read_event(content), ""
        expected = after if clause.on.kind == "after" else due_event(clause, event.at_ms - 1, event.at_ms)
        require(
            expected is not None and expected.payload == event.payload,
            f"the event matches no scheduled run of {clause.id}, and no end of a case that it follows",
        )
        require(after is not None or event.at_ms <= start.at_ms, "the case has started before it was due")
        how = f"the end of case {event.id[:16]}" if after else f"due at {event.id}"
    require(
        (event.source, event.id) == (start.source, start.event_id),
        "the entry specifies a different event than its file",
    )
    _require_id(start)
    require(start.labels == clause.labels(), "the labels of the case are not those of its clause")
    is_due = is_met(clause, event)
    words = answer_words(clause, event, met=is_due)
    require(is_due, f"the event does not meet the condition: {words}")
    story.event = event
    story.found(f"{event.source} {event.id}: {words}; {how}", is_shown=not caveat)
