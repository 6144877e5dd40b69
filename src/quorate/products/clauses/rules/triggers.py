"""Triggers of cases: the times of a schedule, the end of another case, and the time before a forecast event."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any

from cronsim import CronSim, CronSimError

from quorate.errors import BadEvent, BadText
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.events import Event, own_event
from quorate.texts.strict_parsers import time_ms, time_text

ON_TIME_MS = 60_000
"""A run that is noticed later than this was missed."""


def require_schedule(line: str, field: str) -> None:
    fix = 'write minute, hour, day, month and weekday in UTC, such as "0 6 * * *"'
    try:
        is_good = len(line.split()) == 5 and _tick_ms(line, 0) is not None
    except (CronSimError, ValueError):
        is_good = False
    if not is_good:
        raise BadText(f"{line!r} is no schedule that ever comes", field=field, fix=fix)


def next_run_ms(clause: Clause, after_ms: int) -> int | None:
    return _tick_ms(clause.on.source, after_ms // 1000)


def due_event(clause: Clause, handled_ms: int, now_ms: int) -> Event | None:
    """The run of a schedule that is due. Runs up to `handled_ms` are dealt with, so a clock that is set back repeats
    none. Of several missed runs only the last one counts, and only if the clause says so."""
    due_ms = _tick_ms(clause.on.source, now_ms // 1000 + 1, reverse=True)
    if due_ms is None or due_ms <= handled_ms or (clause.on.missed == "none" and now_ms - due_ms >= ON_TIME_MS):
        return None
    return own_event(clause, f"schedule/{clause.name}", time_text(due_ms), due_ms, {"due": time_text(due_ms)})


def after_event(
    clause: Clause, before: Clause, case: str, end: str, at_ms: int, outputs: Mapping[str, Any]
) -> Event | None:
    """The event that the end of a case of `before` is for `clause`, if any. Events are public, so the outputs of
    private steps are left out. Raises BadEvent if the others are too large for an event."""
    if (clause.on.kind, clause.on.source) != ("after", before.name) or end not in clause.on.ends:
        return None
    if clause.region != before.region:
        return None
    shown = {step.name: outputs[step.name] for step in before.steps if not step.private and step.name in outputs}
    data = {"clause": before.id, "case": case, "end": end, "steps": shown}
    return own_event(clause, f"after/{before.name}", case, at_ms, data)


def require_no_circle(clause: Clause, standing: Iterable[Clause]) -> None:
    """Clauses that start each other would spend money for ever."""
    before = {each.name: each.on.source for each in (*standing, clause) if each.on.kind == "after"}
    name = clause.name
    for _ in before:
        name = before.get(name, "")
        if name == clause.name:
            raise BadText(f"{clause.name} and {clause.on.source} would start each other", field="on.after")


def start_ms(clause: Clause, event: Event, now_ms: int) -> int:
    """When the case of an event starts. Raises BadEvent for a forecast whose time has come: it is too late to act."""
    if clause.on.kind != "forecast":
        return now_ms
    field = f"data.{clause.on.at}"
    expected_ms = time_ms(event.data.get(clause.on.at, "nothing"), field, BadEvent)
    if expected_ms <= now_ms:
        raise BadEvent(f"{time_text(expected_ms)} has passed, so this is no forecast", field=field)
    return now_ms if clause.on.lead_ms is None else max(now_ms, expected_ms - clause.on.lead_ms)


def _tick_ms(line: str, from_s: int, *, reverse: bool = False) -> int | None:
    tick = next(CronSim(line, datetime.fromtimestamp(from_s, UTC), reverse=reverse), None)
    return None if tick is None else int(tick.timestamp()) * 1000
