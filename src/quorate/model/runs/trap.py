"""The statuses with which a run ends, in all engines. Outcomes count as votes; failures never do (protocol rule R5).

An outcome is *votable* if only the program, its input and the engine version decide it. Every honest executor then
reports the same outcome, and the run is billed. A *failure* depends on the executor's machine (its speed, its native
stack, its health). It never counts as agreement, not even with the same failure elsewhere.
"""

from __future__ import annotations

from collections.abc import Collection
from enum import StrEnum


class RunStatus(StrEnum):
    """How one run ended. The strings are part of signed claims: never rename or reuse one. Three are for contract
    calls: `contract_trap`, for which the call's outcome names the trap; `aborted`, if the contract ended the call
    itself; and `unresolved`, if it read a balance that its caller did not look up, which every executor detects
    alike."""

    SUCCESS = "success"
    NONZERO_EXIT = "nonzero_exit"
    OUT_OF_FUEL = "out_of_fuel"
    MEMORY_LIMIT = "memory_limit"
    OUTPUT_LIMIT = "output_limit"
    FILE_LIMIT = "file_limit"
    DISK_LIMIT = "disk_limit"
    NOT_GIVEN = "not_given"  # the program used something that it may not, such as a socket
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
    """The provider stopped a stoppable job, and the result is what the program had saved. This outcome depends on the
    machine, so such a job has only one member (docs/adr/market.md)."""
    PROOF_TOO_LONG = "proof_too_long"
    """The run does not fit into the largest table of a proof. The job has no result, and pays only for the run."""

    WALL_CLOCK = "wall_clock"
    CPU_SHARE = "cpu_share"
    COMPILE_CLOCK = "compile_clock"
    NATIVE_STACK_OVERFLOW = "native_stack_overflow"
    WORKER_DEATH = "worker_death"
    CANCELLED = "cancelled"
    SESSION_FAILED = "session_failed"  # the members' joint computation on secret shares failed
    SCRATCH_LIMIT = "scratch_limit"
    """The run's files on disk exceeded the job's `scratch_bytes`, or the provider's free space. It is no vote, because
    file systems count differently, and a poll can see a brief peak at one provider and miss it at another."""


NO_MATCH = "no_match"
"""The status in a result if a pattern of the job's `vote_on` has matched no file, or one that a result cannot
contain. The vote has the status `aborted`."""
FAILURES = frozenset(
    {
        RunStatus.WALL_CLOCK,
        RunStatus.CPU_SHARE,
        RunStatus.COMPILE_CLOCK,
        RunStatus.NATIVE_STACK_OVERFLOW,
        RunStatus.WORKER_DEATH,
        RunStatus.CANCELLED,
        RunStatus.SESSION_FAILED,
        RunStatus.SCRATCH_LIMIT,
    }
)
VOTABLE = frozenset(RunStatus) - FAILURES
LATE = frozenset({RunStatus.WALL_CLOCK, RunStatus.CPU_SHARE})
"""The run reached its time limit. `cpu_share` means that it was also throttled to its share of the processor."""


def common_failure(failures: Collection[str]) -> str:
    """Return the status that all `failures` share, or an empty string. The two `LATE` statuses count as equal."""
    if failures and LATE.issuperset(failures):
        return RunStatus.CPU_SHARE if RunStatus.CPU_SHARE in failures else RunStatus.WALL_CLOCK
    return next(iter(failures)) if len(set(failures)) == 1 else ""


def is_votable(status: str) -> bool:
    """Return whether equal reports of `status` count as agreement. An unknown status does not."""
    return status in VOTABLE
