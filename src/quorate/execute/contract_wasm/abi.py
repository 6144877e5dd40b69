"""The interface between a WebAssembly contract and its host: ten imports with their types and prices, and the names of
a contract's exports (docs/spec/contract-wasm.md). Pointers and sizes are unsigned 32-bit numbers."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from quorate.execute.wasm.sections import FunctionType
from quorate.language.opcodes import Op, Trap
from quorate.model.contracts.contract import FunctionSignature

SECTION: Final = "quorate.contract"
MODULE: Final = "mehr"
MEMORY: Final = "memory"
ARGUMENTS: Final = "quorate_arguments"
"""The exported constant with the address for bytes arguments."""
ANSWER: Final = "quorate_answer"
"""The exported constant with the address of the contract's answer, for everything that has no import."""
ALIGNMENT: Final = 8
NOTHING: Final = 0xFFFF_FFFF
"""As a size, it removes an entry of the state. As an answer, it says that there is no such entry."""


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
    """The contract's answer. If a run ends at `unreachable`, `end` says why: 0 for an abort with `code`, the number of
    another trap, or DONE. After a successful run, `emitted_size` bytes at `emitted_at` are the emitted bytes."""

    code: int
    end: int
    emitted_at: int
    emitted_size: int


ANSWER_FORM: Final = struct.Struct("<qIIIxxxx")
CODE_AT, END_AT, EMITTED_AT, EMITTED_SIZE_AT = 0, 8, 12, 16
DONE: Final = 255
"""The run has succeeded without results, possibly from inside nested calls."""
NAMED_TRAPS: Final = {int(trap): trap for trap in Trap if trap not in (Trap.NONE, Trap.OUT_OF_CYCLES)}
"""The traps that a contract may name. It cannot name OUT_OF_CYCLES, which only the engine reports."""


def parameters_of(function: FunctionSignature) -> tuple[str, ...]:
    """The WebAssembly types of a function's parameters: a number of 64 bits, or address and size of bytes."""
    kinds = {"int": ("i64",), "bytes": ("i32", "i32")}
    return tuple(kind for parameter in function.parameters for kind in kinds[parameter.kind])
