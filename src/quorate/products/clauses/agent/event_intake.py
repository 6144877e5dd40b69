"""Starts cases: for signed events, for schedules, and after other cases."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Literal

import msgspec

from quorate.errors import BadEvent, EventConflict, InvalidField, QuorateError, UserError, WorldError
from quorate.model.responses.case_views import EventAnswer, EventEffect
from quorate.ports import Row
from quorate.products.clauses.agent.case_files import CaseFiles
from quorate.products.clauses.agent.cases import Cases
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.text_store import TextStore
from quorate.products.clauses.rules import triggers
from quorate.products.clauses.rules.case import begin, case_id_of
from quorate.products.clauses.rules.case_state import CaseState
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.conditions import answer_words, is_met, reading_words
from quorate.products.clauses.rules.events import Event, checked_event, opened_event, require_for
from quorate.products.clauses.rules.log_entries import CaseEnded, Entry, EventReceived, FileName, file_name
from quorate.products.clauses.rules.takeover import occasion_of, refusal_of_takeover

log = logging.getLogger("quorate.agent")

SEEN, UNFOLLOWED = "event", "unfollowed case"  # the second has ended cases whose follow-ups have not started
CONFLICTS_KEPT = 8
"""The number of conflicting versions kept of one event. More would prove nothing new."""


class SeenEvent(msgspec.Struct, frozen=True):
    """A received event. `case` is "" if the condition was not met; `conflicts` are other contents with its id."""

    content: FileName  # the event's digest, which tells a repeat from a conflict
    clause: str
    case: str
    conflicts: tuple[FileName, ...] = ()


class Intake:
    """Starts each event's case once per clause name. A newer version can restart it only through `take_over`."""

    def __init__(self, tools: AgentContext, text_store: TextStore, cases: Cases) -> None:
        self._tools, self._text_store, self._cases = tools, text_store, cases
        self._next_run_ms: dict[FileName, int] = {}
        cases.watchers.append(self._on_case_changed)

    async def take(self, envelope: bytes) -> EventAnswer:
        """Process a signed event. Nothing is written unless its signer is a sender that a clause lists."""
        event, now_ms = opened_event(envelope, self._tools.resolve), self._tools.now_ms()
        takers = self._match_clauses(event, now_ms)
        seen = [(clause, known) for clause, _ in takers if (known := self._seen(clause, event))]
        if others := [(clause, known) for clause, known in seen if known.content != event.content]:
            await self._refuse_conflict(*others[0], event, envelope)
        self._cases.require_room(sum(met for _, met in takers))
        effects = [self._effect(clause, event, envelope, met=met) for clause, met in takers]
        await self._tools.journal.saved()
        short = (self._cases.short_id(effect.case) for effect in effects)
        effects = [msgspec.structs.replace(effect, short=name) for effect, name in zip(effects, short, strict=True)]
        return EventAnswer(event.source, event.id, tuple(effects))

    def _match_clauses(self, event: Event, now_ms: int) -> list[tuple[Clause, bool]]:
        """Return the clauses that accept the event, each with whether it starts a case. Raise BadEvent if none does."""
        takers, rejections = list[tuple[Clause, bool]](), list[BadEvent]()
        clauses = (
            each for each in self._text_store.standing_clauses() if each.on.senders and each.on.source == event.source
        )
        for clause in sorted(clauses, key=lambda each: each.region != event.region):
            try:
                is_new = self._seen(clause, event) is None
                require_for(clause, event, now_ms if is_new else event.at_ms)  # a repeat is never too old
                if met := is_new and is_met(clause, event):
                    triggers.start_ms(clause, event, now_ms)
                takers.append((clause, met))
            except BadEvent as error:
                rejections.append(error)
        if not takers:
            nobody = BadEvent(
                f"no published clause accepts events from the source {event.source}",
                field="source",
                fix="see the sources of the clauses with quorate clause list",
            )
            raise rejections[0] if rejections else nobody
        return takers

    def _effect(self, clause: Clause, event: Event, envelope: bytes, *, met: bool) -> EventEffect:
        if known := self._seen(clause, event):
            outcome: Literal["known", "not met"] = "known" if known.case else "not met"
            return EventEffect(known.clause, outcome, known.case, reading_words(clause, event))
        case_id = self._begin(clause, event, envelope, met=met)
        return EventEffect(clause.id, "started" if met else "not met", case_id, answer_words(clause, event, met=met))

    def _begin(self, clause: Clause, event: Event, envelope: bytes, *, met: bool) -> str:
        now_ms, name = self._tools.now_ms(), self._tools.files.put(envelope)
        case_id = case_id_of(clause.digest, event.source, event.id) if met else ""
        if met:
            self._cases.add(begin(clause, event, name, self._text_store.by_digest[clause.digest].sealed, now_ms))
        else:
            self._log_event(clause, event, name, "not met")
        self._remember(clause, event, SeenEvent(event.content, clause.id, case_id))
        return case_id

    async def _refuse_conflict(self, clause: Clause, known: SeenEvent, event: Event, envelope: bytes) -> None:
        if event.content not in known.conflicts and len(known.conflicts) < CONFLICTS_KEPT:
            self._log_event(clause, event, self._tools.files.put(envelope), "conflict")
            self._remember(clause, event, msgspec.structs.replace(known, conflicts=(*known.conflicts, event.content)))
        await self._tools.journal.saved()
        message = (
            f"the event {event.id} was already received with different content; the first one counts, and both are "
            "kept as evidence"
        )
        raise EventConflict(message, field="id", fix="give each new event a new id")

    def _log_event(self, clause: Clause, event: Event, name: FileName, outcome: Literal["not met", "conflict"]) -> None:
        at_ms, labels = self._tools.now_ms(), clause.labels()
        entry = EventReceived(
            at_ms=at_ms, labels=labels, source=event.source, event_id=event.id, envelope=name, outcome=outcome
        )
        self._tools.journal.add([entry])

    def _seen(self, clause: Clause, event: Event) -> SeenEvent | None:
        row = self._tools.journal.load(SEEN, _key(clause, event))
        return None if row is None else msgspec.msgpack.decode(row, type=SeenEvent)

    def _remember(self, clause: Clause, event: Event, seen: SeenEvent) -> None:
        self._tools.journal.add(rows=[Row(SEEN, _key(clause, event), msgspec.msgpack.encode(seen))])

    def successor(self, case: CaseState) -> str:
        """Return the id of the newest case of the same event, or "" if that is this case."""
        row = self._tools.journal.load(SEEN, _row_key(*occasion_of(case.start)))
        newest = msgspec.msgpack.decode(row, type=SeenEvent).case if row else ""
        return "" if newest == case.id else newest

    def take_over(self, old: CaseState) -> str:
        """Restart a failed case's event under the clause's current version. Raise InvalidField, BadEvent or Gone."""
        before, now_ms = self._text_store.clause(old.start.clause), self._tools.now_ms()
        clause = next((one for one in self._text_store.standing_clauses() if one.name == before.name), before)
        if newest := self.successor(old):
            old = self._cases.named(newest)
            before = self._text_store.clause(old.start.clause)
            if old.end != "failed" or clause.version <= before.version:
                return newest
        files = CaseFiles(self._tools, before, old)
        new = begin(clause, files.event, old.start.event, self._text_store.by_digest[clause.digest].sealed, now_ms)
        if refusal := refusal_of_takeover(self._cases.entries(old), new.start):
            limit = "a failed case of an older version that has requested no payment"
            raise InvalidField(
                f"the case cannot be taken over, because it {refusal}",
                field="case",
                limit=limit,
                fix="use quorate case rewind to repeat the case under its own version",
            )
        self._require_triggered(clause, files, old)
        self._cases.require_room(1)
        self._cases.add(msgspec.structs.replace(new, start=msgspec.structs.replace(new.start, takes_over=old.id)))
        seen = self._seen(clause, files.event) or SeenEvent(files.event.content, "", "")
        self._remember(clause, files.event, msgspec.structs.replace(seen, clause=clause.id, case=new.id))
        return new.id

    def _require_triggered(self, clause: Clause, files: CaseFiles, old: CaseState) -> None:
        """Raise BadEvent unless the event would have started `clause` when it first arrived."""
        first, event = old.start, files.event
        while first.takes_over:
            first = self._cases.named(first.takes_over).start
        if clause.on.senders:
            checked_event(files.file(first.event), clause, first.at_ms, self._tools.resolve)
        elif not (due := triggers.due_event(clause, event.at_ms - 1, event.at_ms)) or due.payload != event.payload:
            raise BadEvent(f"the schedule of {clause.id} has no run at {event.id}", field="event")
        if not is_met(clause, event):
            raise BadEvent(
                f"the event does not start {clause.id}: {answer_words(clause, event, met=False)}", field="event"
            )

    # Events that the agent creates itself. They bypass the queue limit, because no sender could retry them.

    def _begin_own(self, clause: Clause, event: Event) -> None:
        if self._seen(clause, event) is None:
            self._begin(clause, event, event.payload, met=is_met(clause, event))

    def forget_next_runs(self) -> None:
        self._next_run_ms.clear()

    def start_due(self) -> None:
        """Start the scheduled runs that are due, and the follow-up cases that a disk error has delayed."""
        for key, row in list(self._tools.store.scan(UNFOLLOWED)):
            self._tools.journal.add(rows=[Row(UNFOLLOWED, key, None)])
            self._start_after(msgspec.msgpack.decode(row, type=CaseState))
        now_ms = self._tools.now_ms()
        for text in self._text_store.standing("clause"):
            clause = self._text_store.clause(text.digest)
            if clause.on.kind == "schedule" and self._next_run_ms.get(clause.digest, 0) <= now_ms:
                self._start_run(clause, text.published_ms, now_ms)
                self._next_run_ms[clause.digest] = triggers.next_run_ms(clause, now_ms) or 2**63

    def _start_run(self, clause: Clause, published_ms: int, now_ms: int) -> None:
        """Start a scheduled run. An error is only logged, so that one clause cannot stop the agent."""
        try:
            if event := triggers.due_event(clause, published_ms, now_ms):
                self._begin_own(clause, event)
        except UserError as error:
            log.warning("%s missed a scheduled run: %s", clause.id, error)

    def _on_case_changed(self, case: CaseState, entries: Sequence[Entry]) -> None:
        if any(isinstance(entry, CaseEnded) for entry in entries):
            self._start_after(case)

    def _start_after(self, case: CaseState) -> None:
        before = self._text_store.clause(case.start.clause)
        for clause in self._text_store.standing_clauses():
            if (clause.on.kind, clause.on.source) != ("after", before.name):
                continue
            try:
                # Use the time of the original event, so that two agents produce the same bytes.
                files = CaseFiles(self._tools, before, case)
                if event := triggers.after_event(
                    clause, before, case.id, case.end or "", files.event.at_ms, files.seen
                ):
                    self._begin_own(clause, event)
            except WorldError:
                self._tools.journal.add(rows=[Row(UNFOLLOWED, case.id.encode(), msgspec.msgpack.encode(case))])
            except QuorateError as error:
                log.warning("%s could not start after case %s: %s", clause.id, case.id[:16], error)


def _key(clause: Clause, event: Event) -> bytes:
    return _row_key(clause.name, event.source, event.id)


def _row_key(name: str, source: str, event_id: str) -> bytes:
    return file_name(msgspec.json.encode([name, source, event_id])).encode()
