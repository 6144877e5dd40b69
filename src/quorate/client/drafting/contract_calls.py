"""Builds a job that calls a contract, and validates a contract before deployment. Both work without the network."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from quorate.errors import InvalidField, TooLarge, UnknownFunction, WrongArguments
from quorate.execute.contracts.outcomes import arguments_value
from quorate.language.host import Argument
from quorate.language.state import ContractState
from quorate.model.contracts.contract import CONTRACT_STATE_MAX, ID_BYTES, Contract, FunctionSignature
from quorate.model.contracts.contract_call import ARGUMENT_BYTES_MAX, Balance, ContractCall
from quorate.model.demands import Proof
from quorate.model.job import JobLimits
from quorate.model.program import TIER_LIMITS, Program
from quorate.model.serialization.codec import encode
from quorate.model.transaction import ContractHead
from quorate.model.units import AMOUNT_MAX, KIB, Fuel, MicroCredits, Millis

MEMORY_BYTES_MIN = 64 * KIB
"""The smallest memory limit that a provider accepts."""
OUTPUT_BYTES = 256 * KIB
"""The largest call outcome that the ledger accepts, with room for its framing."""
CYCLES_MAX = 10**10
"""The most cycles that a network allows, unless its caps are lower."""


class Called(NamedTuple):
    """The parts of a job that are specific to a contract call."""

    program: Program
    call: ContractCall
    input: bytes
    limits: JobLimits
    proof: Proof


def function_named(functions: Sequence[FunctionSignature], name: str) -> FunctionSignature:
    """Return the function called `name`. Raises UnknownFunction, which lists the contract's functions."""
    for function in functions:
        if function.name == name:
            return function
    names = ", ".join(function.name for function in functions)
    raise UnknownFunction(f"the contract has no function {name[:80]!r}", field="function", limit=names)


def usage(function: FunctionSignature) -> str:
    """Describe a function's arguments, for error messages."""
    wanted = " ".join(f"--arg {parameter.name}=..." for parameter in function.parameters)
    return f"{function.name} takes {wanted}" if wanted else f"{function.name} takes no argument"


def require_parameters(function: FunctionSignature, given: Collection[str]) -> None:
    """Raise WrongArguments unless `given` has exactly the names of the function's parameters."""
    wanted = [parameter.name for parameter in function.parameters]
    if unknown := [name for name in given if name not in wanted]:
        raise WrongArguments(f"{function.name} has no parameter {unknown[0][:80]!r}", field="arg", fix=usage(function))
    if missing := [name for name in wanted if name not in given]:
        raise WrongArguments(f"the call has no value for {', '.join(missing)}", field="arg", fix=usage(function))


def called(
    head: ContractHead, function: str, arguments: tuple[Argument, ...], deposit_micro: int, cycles: int
) -> Called:
    """Build a call on `head`, the contract's current state on the ledger. If `cycles` is 0, use the contract's declared
    limit, capped at the default. Raises UnknownFunction, WrongArguments or InvalidField."""
    assert head.head is not None
    contract = head.head.deployment.contract
    signature = function_named(contract.functions, function)
    _check_kinds(signature, arguments)
    if not 0 <= deposit_micro <= AMOUNT_MAX:
        raise InvalidField(
            f"{deposit_micro} is not a valid deposit", field="deposit", limit=f"0 to {AMOUNT_MAX} micro-credits"
        )
    if not 0 <= cycles <= CYCLES_MAX:
        raise InvalidField(f"{cycles} is not a valid cycle limit", field="cycles", limit=f"1 to {CYCLES_MAX}")
    data = encode(arguments_value(arguments))
    if len(data) > ARGUMENT_BYTES_MAX:
        raise TooLarge(
            f"the call's arguments have {len(data)} bytes, which is too large",
            field="arguments",
            limit=f"{ARGUMENT_BYTES_MAX} bytes",
        )
    # Only WebAssembly has a `wasm_tier` (a class of limits). Bytecode gets the time of the tier "full".
    _, _, run_ms = TIER_LIMITS.get(contract.wasm_tier, TIER_LIMITS["full"])
    return Called(
        program=contract.called(function),
        call=_build_call(head, deposit_micro),
        input=data,
        limits=JobLimits(
            memory_bytes=max(MEMORY_BYTES_MIN, contract.max_memory_bytes),
            fuel=Fuel(min(cycles, contract.max_cycles) if cycles else contract.cycles_by_default),
            run_ms=Millis(run_ms),
            output_bytes=OUTPUT_BYTES,
        ),
        proof=head.head.deployment.proof,
    )


def _build_call(head: ContractHead, deposit_micro: int) -> ContractCall:
    assert head.head is not None
    own = bytes(head.contract[:ID_BYTES])
    amounts = {balance.account: int(balance.amount_micro) for balance in head.balances}
    amounts[own] = head.head.balance_micro + deposit_micro
    return ContractCall(
        contract=head.contract,
        state=head.head.state,
        version=head.head.version,
        epoch=head.epoch,
        engine=head.head.panel.engine,
        deposit_micro=MicroCredits(deposit_micro),
        balances=tuple(Balance(account=key, amount_micro=MicroCredits(amounts[key])) for key in sorted(amounts)),
    )


def _check_kinds(function: FunctionSignature, arguments: tuple[Argument, ...]) -> None:
    if len(arguments) != len(function.parameters):
        raise WrongArguments(
            f"the call has {len(arguments)} arguments, but the function takes {len(function.parameters)}",
            field="arguments",
            fix=usage(function),
        )
    for parameter, argument in zip(function.parameters, arguments, strict=True):
        if isinstance(argument, bytes) != (parameter.kind == "bytes") or isinstance(argument, bool):
            raise WrongArguments(
                f"the argument has the wrong type, {type(argument).__name__}, for this parameter of the function",
                field=parameter.name,
                limit=parameter.kind,
            )


def check_initial_state(contract: Contract, state: bytes) -> ContractState:
    """Decode the initial state. Raises MalformedBytes, TooLarge, or InvalidField if `contract` declares another."""
    if len(state) > CONTRACT_STATE_MAX:
        raise TooLarge(
            f"the contract's initial state has {len(state)} bytes, which is too large",
            field="state",
            limit=f"{CONTRACT_STATE_MAX} bytes",
        )
    born = ContractState.decode(state)
    if born.key != contract.state:
        raise InvalidField(
            f"the initial state has the key {born.key.hex()[:16]}, but the contract declares another one; the key is "
            "the hash that identifies a state",
            field="state",
            limit=f"{contract.state.hex()[:16]}, which the contract declares",
            fix="pass the initial state that the contract declares",
        )
    return born
