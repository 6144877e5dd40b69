"""Decides whether a function can be proved: it must not reach state, cryptography or the network."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from quorate.errors import NotProvable, UnknownFunction
from quorate.language.binary import Binary, Export
from quorate.language.decoding import Instruction
from quorate.language.opcodes import Mode, Op
from quorate.language.proof_advice import JobAdvice
from quorate.language.verify import VerifiedContract

WITHOUT_PROOF: Final = frozenset(
    {Op.HASH, Op.VERIFY_SIG, Op.VERIFY_VRF, Op.BALANCE, Op.SENDER, Op.SELF, Op.EPOCH, Op.TRANSFER, Op.LOG, Op.EMIT}
)
Lines = Mapping[int, tuple[str, int]]
"""The compiler's map from the address of an instruction to its source file and line."""


def find_export(binary: Binary, function: str) -> Export:
    """Return the exported function with this name. Raises UnknownFunction."""
    for export in binary.exports:
        if export.name == function:
            return export
    known = ", ".join(export.name for export in binary.exports)
    raise UnknownFunction(f"the program has no function {function!r}", field="function", limit=f"one of {known}")


def _has_no_proof(instruction: Instruction) -> bool:
    """Return whether the proof system cannot prove this instruction."""
    uses_state = instruction.op in (Op.LOAD, Op.STORE) and instruction.immediate == Mode.STATE
    return uses_state or instruction.op in WITHOUT_PROOF


def find_unprovable_instruction(contract: VerifiedContract, function: str) -> Instruction | None:
    """Return the first unprovable instruction in `function` or in any function that it can call, or None.

    Raises UnknownFunction.
    """
    binary = contract.binary
    reached = [find_export(binary, function).function]
    for index in reached:  # the loop appends the functions that it finds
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
    """Raise NotProvable if `function` can reach an instruction that cannot be proved.

    With the compiler's `lines`, the error names the source line. Raises UnknownFunction if there is no such function.
    """
    found = find_unprovable_instruction(contract, function)
    if found is None:
        return
    opcode = found.op.name if found.op in WITHOUT_PROOF else f"{found.op.name} state"
    line = (lines or {}).get(found.pc)
    raise NotProvable(
        f"the function {function} can reach {opcode}, an instruction that cannot be proved",
        field=f"{line[0]}:{line[1]}" if line else f"code byte {found.pc}",
        fix=JobAdvice(),
    )
