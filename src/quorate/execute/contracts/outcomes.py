"""Converts a task's input into a contract call, and the call's outcome into the bytes that members vote on.

Bytecode and WebAssembly contracts both produce a `CallEnd`, so this module treats them alike.
"""

from __future__ import annotations

from typing import Final

from quorate.errors import InvalidField, MalformedBytes, PeerError, WrongArguments
from quorate.language import host
from quorate.language.opcodes import Trap
from quorate.language.state import ContractState
from quorate.model.contracts.contract_call import (
    Balance,
    CallArgument,
    CallArguments,
    CallOutcome,
    CallWorld,
    ContractCall,
    ContractTransfer,
    StateChange,
)
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest, MicroCredits

STATUSES: Final = {
    Trap.OUT_OF_CYCLES: RunStatus.OUT_OF_FUEL,
    Trap.DIVISION_BY_ZERO: RunStatus.DIVISION_BY_ZERO,
    Trap.OVERFLOW: RunStatus.INTEGER_OVERFLOW,
    Trap.MEMORY_RANGE: RunStatus.OUT_OF_BOUNDS,
    Trap.OUTPUT_LIMIT: RunStatus.OUTPUT_LIMIT,
    Trap.ABORTED: RunStatus.ABORTED,
}
"""The statuses of traps that ordinary programs have too. Other traps get `contract_trap`, with details in the
outcome."""


def arguments_of(stdin: bytes) -> tuple[host.Argument, ...]:
    """Parse the arguments from the input of a call. Raise WrongArguments if the input is malformed."""
    try:
        values = decode(stdin, CallArguments).values
    except PeerError as error:
        raise WrongArguments(
            f"the input cannot be parsed as the arguments of a call: {error.message}", field="input"
        ) from None
    return tuple(
        argument.data if argument.number is None else argument.number  # type: ignore[misc]  # one of them is given
        for argument in values
    )


def arguments_value(arguments: tuple[host.Argument, ...]) -> CallArguments:
    """Convert arguments to their wire form. Raise WrongArguments for a number outside the signed 64-bit range."""
    values = []
    for argument in arguments:
        if isinstance(argument, bytes):
            values.append(CallArgument(number=None, data=argument))
        elif -(1 << 63) <= argument < 1 << 63:
            values.append(CallArgument(number=argument, data=None))
        else:
            raise WrongArguments(
                f"the argument {str(argument)[:40]} is out of range", field="arguments", limit="-2^63 to 2^63 - 1"
            )
    return CallArguments(values=tuple(values))


def world_of(call: ContractCall, sender: bytes, state: bytes) -> CallWorld:
    return CallWorld(call=call, sender=sender, state=state)


def context_of(world: CallWorld) -> host.Context:
    call = world.call
    balances = tuple((balance.account, int(balance.amount_micro)) for balance in call.balances)
    context = host.Context(call.self_id, world.sender, call.epoch, balances)
    return context if call.balance(host.DEPOSIT_ID) is None else context.with_deposit(call.deposit_micro)


def state_of(world: CallWorld) -> ContractState:
    """Parse the contract's state. Raise InvalidField if it is malformed, or is not the state that the call names."""
    try:
        state = ContractState.decode(world.state)
    except MalformedBytes as error:
        raise InvalidField(f"the contract's state cannot be parsed: {error.message}", field="state") from None
    if state.key != world.call.state:
        raise InvalidField("the contract's state does not match the state key in the call", field="state")
    return state


def outcome_value(outcome: host.CallEnd, state: ContractState) -> CallOutcome:
    """Convert the outcome of a call on `state` to its wire form. Raise MalformedBytes if too large for the ledger."""
    return CallOutcome(
        status=outcome.status.value,
        trap=outcome.trap.name.lower(),
        code=outcome.code,
        pc=outcome.pc,
        cycles=outcome.cycles,
        results=outcome.results,
        logs=outcome.logs,
        emitted=outcome.emitted,
        state=Digest(state.updated(outcome.changes).key),
        changes=tuple(StateChange(key=key, value=value) for key, value in outcome.changes),
        transfers=tuple(
            ContractTransfer(to=transfer.to, amount_micro=MicroCredits(transfer.amount))
            for transfer in outcome.transfers
        ),
    )


def next_state(state: ContractState, outcome: CallOutcome) -> bytes:
    """Return the encoded state after `outcome`, or b"" if nothing changes. Raise MalformedBytes if the changes do not
    produce the state key in `outcome`."""
    if outcome.status != "ok" or outcome.state == state.key:
        return b""
    after = state.updated((change.key, change.value) for change in outcome.changes)
    if after.key != outcome.state:
        raise MalformedBytes(
            "the state changes that a provider reported for the contract call do not produce the state that its "
            "outcome specifies",
            field="state",
        )
    return after.encode()


def status_of(outcome: host.CallEnd) -> RunStatus:
    if outcome.status is host.CallStatus.OK:
        return RunStatus.SUCCESS
    if outcome.status is host.CallStatus.UNRESOLVED:
        return RunStatus.UNRESOLVED
    return STATUSES.get(outcome.trap, RunStatus.CONTRACT_TRAP)


def ended(outcome: host.CallEnd, state: ContractState, output_bytes: int) -> tuple[RunStatus, bytes]:
    """Return the call's status and its encoded outcome. If the outcome is larger than the job or the ledger allows, the
    call fails as `output_limit` and changes nothing."""
    try:
        data = encode(outcome_value(outcome, state))
    except MalformedBytes:
        data = b""
    if not data or len(data) > output_bytes:
        outcome = host.CallEnd(host.CallStatus.TRAP, Trap.OUTPUT_LIMIT, outcome.pc, outcome.cycles)
        data = encode(outcome_value(outcome, state))
    return status_of(outcome), data


def balances_of(amounts: dict[bytes, int]) -> tuple[Balance, ...]:
    return tuple(Balance(account=key, amount_micro=MicroCredits(amounts[key])) for key in sorted(amounts))
