"""Contracts in a world: the reference interpreter runs them as they are."""

from __future__ import annotations

import msgspec
from tests.support.verification.proved_jobs import PROGRAM, claim_of

from quorate.execute.contracts.engines import CallRequest, reference_engine
from quorate.execute.contracts.outcomes import arguments_of, context_of, ended, state_of
from quorate.execute.engine import Execution, Limits, Task
from quorate.execute.kinds.contract import empty_world
from quorate.language.host import Call
from quorate.model.contracts.contract_call import CallWorld
from quorate.model.job import Job
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest

INTERPRETER = reference_engine()


def applied_tag(job: Job, given: bytes) -> Digest:
    """What an honest member votes for in a job of `proved_jobs.PROGRAM`."""
    program, limits = job.core.program, Limits(fuel=job.core.limits.fuel)
    task = Task(
        id=b"",
        module=PROGRAM,
        digest=program.digest,
        entry=program.entry,
        stdin=given,
        world=empty_world(),
        limits=limits,
    )
    return claim_of(called(task, Execution(status=RunStatus.SUCCESS))).body.vote.tag


def called(task: Task, execution: Execution) -> Execution:
    """`execution` with how the call in `task` ended."""
    given = decode(task.world, CallWorld)
    state, call = state_of(given), Call(task.entry, arguments_of(task.stdin), task.limits.fuel)
    outcome = INTERPRETER(CallRequest(task.module, task.digest, call, state, context_of(given)))
    status, written = ended(outcome, state, task.limits.output_bytes)
    return msgspec.structs.replace(execution, status=status, output=written, fuel_used=outcome.cycles)
