"""The problems that a node can have. Every report of a node's health is derived from one list of them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from quorate import errors


class NodeProblem(msgspec.Struct, frozen=True):
    """Something that stops or limits a node's work. Programs can rely on `code`; later releases may add codes. `cause`
    and `fix` are for the node's operator, and may mention paths and members."""

    code: str
    cause: str
    fix: str


class ProblemKind(NamedTuple):
    """What all problems with one code have in common. Anybody may read `summary`. `error` sets the exit code of
    `quorate node status`; without it, the node's `removed`, `service` or `waits_for` already reports the problem."""

    summary: str
    error: type[errors.QuorateError] | None = None
    stops_work: bool = True


PROBLEM_KINDS: Mapping[str, ProblemKind] = {
    "removed": ProblemKind("the node is no longer a member"),
    "second_copy": ProblemKind("a second copy of the node is running with the same keys", errors.NetworkRunning),
    "disk_full": ProblemKind("the node's disk is full"),
    "ledger_clock": ProblemKind("the ledger accepts no work because of its clock"),
    "ledger_unreachable": ProblemKind("the node cannot reach the ledger"),
    "ledger_halted": ProblemKind("the ledger has halted", errors.LedgerHalted),
    "waiting": ProblemKind("the node is waiting for the ledger"),
    "ledger_disk_full": ProblemKind("the ledger's disk is full", errors.DiskFull),
    "memory": ProblemKind("the provider has too little memory", errors.UnsupportedMachine, stops_work=False),
    "runtime": ProblemKind("an installed runtime is not offered", errors.UnsupportedMachine, stops_work=False),
    "model": ProblemKind("a model could not be converted", errors.UnsupportedMachine, stops_work=False),
    "not_serving": ProblemKind("the node is drained, is recovering or has left"),
}
"""The kinds of problem by code, most serious first."""


def describe_problem_code(code: str) -> ProblemKind:
    """Return the kind of the problems with `code`, which may come from a node of a later release."""
    return PROBLEM_KINDS.get(code, ProblemKind("the node has a problem", errors.WorldError))


def select_unreported(problems: tuple[NodeProblem, ...]) -> list[NodeProblem]:
    """Return the `problems` that no other field of the node's view reports."""
    return [problem for problem in problems if describe_problem_code(problem.code).error]
