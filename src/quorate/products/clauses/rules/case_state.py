"""The state of a case, and what can happen to it. `case.py` has the rules."""

from __future__ import annotations

from typing import Any, Literal, TypeAlias

import msgspec

from quorate.products.clauses.rules import log_entries

CaseEnd: TypeAlias = Literal["done", "paid", "not met", "denied", "stopped", "failed"]
StepStage: TypeAlias = Literal["judging", "starting", "running", "cancelling", "asking", "owed"]


class _Frozen(msgspec.Struct, frozen=True):
    pass


class PlannedStep(_Frozen, frozen=True):
    """What the machine knows of a step. `model` is its label. `within_ms` is 0 if the clause promises no time.
    `contract` is the one that it calls."""

    name: str
    model: str
    within_ms: int = 0
    pays: bool = False
    contract: str = ""


class StepPermit(_Frozen, frozen=True):
    """The policy and rule that have allowed a step."""

    policy: str = ""
    rule: str = ""


class StepRun(_Frozen, frozen=True):
    """A step in progress. `tries` counts its earlier jobs, which have lost a race for a contract. `waits_for` says why
    it cannot go on. `decision` is the last one that was recorded."""

    step: PlannedStep
    stage: StepStage
    began_ms: int
    is_late: bool = False
    tries: int = 0
    waits_for: str = ""
    decision: log_entries.StepJudged | None = None
    permit: StepPermit = StepPermit()
    job: str = ""
    asked: log_entries.PaymentAsked | None = None
    approvers: tuple[str, ...] = ()


class StepOutput(_Frozen, frozen=True):
    """A verified result."""

    job: str
    file: log_entries.FileName
    private: bool


class CaseState(_Frozen, frozen=True):
    """One event under one clause. `runs` has the step in progress, and beside it the `late` step after a breach. `end`
    may be known while a job is still running: the case is over only when `ended_ms` is set. `last_ms` is the latest
    time that it has seen. It waits at least until `due_ms`. `sealed` has the private files of this attempt.
    The agent fills `entries` with their indexes in the log."""

    start: log_entries.CaseStarted
    steps: tuple[PlannedStep, ...]
    late: PlannedStep | None
    priority: int
    last_ms: int
    due_ms: int = 0
    sealed: dict[str, log_entries.FileName] = {}
    witnesses: int = 0
    attempt: int = 1
    is_waiting: bool = True
    runs: tuple[StepRun, ...] = ()
    outputs: dict[str, StepOutput] = {}
    objectors: tuple[str, ...] = ()
    has_breach: bool = False
    last_step: str = ""
    paid_micro: int = 0
    end: CaseEnd | None = None
    reason: str = ""
    ended_ms: int = 0
    changes: int = 0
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
        """The fields that every entry of this step has."""
        model = next((each.model for each in (*self.steps, self.late) if each and each.name == step), "-")
        labels = msgspec.structs.replace(self.start.labels, model=model)
        at_ms = max(now_ms, self.last_ms)
        return {"at_ms": at_ms, "labels": labels, "case": self.id, "attempt": self.attempt, "step": step}

    def client_key(self, run: StepRun) -> str:
        """The same for every agent with the same keys, and after every restart. So a step is one job."""
        key = f"{self.start.labels.clause}/{self.id[:28]}/{self.attempt}/{run.step.name}"
        return f"{key}/{run.tries}" if run.tries else key


class CaseOpened(_Frozen, frozen=True):
    """It is this case's turn."""


class CaseTick(_Frozen, frozen=True):
    """Its deadline may have come."""


class Judged(_Frozen, frozen=True):
    """If the step is allowed but `waits_for` something, such as providers, it is judged again later."""

    entry: log_entries.StepJudged
    permit: StepPermit
    waits_for: str = ""


class Voted(_Frozen, frozen=True):
    """`verdict` is what the step's result means for the case."""

    entry: log_entries.StepVoted
    verdict: Literal["go on", "not met", "failed", "again"]
    private: bool = False
    reason: str = ""


class StepHeld(_Frozen, frozen=True):
    """Something is missing that may still come. No job of this step exists."""

    step: str
    waits_for: str


class StepGivenUp(_Frozen, frozen=True):
    """The step cannot be made, or has nothing to do. No job of it exists."""

    step: str
    end: Literal["done", "paid", "denied", "failed"]
    reason: str


class Objected(_Frozen, frozen=True):
    """So many different witnesses as `needed` stop the case."""

    entry: log_entries.StepObjected
    needed: int


class WitnessesCounted(_Frozen, frozen=True):
    """So many have a seat at the cover."""

    witnesses: int


class PaidLate(_Frozen, frozen=True):
    """The receipt of a transfer has come after its attempt was rewound or had ended."""

    approval: log_entries.PaymentApproved
    payment: log_entries.PaymentMade


class Rewind(_Frozen, frozen=True):
    """The new attempt gets the private files `sealed`."""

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
