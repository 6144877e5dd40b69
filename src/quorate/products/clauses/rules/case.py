"""The state machine of a case, which runs one clause for one event.

    waiting -> step n: judging -> starting -> running -> step n+1 ... -> judging -> asking -> owed -> paid
                       denied                 failed | not met | cancelling -> stopped         ended -> rewound

The outputs are the log entries that `step` returns and the stage of each run, which determines the agent's next action.
A restarted agent therefore needs only the state. An event that does not fit the stage is ignored.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeAlias

import msgspec
from msgspec.structs import replace

from quorate.errors import InvalidField, NotFinished
from quorate.model.units import DAY_MS
from quorate.products.clauses.rules import log_entries
from quorate.products.clauses.rules.case_state import (
    CaseEnd,
    CaseEvent,
    CaseOpened,
    CaseState,
    CaseTick,
    Judged,
    Objected,
    PaidLate,
    PlannedStep,
    Rewind,
    StepGivenUp,
    StepHeld,
    StepOutput,
    StepRun,
    StepStage,
    Voted,
    WitnessesCounted,
)
from quorate.products.clauses.rules.clause import Clause, Step
from quorate.products.clauses.rules.events import Event
from quorate.products.clauses.rules.triggers import start_ms

PATIENCE_MS = DAY_MS
"""How long a step without a deadline of its own (`within`) waits for providers or money."""
TRIES_MAX = 16  # how often a contract call that lost a race is retried
ATTEMPTS_MAX = 100
AGEING_MS = 60_000
"""A waiting case gains one priority level per interval of this length."""

CaseChange: TypeAlias = tuple[CaseState, tuple[log_entries.Entry, ...]]


def case_id_of(clause_digest: str, source: str, event_id: str) -> str:
    return log_entries.file_name(msgspec.json.encode(["quorate case", clause_digest, source, event_id]))


def begin(
    clause: Clause, event: Event, envelope: log_entries.FileName, sealed: dict[str, log_entries.FileName], now_ms: int
) -> CaseState:
    """Return a new case that waits for its turn. Its `start` field is its first log entry."""

    def planned(each: Step) -> PlannedStep:
        called = each.contract if each.kind == "call" else ""
        return PlannedStep(each.name, clause.labels(each).model, each.within_ms or 0, each.kind == "pay", called)

    start = log_entries.CaseStarted(
        at_ms=now_ms,
        labels=clause.labels(),
        case=case_id_of(clause.digest, event.source, event.id),
        attempt=1,
        clause=clause.digest,
        trigger=clause.on.kind,
        source=event.source,
        event_id=event.id,
        event=envelope,
    )
    steps = tuple(map(planned, clause.steps))
    late = planned(clause.late) if clause.late else None
    return CaseState(start, steps, late, clause.priority, now_ms, start_ms(clause, event, now_ms), sealed)


def rank(case: CaseState) -> int:
    """Return the case's sort key, lowest first. All cases age at the same rate, so their order never changes."""
    return case.due_ms - case.priority * AGEING_MS


def deadline(case: CaseState) -> int | None:
    return min((due for run in case.runs if (due := _due_ms(run)) is not None), default=None)


def step(case: CaseState, event: CaseEvent, now_ms: int) -> CaseChange:
    """Apply an event, and return the new state and log entries. A bad rewind raises NotFinished or InvalidField."""
    timed = replace(case, last_ms=max(case.last_ms, now_ms))
    after, entries = _handle_event(timed, event)
    if after.end and not after.runs and not after.ended_ms:
        start, at_ms = after.start, after.last_ms
        ended = log_entries.CaseEnded(
            at_ms=at_ms, labels=start.labels, case=start.case, attempt=after.attempt, end=after.end, reason=after.reason
        )
        after, entries = replace(after, ended_ms=at_ms), (*entries, ended)
    if after == timed and not entries:
        return case, ()
    stamped = tuple(replace(entry, at_ms=after.last_ms) for entry in entries)
    return replace(after, changes=case.changes + 1), stamped


def _handle_event(case: CaseState, event: CaseEvent) -> CaseChange:
    match event:
        case CaseOpened():
            return (_open_case(case) if case.is_waiting else case), ()
        case CaseTick():
            return _ticked(case)
        case Objected():
            return _objected(case, event)
        case WitnessesCounted():
            return replace(case, witnesses=event.witnesses), ()
        case PaidLate(approval, payment):
            return replace(case, paid_micro=case.paid_micro + payment.amount_micro), (approval, payment)
        case Rewind():
            return _rewound(case, event)
    about = event.entry if isinstance(event, Judged | Voted) else event
    stages, handler = _TABLE[type(event)]
    run = case.run_of(about.step)
    if run is None or run.stage not in stages or getattr(about, "attempt", case.attempt) != case.attempt:
        return case, ()
    return handler(case, run, event)


# Steps


def _open_case(case: CaseState) -> CaseState:
    first = next((each for each in case.steps if each.name == case.last_step), case.steps[0])
    return _begin_step(replace(case, is_waiting=False), first)


def _begin_step(case: CaseState, planned: PlannedStep) -> CaseState:
    run = StepRun(planned, "judging", case.last_ms)
    return replace(case, runs=(*case.runs, run), last_step=case.last_step if planned == case.late else planned.name)


def _edit_run(case: CaseState, run: StepRun, **changes: Any) -> CaseState:
    return replace(case, runs=tuple(replace(each, **changes) if each.step == run.step else each for each in case.runs))


def _end_run(case: CaseState, run: StepRun, end: CaseEnd | None = None, reason: str = "") -> CaseState:
    """Remove a finished run, then start the next step or end the case. The `late` step, which runs after a missed
    deadline, never decides the outcome."""
    case = replace(case, runs=tuple(each for each in case.runs if each.step != run.step))
    if run.step == case.late or case.end:
        return case
    following = case.steps[case.steps.index(run.step) + 1 :]
    if end is None and following:
        return _begin_step(case, following[0])
    return replace(case, end=end or ("paid" if case.paid_micro and _pays(case) else "done"), reason=reason)


def _pays(case: CaseState) -> bool:
    return any(each.pays for each in case.steps)


def _judged(case: CaseState, run: StepRun, event: Judged) -> CaseChange:
    entry = event.entry
    # The policy is evaluated repeatedly for a waiting step. A decision is logged only if it has changed.
    is_new = run.decision is None or _decision_key(run.decision) != _decision_key(entry)
    entries = (entry,) if is_new else ()
    if not entry.allowed:
        return _end_run(case, run, "denied", f"step {run.step.name}: {entry.rule}"), (entry,)
    stage: StepStage = "judging" if event.waits_for else "asking" if run.step.pays else "starting"
    decision = entry if is_new else run.decision
    waits_for = event.waits_for or run.waits_for
    return _edit_run(case, run, stage=stage, permit=event.permit, waits_for=waits_for, decision=decision), entries


def _decision_key(entry: log_entries.StepJudged) -> log_entries.StepJudged:
    return replace(entry, at_ms=0, question="")


def _held(case: CaseState, run: StepRun, event: StepHeld) -> CaseChange:
    if case.end == "stopped":
        return _end_run(case, run), ()
    return _edit_run(
        case, run, stage="judging" if run.stage == "starting" else run.stage, waits_for=event.waits_for
    ), ()


def _given_up(case: CaseState, run: StepRun, event: StepGivenUp) -> CaseChange:
    is_last = run.step == case.steps[-1]
    end = event.end if is_last or event.end in ("denied", "failed") else None
    return _end_run(case, run, end, f"step {run.step.name}: {event.reason}"), ()


def _submitted(case: CaseState, run: StepRun, entry: log_entries.StepSubmitted) -> CaseChange:
    stage = "cancelling" if case.end == "stopped" else "running"
    return _edit_run(case, run, stage=stage, job=entry.job, waits_for=""), (entry,)


def _voted(case: CaseState, run: StepRun, event: Voted) -> CaseChange:
    entry, name = event.entry, run.step.name
    if entry.job != run.job:
        return case, ()
    if event.verdict == "again" and run.tries < TRIES_MAX and case.end != "stopped":
        return _edit_run(case, run, stage="judging", job="", decision=None, tries=run.tries + 1), (entry,)
    if not entry.verified or entry.output is None:
        return _end_run(case, run, "failed", f"step {name}: {entry.reason}"), (entry,)
    case = replace(case, outputs=case.outputs | {name: StepOutput(entry.job, entry.output, event.private)})
    if event.verdict == "go on":
        return _end_run(case, run), (entry,)
    end: CaseEnd = "not met" if event.verdict == "not met" else "failed"
    return _end_run(case, run, end, f"step {name}: {event.reason}"), (entry,)


# Money


def _asked(case: CaseState, run: StepRun, entry: log_entries.PaymentAsked) -> CaseChange:
    return _edit_run(case, run, stage="owed", asked=entry, waits_for=""), (entry,)


def _approved(case: CaseState, run: StepRun, entry: log_entries.PaymentApproved) -> CaseChange:
    if entry.witness in run.approvers:
        return case, ()
    return _edit_run(case, run, approvers=(*run.approvers, entry.witness)), (entry,)


def _paid(case: CaseState, run: StepRun, entry: log_entries.PaymentMade) -> CaseChange:
    case = replace(case, paid_micro=case.paid_micro + entry.amount_micro)
    return _end_run(case, run, "paid" if run.step == case.steps[-1] else None), (entry,)


# Time, objections and rewinds


def _due_ms(run: StepRun) -> int | None:
    if run.step.within_ms and not run.is_late:
        return run.began_ms + run.step.within_ms
    gives_up = run.stage == "judging" and run.waits_for and not run.step.pays
    return run.began_ms + (run.step.within_ms or PATIENCE_MS) if gives_up else None


def _ticked(case: CaseState) -> CaseChange:
    """Handle missed deadlines. A late job or payment continues; only a step that still cannot start fails."""
    entries: list[log_entries.Entry] = []
    for run in case.runs:
        if (due_ms := _due_ms(run)) is None or due_ms > case.last_ms:
            continue
        if run.step.within_ms and not run.is_late:
            entries.append(log_entries.StepLate(**case.heading(run.step.name, case.last_ms), due_ms=due_ms))
            case = _edit_run(case, run, is_late=True)
            if case.late and not case.has_breach and case.end != "stopped":
                case = _begin_step(case, case.late)
            case = replace(case, has_breach=True)
        if run.stage == "judging" and run.waits_for and not run.step.pays:
            case = _end_run(case, run, "failed", f"step {run.step.name} waited in vain: {run.waits_for}")
    return case, tuple(entries)


def _objected(case: CaseState, event: Objected) -> CaseChange:
    entry = event.entry
    if case.ended_ms or case.is_waiting or entry.attempt != case.attempt or entry.witness in case.objectors:
        return case, ()
    case = replace(case, objectors=(*case.objectors, entry.witness))
    if len(case.objectors) < event.needed or case.end == "stopped":
        return case, (entry,)
    # A job that is being submitted may already exist, so its run is kept and cancelled once the job id is known.
    with_jobs = (run for run in case.runs if run.stage in ("starting", "running"))
    runs = tuple(replace(run, stage="cancelling") if run.job else run for run in with_jobs)
    reason = f"{len(case.objectors)} witnesses objected, the last at step {entry.step}: {entry.rule}"
    return replace(case, runs=runs, end="stopped", reason=reason), (entry,)


def _rewound(case: CaseState, event: Rewind) -> CaseChange:
    if not case.ended_ms and (case.is_waiting or any(run.stage != "owed" for run in case.runs)):
        raise NotFinished("the case is still open", field="case", fix="wait until the case has ended or owes a payment")
    if case.attempt >= ATTEMPTS_MAX:
        raise InvalidField(
            f"the case has had {case.attempt} attempts, and cannot be rewound again",
            field="case",
            limit=f"{ATTEMPTS_MAX}",
        )
    names = [each.name for each in case.steps]
    reached = names[: names.index(case.last_step) + 1]
    if event.step not in reached:
        message = f"the case has not reached a step {event.step[:40]!a}"
        raise InvalidField(message, field="step", limit=", ".join(reached), fix="pass one of these steps")
    kept = {name: case.outputs[name] for name in reached[: reached.index(event.step)] if name in case.outputs}
    fresh = CaseState(case.start, case.steps, case.late, case.priority, case.last_ms, case.due_ms, event.sealed)
    fresh = replace(fresh, attempt=case.attempt + 1, outputs=kept)
    fresh = replace(fresh, last_step=event.step, paid_micro=case.paid_micro, entries=case.entries)
    fresh = replace(fresh, witnesses=case.witnesses)
    return fresh, (log_entries.CaseRewound(**fresh.heading(event.step, case.last_ms), reason=event.reason),)


_TABLE: dict[type, tuple[tuple[StepStage, ...], Callable[[CaseState, StepRun, Any], CaseChange]]] = {
    Judged: (("judging",), _judged),
    StepHeld: (("judging", "starting", "asking", "owed"), _held),
    StepGivenUp: (("judging", "starting", "asking", "owed"), _given_up),
    log_entries.StepSubmitted: (("starting",), _submitted),
    Voted: (("running", "cancelling"), _voted),
    log_entries.PaymentAsked: (("asking",), _asked),
    log_entries.PaymentApproved: (("owed",), _approved),
    log_entries.PaymentMade: (("owed",), _paid),
}
