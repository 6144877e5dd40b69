"""The reference interpreter, which specifies the bytecode machine: any engine that differs from it is wrong.

It favours simplicity over speed. `run` is a pure function of a verified contract, a call, a state and a context.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.errors import TooLarge, UnknownFunction
from quorate.language.arguments import check_arguments, place_arguments
from quorate.language.binary import ArgumentKind
from quorate.language.host import Call, CallEnd, CallStatus, Context, Trapped, Unresolved
from quorate.language.instructions import arithmetic, bitwise, comparison, control, cryptography, stack, storage, system
from quorate.language.journal import RunJournal
from quorate.language.machine import Machine, StackFrame
from quorate.language.opcodes import Op, Trap
from quorate.language.state import ContractState
from quorate.language.verify import VerifiedContract

INSTRUCTIONS: Final[dict[Op, Callable[[Machine], None]]] = {
    op: function
    for family in (stack, arithmetic, bitwise, comparison, control, cryptography, storage, system)
    for op, function in family.INSTRUCTIONS.items()
}


class TraceStep(NamedTuple):
    """The machine's state before one instruction, for a tracer. `left` is the number of remaining cycles."""

    pc: int
    op: Op
    immediate: int
    left: int
    depth: int
    locals: tuple[int, ...]
    stack: tuple[int, ...]


Trace = Callable[[TraceStep], None]


def start(contract: VerifiedContract, call: Call, state: ContractState | None, context: Context) -> Machine:
    """Return a machine that is ready to run `call`. Raises UnknownFunction, WrongArguments or TooLarge."""
    binary = contract.binary
    export = contract.export_named(call.function)
    if export is None:
        raise UnknownFunction(f"the contract has no function {call.function!r}", field="function")
    parameters = [(name, kind is ArgumentKind.BYTES) for name, kind in export.parameters]
    check_arguments(export.name, parameters, call.arguments)
    if state is not None and state.size > binary.max_state_size:
        raise TooLarge(
            f"the state has {state.size} bytes, which is more than the contract declares",
            field="state",
            limit=f"{binary.max_state_size} bytes",
        )
    memory = bytearray(binary.max_memory)
    memory[: len(binary.data)] = binary.data
    placed = place_arguments(call.arguments, binary.reserved, binary.max_memory)
    for at, data in placed.data:
        memory[at : at + len(data)] = data
    journal = RunJournal(state, context, binary.max_state_size)
    machine = Machine(contract, memory, journal, min(call.cycles_max, binary.max_cycles))
    function = binary.functions[export.function]
    machine.enter(StackFrame(function, placed.cells, base=0, back=function.start))
    return machine


def _step_of(machine: Machine) -> TraceStep:
    frame, instruction = machine.frame, machine.fetch()
    return TraceStep(
        instruction.pc,
        instruction.op,
        instruction.immediate,
        machine.left,
        len(machine.frames),
        tuple(frame.locals),
        tuple(frame.stack),
    )


def finish(machine: Machine, limit: int, trace: Trace | None = None) -> CallEnd:
    """Run `machine` to its end. `limit` is the number of cycles that the run started with."""
    pc = machine.pc
    try:
        while not machine.ended:
            pc = machine.pc
            if trace is not None:
                trace(_step_of(machine))
            INSTRUCTIONS[machine.fetch().op](machine)
    except Trapped as end:
        used = limit if end.trap is Trap.OUT_OF_CYCLES else limit - machine.left
        return CallEnd(CallStatus.TRAP, end.trap, pc, used, end.code)
    except Unresolved:
        return CallEnd(CallStatus.UNRESOLVED, Trap.NONE, pc, limit - machine.left)
    journal = machine.journal
    return CallEnd(
        CallStatus.OK,
        Trap.NONE,
        pc,
        limit - machine.left,
        results=machine.results,
        logs=tuple(journal.logs),
        emitted=bytes(journal.emitted),
        changes=journal.changes(),
        transfers=tuple(journal.transfers),
    )


def run(
    contract: VerifiedContract, call: Call, state: ContractState | None, context: Context, trace: Trace | None = None
) -> CallEnd:
    """Call a function of a contract in the reference interpreter.

    Args:
        contract: The contract, from `quorate.language.verify.load`.
        call: The function and its arguments.
        state: The contract's state, or None if it is unavailable. A run that needs it then ends as UNRESOLVED.
        context: The caller, the epoch and the balances.
        trace: Receives each step of the run. Default: no tracing.

    Returns:
        How the call ended. A trap is returned, not raised.

    Raises:
        UnknownFunction: The contract exports no such function.
        WrongArguments: The arguments do not match the function's parameters.
        TooLarge: The call exceeds a size limit.
    """
    machine = start(contract, call, state, context)
    return finish(machine, machine.left, trace)
