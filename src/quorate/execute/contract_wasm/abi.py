"""The interface between a WebAssembly contract and its host: ten imports with their types and prices, and the names of
a contract's exports (docs/spec/contract-wasm.md). Pointers and sizes are unsigned 32-bit numbers."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from quorate.execute.wasm.sections import FunctionType
from quorate.language.opcodes import Op, Trap
from quorate.model.contracts.contract import FunctionSignature

SECTION: Final = "quorate.contract"
MODULE: Final = "mehr"  # the name of the module from which a contract imports the host's functions
MEMORY: Final = "memory"
ARGUMENTS: Final = "quorate_arguments"
"""The exported constant with the address for bytes arguments."""
ANSWER: Final = "quorate_answer"
"""The exported constant with the address of the `ContractAnswer`, which carries the results that no import handles."""
ALIGNMENT: Final = 8
NOTHING: Final = 0xFFFF_FFFF
"""As a size, this value deletes a state entry. As a return value, it means that the entry does not exist."""


class HostFunction(NamedTuple):
    """An import: its type, and the opcode that does the same work for the same price."""

    op: Op
    signature: FunctionType


def _typed(op: Op, parameters: str, result: str = "") -> HostFunction:
    kinds = {"i": "i32", "I": "i64"}
    return HostFunction(op, FunctionType(*(tuple(kinds[letter] for letter in side) for side in (parameters, result))))


IMPORTS: Final[dict[str, HostFunction]] = {
    "mehr_balance": _typed(Op.BALANCE, "i", "I"),
    "mehr_sender": _typed(Op.SENDER, "i"),
    "mehr_self": _typed(Op.SELF, "i"),
    "mehr_epoch": _typed(Op.EPOCH, "", "I"),
    "mehr_transfer": _typed(Op.TRANSFER, "iI", "i"),
    "mehr_log": _typed(Op.LOG, "ii"),
    "mehr_store_load": _typed(Op.LOAD, "iiii", "i"),
    "mehr_store_save": _typed(Op.STORE, "iiii"),
    "mehr_hash": _typed(Op.HASH, "iii"),
    "mehr_verify_sig": _typed(Op.VERIFY_SIG, "iiii", "i"),
}


class ContractAnswer(NamedTuple):
    """The record in a contract's memory that reports how a run ended. After `unreachable`, `end` is 0 for an abort with
    `code`, another trap's number, or DONE. On success, the emitted data is `emitted_size` bytes at `emitted_at`."""

    code: int
    end: int
    emitted_at: int
    emitted_size: int


ANSWER_FORM: Final = struct.Struct("<qIIIxxxx")
CODE_AT, END_AT, EMITTED_AT, EMITTED_SIZE_AT = 0, 8, 12, 16
DONE: Final = 255
"""The value of `end` for a run that succeeded without results, possibly from inside nested calls."""
NAMED_TRAPS: Final = {int(trap): trap for trap in Trap if trap not in (Trap.NONE, Trap.OUT_OF_CYCLES)}
"""The traps that a contract may report in `end`. Only the engine can report OUT_OF_CYCLES."""


def parameters_of(function: FunctionSignature) -> tuple[str, ...]:
    """Return the WebAssembly types of a function's parameters: i64 for an integer, and address and size for bytes."""
    kinds = {"int": ("i64",), "bytes": ("i32", "i32")}
    return tuple(kind for parameter in function.parameters for kind in kinds[parameter.kind])
