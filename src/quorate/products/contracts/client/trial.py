"""Runs a call of a contract in a jailed worker of this machine, as a provider would. Nothing is committed or paid."""

from __future__ import annotations

from quorate.client.local.local_run import pool_settings
from quorate.errors import JobFailed
from quorate.execute.contract_declaration import contract_of
from quorate.execute.contracts.outcomes import arguments_value, balances_of, world_of
from quorate.execute.engine import CONTRACT, FULL, Limits, Task
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.waiting import run_blocking
from quorate.language.host import DEPOSIT_ID, Call, Context
from quorate.language.state import ContractState
from quorate.model.contracts.contract import Contract
from quorate.model.contracts.contract_call import CallOutcome, CallWorld, ContractCall
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import DIGEST_BYTES, Digest, MicroCredits


def run_contract(program: bytes, call: Call, state: ContractState, context: Context) -> CallOutcome:
    """Run a call of a contract that is not deployed, and return its outcome.

    Args:
        program: The contract, as WebAssembly or bytecode.
        call: The function and its arguments.
        state: The state before the call.
        context: What the call knows of the ledger. The contract's own balance is 0 unless the context lists it.
    """
    balances = {context.self_id: 0, DEPOSIT_ID: 0} | dict(context.balances)
    deposit = balances[DEPOSIT_ID]
    if DEPOSIT_ID not in program:  # a node also passes the deposit only to programs that contain this id
        del balances[DEPOSIT_ID]
    head = ContractCall(
        contract=Digest(context.self_id.ljust(DIGEST_BYTES, b"\0")),
        state=Digest(state.key),
        version=0,
        epoch=context.epoch,
        engine="",
        deposit_micro=MicroCredits(deposit),
        balances=balances_of(balances),
    )
    world = world_of(head, context.sender, state.encode())
    return run_blocking(run_in_worker(program, contract_of(program), call, world))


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
