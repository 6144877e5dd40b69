"""The machine of a case, under any order of events."""

from __future__ import annotations

import contextlib
from random import Random

import msgspec
import pytest
from tests.support.long_mode import sample

from quorate.errors import InvalidField, NotFinished
from quorate.products.clauses.rules import case as machine
from quorate.products.clauses.rules import case_state as state
from quorate.products.clauses.rules import log_entries as told
from quorate.products.clauses.rules.case_state import CaseEvent, CaseState, PlannedStep

FILE = "0" * 64
STEPS = (PlannedStep("flood", "f", within_ms=50), PlannedStep("loss", "l"), PlannedStep("pay", "-", 70, pays=True))
START = told.CaseStarted(
    at_ms=0,
    labels=told.NO_LABELS,
    case="c",
    attempt=1,
    clause=FILE,
    trigger="event",
    source="s",
    event_id="e",
    event=FILE,
)
FRESH = CaseState(START, STEPS, PlannedStep("late", "x"), 5, 1)


def events_for(case: CaseState, step: str) -> dict[str, CaseEvent]:
    head = case.heading(step, 0)
    job = f"{case.attempt} {step}"
    facts = {"rule": "r", "policies": (), "question": FILE, "providers": 4, "left_out": {}, "credentials": ()}
    allowed, denied = (told.StepJudged(**head, allowed=answer, **facts) for answer in (True, False))
    vote = told.StepVoted(**head, job=job, verified=True, agreed=3, asked=4, receipt=FILE, output=FILE, reason="")
    objections = (told.StepObjected(**head, witness=name, rule="no", envelope=FILE) for name in "ab")
    return {
        "open": state.CaseOpened(),
        "tick": state.CaseTick(),
        "allow": state.Judged(allowed, state.StepPermit()),
        "wait": state.Judged(allowed, state.StepPermit(), "providers"),
        "deny": state.Judged(denied, state.StepPermit()),
        "hold": state.StepHeld(step, "money"),
        "submit": told.StepSubmitted(**head, job=job, program=FILE, private=False, inputs=()),
        "verify": state.Voted(vote, "go on"),
        "unverified": state.Voted(msgspec.structs.replace(vote, verified=False), "go on"),
        "ask": told.PaymentAsked(**head, contract="c", event="e", to="t", amount_micro=7, trail="t"),
        "approve": told.PaymentApproved(**head, witness="a", job="j", receipt=FILE),
        "pay": told.PaymentMade(**head, job="j", to="t", amount_micro=7),
        "rewind": state.Rewind(step, "why"),
        **{f"object {entry.witness}": state.Objected(entry, 2) for entry in objections},
    }


def after(case: CaseState, step: str, *words: str, now_ms: int = 0) -> CaseState:
    for word in words:
        case, _ = machine.step(case, events_for(case, step)[word], now_ms)
    return case


def owed() -> CaseState:
    case = after(FRESH, "flood", "open", "allow", "submit", "verify")
    return after(after(case, "loss", "allow", "submit", "verify"), "pay", "allow", "ask")


def story(dice: Random) -> list[told.Entry]:
    case, entries = FRESH, []
    for _ in range(120):
        is_likely = case.runs and dice.random() < 0.8
        events = events_for(case, dice.choice(case.runs).step.name if is_likely else dice.choice(STEPS).name)
        usual = ("open", "allow", "submit", "verify", "ask", "pay")
        event = events[dice.choice(usual if dice.random() < 0.8 else list(events))]
        with contextlib.suppress(NotFinished, InvalidField):
            case, new = machine.step(case, event, case.last_ms + dice.randint(-20, 20))
            entries += new
    assert msgspec.msgpack.decode(msgspec.msgpack.encode(case), type=CaseState) == case
    return entries


def test_no_order_of_events_starts_a_step_without_a_permit_and_a_verified_step_before_it() -> None:
    ends, names = set(), [step.name for step in STEPS]
    for seed in range(sample(40, large=150)):
        entries, allowed, verified, is_over, has_paid = story(Random(seed)), set(), set(), False, False
        assert [entry.at_ms for entry in entries] == sorted(entry.at_ms for entry in entries)
        for entry in entries:
            assert not is_over or isinstance(entry, told.CaseRewound)
            match entry:
                case told.StepJudged(allowed=True):
                    allowed.add(entry.step)
                case told.StepSubmitted() | told.PaymentAsked() if entry.step != "late":
                    assert entry.step in allowed
                    assert verified >= set(names[: names.index(entry.step)])
                case told.StepVoted(verified=True):
                    verified.add(entry.step)
                case told.PaymentMade():
                    assert not has_paid
                    has_paid = True
                case told.CaseEnded():
                    is_over = True
                    ends.add(entry.end)
                case told.CaseRewound():
                    allowed, is_over, has_paid = set(), False, False
                    verified &= set(names[: names.index(entry.step)])
    assert ends == {"paid", "denied", "stopped", "failed"}


def test_objections_cancel_a_job_also_while_it_is_being_submitted() -> None:
    starting = after(FRESH, "flood", "open", "allow", "object a", "object a")
    assert starting.end is None
    cancelling = after(starting, "flood", "object b", "submit")
    assert ([run.stage for run in cancelling.runs], cancelling.ended_ms) == (["cancelling"], 0)
    stopped = after(cancelling, "flood", "verify", now_ms=1)
    assert (stopped.end, stopped.ended_ms, stopped.runs) == ("stopped", 1, ())


def test_a_late_payment_stays_owed_and_is_late_once() -> None:
    assert machine.deadline(owed()) == 71
    late, entries = machine.step(owed(), state.CaseTick(), 71)
    assert ([type(entry) for entry in entries], late.is_owed) == ([told.StepLate], True)
    assert machine.step(late, state.CaseTick(), 10**12) == (late, ())
    assert after(after(late, "pay", "pay"), "late", "deny").end == "paid"


def test_a_rewind_keeps_what_was_paid_and_ignores_the_old_attempt() -> None:
    paid = after(owed(), "pay", "pay", now_ms=1)
    again = after(after(paid, "pay", "rewind", "open"), "pay", "allow", "ask")
    assert (again.attempt, again.paid_micro, set(again.outputs)) == (2, 7, {"flood", "loss"})
    assert machine.step(again, events_for(paid, "pay")["pay"], 2) == (again, ())
    assert again.client_key(again.runs[0]) != owed().client_key(owed().runs[0])
    with pytest.raises(InvalidField, match="has not reached"):
        after(after(FRESH, "flood", "open", "deny", now_ms=1), "loss", "rewind")
