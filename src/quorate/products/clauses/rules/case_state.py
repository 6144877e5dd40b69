"""The state of a case and the events that change it. The transitions are in `case.py`."""

from __future__ import annotations

from typing import Any, Literal, TypeAlias

import msgspec

from quorate.products.clauses.rules import log_entries

CaseEnd: TypeAlias = Literal["done", "paid", "not met", "denied", "stopped", "failed"]
StepStage: TypeAlias = Literal["judging", "starting", "running", "cancelling", "asking", "owed"]


class _Frozen(msgspec.Struct, frozen=True):
    pass


class PlannedStep(_Frozen, frozen=True):
    """A step's summary. `model` is its log label, `within_ms` its deadline or 0, and `contract` what it calls."""

    name: str
    model: str
    within_ms: int = 0
    pays: bool = False
    contract: str = ""


class StepPermit(_Frozen, frozen=True):
    """The policy and the rule that allowed a step."""

    policy: str = ""
    rule: str = ""


class StepRun(_Frozen, frozen=True):
    """A step in progress. `tries` counts its earlier jobs, each of which lost a race to update a contract. `waits_for`
    is the reason why it is blocked. `decision` is the last policy decision that was logged."""

    step: PlannedStep
    stage: StepStage
    began_ms: int
    is_late: bool = False  # it has missed its deadline
    tries: int = 0
    waits_for: str = ""
    decision: log_entries.StepJudged | None = None
    permit: StepPermit = StepPermit()
    job: str = ""
    asked: log_entries.PaymentAsked | None = None  # the payment request, once it is logged
    approvers: tuple[str, ...] = ()


class StepOutput(_Frozen, frozen=True):
    """The verified result of a step."""

    job: str
    file: log_entries.FileName
    private: bool


class CaseState(_Frozen, frozen=True):
    """The state of one case. `runs` holds the current step, plus the `late` step after a missed deadline. `end` may be
    set while a job still runs: the case is over only when `ended_ms` is set. `last_ms` is the latest time seen, and
    `due_ms` the earliest start. `sealed` holds the private files of this attempt. The agent fills `entries` with the
    log indexes of the case's entries."""

    start: log_entries.CaseStarted
    steps: tuple[PlannedStep, ...]
    late: PlannedStep | None
    priority: int
    last_ms: int
    due_ms: int = 0
    sealed: dict[str, log_entries.FileName] = {}
    witnesses: int = 0  # how many the cover has
    attempt: int = 1
    is_waiting: bool = True  # still in the queue
    runs: tuple[StepRun, ...] = ()
    outputs: dict[str, StepOutput] = {}
    objectors: tuple[str, ...] = ()  # the witnesses that have objected
    has_breach: bool = False  # a deadline was missed in this attempt
    last_step: str = ""
    paid_micro: int = 0
    end: CaseEnd | None = None
    reason: str = ""
    ended_ms: int = 0
    changes: int = 0  # counts the changes, so that a client can wait for the next
    entries: tuple[int, ...] = ()

    @property
    def id(self) -> str:
        return self.start.case

    @property
    def is_owed(self) -> bool:
        return any(run.stage == "owed" for run in self.runs)

    def run_of(self, step: str) -> StepRun | None:
        return next((run for run in self.runs if run.step.name == step), None)

    def heading(self, step: str, now_ms: int) -> dict[str, Any]:
        """Return the fields that all log entries of this step share."""
        model = next((each.model for each in (*self.steps, self.late) if each and each.name == step), "-")
        labels = msgspec.structs.replace(self.start.labels, model=model)
        at_ms = max(now_ms, self.last_ms)
        return {"at_ms": at_ms, "labels": labels, "case": self.id, "attempt": self.attempt, "step": step}

    def client_key(self, run: StepRun) -> str:
        """Return the job's idempotency key. It survives restarts and a change of agent, so a step is submitted once."""
        key = f"{self.start.labels.clause}/{self.id[:28]}/{self.attempt}/{run.step.name}"
        return f"{key}/{run.tries}" if run.tries else key


class CaseOpened(_Frozen, frozen=True):
    """The case leaves the queue and starts."""


class CaseTick(_Frozen, frozen=True):
    """Time has passed, so a deadline may have expired."""


class Judged(_Frozen, frozen=True):
    """A policy decision on a step. An allowed step that `waits_for` something, such as providers, is judged again."""

    entry: log_entries.StepJudged
    permit: StepPermit
    waits_for: str = ""


class Voted(_Frozen, frozen=True):
    """A step's job has ended. `verdict` is how its result affects the case."""

    entry: log_entries.StepVoted
    verdict: Literal["go on", "not met", "failed", "again"]  # "again" retries a contract call
    private: bool = False
    reason: str = ""


class StepHeld(_Frozen, frozen=True):
    """The step has no job yet, and waits for something that may still become available."""

    step: str
    waits_for: str


class StepGivenUp(_Frozen, frozen=True):
    """The step ends without a job, because it cannot run or has nothing to do."""

    step: str
    end: Literal["done", "paid", "denied", "failed"]
    reason: str


class Objected(_Frozen, frozen=True):
    """A witness objected. The case stops once `needed` different witnesses have objected."""

    entry: log_entries.StepObjected
    needed: int


class WitnessesCounted(_Frozen, frozen=True):
    """Reports how many witnesses the cover has."""

    witnesses: int


class PaidLate(_Frozen, frozen=True):
    """The receipt of a transfer arrived after its attempt had ended or been rewound."""

    approval: log_entries.PaymentApproved
    payment: log_entries.PaymentMade


class Rewind(_Frozen, frozen=True):
    """A request for a new attempt from `step` on, with the private files `sealed`."""

    step: str
    reason: str
    sealed: dict[str, log_entries.FileName] = {}


CaseEvent: TypeAlias = (
    CaseOpened
    | CaseTick
    | Judged
    | log_entries.StepSubmitted
    | Voted
    | StepHeld
    | StepGivenUp
    | Objected
    | log_entries.PaymentAsked
    | log_entries.PaymentApproved
    | log_entries.PaymentMade
    | WitnessesCounted
    | PaidLate
    | Rewind
)
