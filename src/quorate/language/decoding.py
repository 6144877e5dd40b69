"""Encodes instructions, and decodes them from untrusted code. Numbers are signed LEB128 in the shortest form."""

from __future__ import annotations

from typing import NamedTuple

from quorate.language.opcodes import CELL_MAX, CELL_MIN, TABLE, Immediate, Op
from quorate.language.refusal_reasons import BinaryDefect, refusal

SLEB_BYTES_MAX = 10
_FIXED_BYTES = {Immediate.NONE: 0, Immediate.TARGET: 2, Immediate.FUNCTION: 1, Immediate.MODE: 1}


class Instruction(NamedTuple):
    """A decoded instruction. `immediate` is its operand or 0, and `after` is the address of the next instruction."""

    pc: int
    op: Op
    immediate: int
    after: int


def encode_sleb(value: int) -> bytes:
    """Return the shortest signed LEB128 encoding of `value`."""
    out = bytearray()
    while True:
        low = value & 0x7F
        value >>= 7
        if value == (-1 if low & 0x40 else 0):
            out.append(low)
            return bytes(out)
        out.append(low | 0x80)


def _decode_sleb(code: bytes, pc: int, end: int) -> tuple[int, int]:
    """Return the LEB128 value that follows the opcode at `pc`, and the address after it."""
    value, at = 0, pc + 1
    while True:
        if at - pc > SLEB_BYTES_MAX:
            raise refusal(BinaryDefect.WIDE_IMMEDIATE, "the bytecode has an immediate of more than ten bytes", at=pc)
        if at >= end:
            raise refusal(BinaryDefect.TRUNCATED_CODE, "the immediate operand of an instruction is truncated", at=pc)
        byte = code[at]
        value |= (byte & 0x7F) << (7 * (at - pc - 1))
        at += 1
        if not byte & 0x80:
            break
    if byte & 0x40:
        value -= 1 << (7 * (at - pc - 1))
    if not CELL_MIN <= value <= CELL_MAX:
        raise refusal(BinaryDefect.WIDE_IMMEDIATE, "the bytecode has an immediate of more than 64 bits", at=pc)
    if at - pc - 1 != len(encode_sleb(value)):
        raise refusal(
            BinaryDefect.LONG_IMMEDIATE, "the bytecode has an immediate that is longer than it has to be", at=pc
        )
    return value, at


def decode(code: bytes, pc: int, end: int) -> Instruction:
    """Decode the instruction at `pc`, which must not extend past `end`. Modes and indices are not validated here."""
    try:
        op = Op(code[pc])
    except ValueError:
        raise refusal(BinaryDefect.UNKNOWN_OPCODE, f"{code[pc]:#04x} is not an opcode", at=pc) from None
    kind = TABLE[op].immediate
    if kind is Immediate.CELL:
        value, after = _decode_sleb(code, pc, end)
        return Instruction(pc, op, value, after)
    after = pc + 1 + _FIXED_BYTES[kind]
    if after > end:
        raise refusal(BinaryDefect.TRUNCATED_CODE, "the immediate operand of an instruction is truncated", at=pc)
    return Instruction(pc, op, int.from_bytes(code[pc + 1 : after], "little"), after)


def encode(op: Op, immediate: int = 0) -> bytes:
    kind = TABLE[op].immediate
    if kind is Immediate.CELL:
        return bytes([op]) + encode_sleb(immediate)
    return bytes([op]) + immediate.to_bytes(_FIXED_BYTES[kind], "little")
