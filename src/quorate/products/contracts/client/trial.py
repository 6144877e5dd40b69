"""Runs a call of a contract in a jailed worker of this machine, as a provider would. Nothing is committed or paid."""

from __future__ import annotations

from quorate.client.local.local_run import pool_settings
from quorate.errors import JobFailed
from quorate.execute.contracts.outcomes import arguments_value
from quorate.execute.engine import CONTRACT, FULL, Limits, Task
from quorate.execute.pool.pool import WorkerPool
from quorate.language.host import Call
from quorate.model.codec import decode, encode
from quorate.model.contract import Contract
from quorate.model.contract_call import CallOutcome, CallWorld


async def run_in_worker(program: bytes, contract: Contract, call: Call, world: CallWorld) -> CallOutcome:
    """Return the outcome of a call. Raises a UserError if program or state do not match their digests."""
    cycles = min(call.cycles_max, contract.max_cycles, FULL.fuel)
    task = Task(
        id=b"trial",
        module=program,
        digest=contract.program,
        profile=CONTRACT,
        entry=call.function,
        stdin=encode(arguments_value(call.arguments)),
        world=encode(world),
        limits=Limits(memory_bytes=FULL.memory_bytes, fuel=cycles, run_ms=FULL.run_ms),
    )
    pool = WorkerPool(pool_settings(1, FULL.memory_bytes))
    try:
        await pool.start()
        execution = await pool.run(task)
    finally:
        await pool.close()
    if not execution.output:
        raise JobFailed(f"the call has no result: it ended with {execution.status.replace('_', ' ')}", field="function")
    return decode(execution.output, CallOutcome)
