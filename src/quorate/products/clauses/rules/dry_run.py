"""Reports which of a list of events would start a case. Signatures and age are not checked, so old events work."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Literal

import msgspec

from quorate.errors import BadEvent, InvalidField
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.conditions import answer_words, is_met
from quorate.products.clauses.rules.events import read_event, require_labels, stamped
from quorate.products.clauses.rules.triggers import start_ms


class TriedEvent(msgspec.Struct, frozen=True):
    line: int
    id: str
    outcome: Literal["starts", "not met", "known", "refused"]
    words: str  # the reason for the outcome, as it is printed


def tried_events(clause: Clause, lines: bytes, now_ms: int) -> Iterator[TriedEvent]:
    """Yield the outcome for each event in `lines`, which has one event per line."""
    if not clause.on.senders:
        raise InvalidField(
            f"{clause.id} is not started by events, so there are none to try", field="try", fix="omit --try"
        )
    seen: dict[str, str] = {}
    for number, line in enumerate(lines.split(b"\n"), 1):
        if line.strip():
            try:
                yield _try_event(clause, number, stamped(line, now_ms), seen)
            except BadEvent as error:
                yield TriedEvent(number, "", "refused", f"{error.field}: {error.message}")


def _try_event(clause: Clause, number: int, line: bytes, seen: dict[str, str]) -> TriedEvent:
    event = read_event(line)
    require_labels(clause, event)
    if seen.get(event.id) == event.content:
        return TriedEvent(number, event.id, "known", "the same event came before")
    if event.id in seen:
        raise BadEvent(f"the event {event.id} appeared earlier with different content", field="id")
    if met := is_met(clause, event):
        start_ms(clause, event, event.at_ms)
    seen[event.id] = event.content
    return TriedEvent(number, event.id, "starts" if met else "not met", answer_words(clause, event, met=met))
