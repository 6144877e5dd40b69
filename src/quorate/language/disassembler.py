"""Turns a binary into text. `assembler` turns this text back into the same bytes."""

from __future__ import annotations

from quorate.language.binary import Binary, Export, Function
from quorate.language.decoding import Instruction
from quorate.language.opcodes import JUMPS, MACHINE_NAMES, TABLE, Immediate, Mode, Op
from quorate.language.verify import VerifiedContract, mode_of


def _names(binary: Binary) -> list[str]:
    """Return the name of each function: its exported name, or else a unique name made from its index."""
    exported = {export.function: export.name for export in binary.exports}
    prefix = "f"
    while any(name.startswith(prefix) for name in exported.values()):
        prefix += "_"
    return [exported.get(index, f"{prefix}{index}") for index in range(len(binary.functions))]


def _signature(name: str, function: Function, export: Export | None) -> str:
    listed = ", ".join(f"{name}: {kind.name.lower()}" for name, kind in export.parameters) if export else ""
    head = f"{name}({listed})" if export else f"{name}/{function.parameters}"
    return f".func {head} -> {function.results} locals {function.locals}"


def _operand(instruction: Instruction, names: list[str]) -> str:
    kind, value = TABLE[instruction.op].immediate, instruction.immediate
    if kind is Immediate.MODE:
        mode = mode_of(value)
        return f" local {value - Mode.LOCAL}" if mode is Mode.LOCAL else f" {Mode(value).name.lower()}"
    if kind is Immediate.TARGET:
        return f" L{value}"
    if kind is Immediate.FUNCTION:
        return f" {names[value]}"
    return f" {value}" if kind is Immediate.CELL else ""


def _body(contract: VerifiedContract, index: int, names: list[str]) -> list[str]:
    binary = contract.binary
    start, end = binary.functions[index].start, binary.end_of(index)
    inside = [one for pc, one in contract.code.items() if start <= pc < end]
    targets = {one.immediate for one in inside if one.op in JUMPS}
    lines = []
    for one in inside:
        lines += [f"L{one.pc}:"] if one.pc in targets else []
        lines.append(f"    {Op(one.op).name}{_operand(one, names)}")
    return lines


def disassemble(contract: VerifiedContract) -> str:
    """Return the assembly text of a loaded contract."""
    binary = contract.binary
    lines = [
        f".machine {MACHINE_NAMES[0]}",
        f".memory {binary.max_memory}",
        f".cycles {binary.max_cycles}",
        f".state {binary.max_state_size}",
        f".cells {binary.max_cells}",
        f".reserved {binary.reserved}",
        f".state_key {binary.state_key.hex()}",
    ]
    lines += [f".data 0x{binary.data.hex()}"] if binary.data else []
    names = _names(binary)
    exports = {export.function: export for export in binary.exports}
    for index, function in enumerate(binary.functions):
        lines += ["", _signature(names[index], function, exports.get(index))]
        lines += _body(contract, index, names)
    return "\n".join(lines) + "\n"
