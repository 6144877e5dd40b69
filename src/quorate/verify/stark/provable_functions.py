"""Finds the functions that have a proof: those that can reach neither state, nor cryptography, nor the network."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from quorate.errors import NotProvable, UnknownFunction
from quorate.language.binary import Binary, Export
from quorate.language.decoding import Instruction
from quorate.language.opcodes import Mode, Op
from quorate.language.verify import VerifiedContract

WITHOUT_PROOF: Final = frozenset(
    {Op.HASH, Op.VERIFY_SIG, Op.VERIFY_VRF, Op.BALANCE, Op.SENDER, Op.SELF, Op.EPOCH, Op.TRANSFER, Op.LOG, Op.EMIT}
)
Lines = Mapping[int, tuple[str, int]]
"""File and line for the address of an instruction, as the compiler gives them."""


def export_of(binary: Binary, function: str) -> Export:
    """Raises UnknownFunction."""
    for export in binary.exports:
        if export.name == function:
            return export
    known = ", ".join(export.name for export in binary.exports)
    raise UnknownFunction(f"the program has no function {function!r}", field="function", limit=f"one of {known}")


def _has_no_proof(instruction: Instruction) -> bool:
    uses_state = instruction.op in (Op.LOAD, Op.STORE) and instruction.immediate == Mode.STATE
    return uses_state or instruction.op in WITHOUT_PROOF


def first_without_proof(contract: VerifiedContract, function: str) -> Instruction | None:
    """The first instruction without a proof in `function`, or in a function that it can call. Raises
    UnknownFunction."""
    binary = contract.binary
    reached = [export_of(binary, function).function]
    for index in reached:  # the list grows while it is read
        pc = binary.functions[index].start
        while pc < binary.end_of(index):
            instruction = contract.code[pc]
            if _has_no_proof(instruction):
                return instruction
            if instruction.op is Op.CALL and instruction.immediate not in reached:
                reached.append(instruction.immediate)
            pc = instruction.after
    return None


def require_provable(contract: VerifiedContract, function: str, lines: Lines | None = None) -> None:
    """Raises NotProvable, which names the opcode and its place, or UnknownFunction."""
    found = first_without_proof(contract, function)
    if found is None:
        return
    opcode = found.op.name if found.op in WITHOUT_PROOF else f"{found.op.name} state"
    line = (lines or {}).get(found.pc)
    raise NotProvable(
        f"{function} can reach {opcode}, which has no proof",
        field=f"{line[0]}:{line[1]}" if line else f"code byte {found.pc}",
        fix="run it as a job with --proof quorum",
    )
