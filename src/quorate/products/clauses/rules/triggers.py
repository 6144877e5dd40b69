"""Triggers of cases: the times of a schedule, the end of another case, and the lead time before a forecast event."""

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
"""A scheduled run that is noticed later than this counts as missed."""
_FIELDS = (
    ("minute", "0 to 59", "0,30"),
    ("hour", "0 to 23", "22-23,0-5"),
    ("day", "1 to 31, or L for the last", "1,15"),
    ("month", "1 to 12, or JAN to DEC", "NOV-DEC,JAN"),
    ("weekday", "0 to 7, or SUN to SAT", "SAT,SUN"),
)
_NICKNAMES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * SUN",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}


def require_schedule(line: str, field: str) -> None:
    fix = 'write minute, hour, day, month and weekday in UTC, such as "0 6 * * *"'
    if spelled := _NICKNAMES.get(line.strip().lower()):
        raise BadText(
            f"{line!r} is not a valid schedule: it needs 5 fields, not a name", field=field, fix=f'write "{spelled}"'
        )
    parts = line.split()
    if len(parts) != len(_FIELDS):
        raise BadText(
            f"{line!r} is not a valid schedule: it needs 5 fields, and has {len(parts)}", field=field, fix=fix
        )
    if _ever_matches(line):
        return
    for place, (name, limit, example) in enumerate(_FIELDS):
        if not _ever_matches(" ".join(part if at == place else "*" for at, part in enumerate(parts))):
            fix = f"write *, a value, a range from low to high, or a list such as {example}"
            raise BadText(
                f"{parts[place]!r} in the schedule {line!r} is not a valid {name}", field=field, limit=limit, fix=fix
            )
    raise BadText(
        f"the schedule {line!r} never matches a date", field=field, fix="choose a day that exists in the chosen months"
    )


def next_run_ms(clause: Clause, after_ms: int) -> int | None:
    return _tick_ms(clause.on.source, after_ms // 1000)


def due_event(clause: Clause, handled_ms: int, now_ms: int) -> Event | None:
    """Return the event of the scheduled run that is due, if any. Runs up to `handled_ms` never repeat, even if the
    clock is set back. Of several missed runs only the last counts, and only if the clause has `missed = "last"`."""
    due_ms = _tick_ms(clause.on.source, now_ms // 1000 + 1, reverse=True)
    if due_ms is None or due_ms <= handled_ms or (clause.on.missed == "none" and now_ms - due_ms >= ON_TIME_MS):
        return None
    return run_event(clause, due_ms)


def run_event(clause: Clause, due_ms: int) -> Event:
    return own_event(clause, f"schedule/{clause.name}", time_text(due_ms), due_ms, {"due": time_text(due_ms)})


def after_event(
    clause: Clause, before: Clause, case: str, end: str, at_ms: int, outputs: Mapping[str, Any]
) -> Event | None:
    """Return the event that starts `clause` when a case of `before` ends, if any. Events are public, so the outputs of
    private steps are omitted. Raise BadEvent if the other outputs are too large for an event."""
    if (clause.on.kind, clause.on.source) != ("after", before.name) or end not in clause.on.ends:
        return None
    if clause.region != before.region:
        return None
    shown = {step.name: outputs[step.name] for step in before.steps if not step.private and step.name in outputs}
    data = {"clause": before.id, "case": case, "end": end, "steps": shown}
    return own_event(clause, f"after/{before.name}", case, at_ms, data)


def require_no_circle(clause: Clause, standing: Iterable[Clause]) -> None:
    """Raise BadText if the clause would close a cycle of `after` triggers, which would spend money forever."""
    before = {each.name: each.on.source for each in (*standing, clause) if each.on.kind == "after"}
    name = clause.name
    for _ in before:
        name = before.get(name, "")
        if name == clause.name:
            raise BadText(
                f"the clauses {clause.name} and {clause.on.source} would start each other in an endless loop",
                field="on.after",
            )


def start_ms(clause: Clause, event: Event, now_ms: int) -> int:
    """Return when the event's case starts. Raise BadEvent for a forecast whose time has already passed."""
    if clause.on.kind != "forecast":
        return now_ms
    field = f"data.{clause.on.at}"
    expected_ms = time_ms(event.data.get(clause.on.at, "nothing"), field, BadEvent)
    if expected_ms <= now_ms:
        raise BadEvent(f"the event's forecast is for {time_text(expected_ms)}, which has already passed", field=field)
    return now_ms if clause.on.lead_ms is None else max(now_ms, expected_ms - clause.on.lead_ms)


def _ever_matches(line: str) -> bool:
    try:
        return _tick_ms(line, 0) is not None
    except (CronSimError, ValueError):
        return False


def _tick_ms(line: str, from_s: int, *, reverse: bool = False) -> int | None:
    tick = next(CronSim(line, datetime.fromtimestamp(from_s, UTC), reverse=reverse), None)
    return None if tick is None else int(tick.timestamp()) * 1000
