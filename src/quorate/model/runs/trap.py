"""The words for how a run ends. All engines use them. Some are outcomes, which count as votes; others are failures,
which never do.

Protocol rule R5. An outcome is *votable* if only the program, its input and the engine version decide it. Every honest
executor then reports the same one, and it is billed. A *failure* depends on the executor's machine (its speed, its
native stack, its health). It never counts as agreement, not even with the same failure elsewhere.
"""

from __future__ import annotations

from collections.abc import Collection
from enum import StrEnum


class RunStatus(StrEnum):
    """The end of one run. The strings are part of signed claims: never rename or reuse one. The three from `aborted` on
    are for contract calls, whose outcome names the trap. `aborted`: the contract ended the call itself. `unresolved`:
    the contract asked for a balance that its caller did not look up, which every executor notices in the same way."""

    SUCCESS = "success"
    NONZERO_EXIT = "nonzero_exit"
    OUT_OF_FUEL = "out_of_fuel"
    MEMORY_LIMIT = "memory_limit"
    OUTPUT_LIMIT = "output_limit"
    FILE_LIMIT = "file_limit"
    DISK_LIMIT = "disk_limit"
    NOT_GIVEN = "not_given"
    UNREACHABLE = "unreachable"
    OUT_OF_BOUNDS = "out_of_bounds"
    DIVISION_BY_ZERO = "division_by_zero"
    INTEGER_OVERFLOW = "integer_overflow"
    BAD_CONVERSION = "bad_conversion"
    INDIRECT_CALL = "indirect_call"
    UNCAUGHT_EXCEPTION = "uncaught_exception"
    ABORTED = "aborted"
    CONTRACT_TRAP = "contract_trap"
    UNRESOLVED = "unresolved"
    STOPPED = "stopped"
    """The provider stopped a stoppable job, and the result is what the program had saved. The machine decides this
    outcome, so such a job has only one place (docs/adr/market.md)."""
    PROOF_TOO_LONG = "proof_too_long"
    """The run does not fit into the largest table of a proof. The job has no result, and pays only for the run."""

    WALL_CLOCK = "wall_clock"
    CPU_SHARE = "cpu_share"
    COMPILE_CLOCK = "compile_clock"
    NATIVE_STACK_OVERFLOW = "native_stack_overflow"
    WORKER_DEATH = "worker_death"
    CANCELLED = "cancelled"
    SESSION_FAILED = "session_failed"


FAILURES = frozenset(
    {
        RunStatus.WALL_CLOCK,
        RunStatus.CPU_SHARE,
        RunStatus.COMPILE_CLOCK,
        RunStatus.NATIVE_STACK_OVERFLOW,
        RunStatus.WORKER_DEATH,
        RunStatus.CANCELLED,
        RunStatus.SESSION_FAILED,
    }
)
VOTABLE = frozenset(RunStatus) - FAILURES
LATE = frozenset({RunStatus.WALL_CLOCK, RunStatus.CPU_SHARE})
"""The run has reached its time limit. With `cpu_share`, it was held to its share of the processor meanwhile."""


def common_failure(failures: Collection[str]) -> str:
    """The word that all of these agree on, or an empty text. Slow and held back runs both ran out of time."""
    if failures and LATE.issuperset(failures):
        return RunStatus.CPU_SHARE if RunStatus.CPU_SHARE in failures else RunStatus.WALL_CLOCK
    return next(iter(failures)) if len(set(failures)) == 1 else ""


def is_votable(status: str) -> bool:
    """Whether equal reports of `status` count as agreement. False for unknown words."""
    return status in VOTABLE
