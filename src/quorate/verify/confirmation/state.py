"""The values of a confirmation. The client stores them as JSON, so a new field needs a default."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from quorate.model.units import DAY_MS

CONFIRM: Final = "confirm"
"""The value of `--proof`. It is no proof method of a job: each copy is an ordinary job with the method `trust`."""
BATCH_COPIES = 2
SEQUENCE_COPIES = 3
"""The default for a single job, a chain or a workflow, where one wrong result spoils everything."""
COPIES_MIN = 2
COPIES_MAX = 9
OPERATORS_MIN = 3
WAIT_MS = 4 * DAY_MS
"""How long a drawn operator may be busy or away. A machine that sleeps from Friday to Tuesday morning stays."""

Cause = Literal["absent", "overcharged", "undelivered"]


class Operator(msgspec.Struct, frozen=True):
    """An operator as it was quoted. `weight` decides how often it is drawn, and `places` is the most jobs that it gets
    at once. One that `is_dear` gets no first copies for being idle."""

    weight: int
    slots: int
    places: int
    is_dear: bool = False
    base_micro: int = 0
    per_mega_fuel_micro: int = 0


class Pool(msgspec.Struct, frozen=True):
    """The quoted operators, of which `copies` must give the same result."""

    operators: dict[str, Operator]
    copies: int

    @property
    def majority(self) -> int:
        return len(self.operators) // 2 + 1

    @property
    def departures_max(self) -> int:
        """How many operators may be outvoted or dropped."""
        return len(self.operators) // 3


class Claim(msgspec.Struct, frozen=True):
    """What an operator says of a run. Equal results have the same `outcome`, and `fuel` is what it was paid for.

    A claim without `has_output` says that the run has failed or reached a limit. `drawn_after` is the number of claims
    that the run had when this operator was drawn.
    """

    operator: str
    job: str
    outcome: str
    fuel: int = 0
    has_output: bool = True
    drawn_after: int = 0
    has_large_files: bool = False


class Request(msgspec.Struct, frozen=True):
    """A copy that an operator owes. If it has a deadline `due_ms`, no other operator may take its place before that."""

    due_ms: int | None = None
    drawn_after: int = 0


class Run(msgspec.Struct):
    """One run of a program, which may take `run_ms`. If `has_exact_fuel`, honest operators bill the same work.

    Its `number` keeps a run that is added again from getting the draws that it had before.
    `passed` has the operators that were free to deliver a copy, and did not. Those in `retried` have reported one
    crash that did not count, and were paid that fuel for it. `first_draw` and `last_draw` place its
    confirmations among those of all runs. A run with a `final_outcome` is never confirmed again.
    """

    run_ms: int
    has_exact_fuel: bool = False
    claims: list[Claim] = []
    asked: dict[str, Request] = {}
    passed: list[str] = []
    retried: dict[str, int] = {}
    number: int = 0
    draws: int = 0
    first_draw: int = 0
    last_draw: int = 0
    extra_copies: int = 0
    final_outcome: str | None = None


class Stop(msgspec.Struct, frozen=True):
    """Why nothing more can be confirmed. `subject` is the disputed run, or the operator that would be one too many.

    `split`: no result can have a majority. `outvoted`: too many operators were. Both are permanent. `unanswered`: a
    dispute has waited in vain. `dropped`: too many operators would have to be.
    """

    cause: Literal["split", "outvoted", "unanswered", "dropped"]
    subject: str

    @property
    def is_permanent(self) -> bool:
        return self.cause in ("split", "outvoted")


class Standing(msgspec.Struct):
    """What holds for all runs. `secret` seeds the draws, and `clock_ms` counts only time that operators could use.

    `outvoted` names the run on which each such operator was wrong. `matches` counts the results on which an operator
    has agreed with another, and `undelivered` the jobs for which it was paid without a claim. `matched_fuel` and
    `undelivered_fuel` are what it has billed for those. The `low_billers` have accused another operator in vain, so
    their bills cause no further dispute. The current `dispute` may wait for another `dispute_left_ms`.
    """

    pool: Pool
    secret: bytes
    clock_ms: int = 0
    runs_added: int = 0
    draws: int = 0
    outvoted: dict[str, str] = {}
    dropped: dict[str, Cause] = {}
    matches: dict[str, int] = {}
    matched_fuel: dict[str, int] = {}
    undelivered: dict[str, int] = {}
    undelivered_fuel: dict[str, int] = {}
    low_billers: list[str] = []
    dispute: str | None = None
    dispute_left_ms: int = 0
    stop: Stop | None = None
