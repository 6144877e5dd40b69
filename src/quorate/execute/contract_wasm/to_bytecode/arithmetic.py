"""Translates WebAssembly's i32 arithmetic to bytecode, whose stack cells have 64 bits. Each result has a known lower
and upper bound, so that it is cut back to 32 bits ("narrowed") only when necessary."""

from __future__ import annotations

import operator
from collections.abc import Callable
from functools import partial
from typing import Final

from quorate.execute.contract_wasm.to_bytecode.operands import MASK, SIGN, BoundedCell, GrowingCode
from quorate.language.opcodes import CELL_MAX, CELL_MIN


def _wrapping(op: str, combine: Callable[[int, int], int], code: GrowingCode) -> None:
    """Emit `op`, first narrowing the operands until the result fits a cell. Unsigned times signed i32 always fits."""
    left, right = code.take(2)

    def corners() -> list[int]:
        return [combine(a, b) for a in (left.low, left.high) for b in (right.low, right.high)]

    larger, smaller = sorted((left, right), key=lambda operand: -max(operand.high, -operand.low))
    for narrow in (larger.unsigned, smaller.unsigned, smaller.signed):
        if min(corners()) < CELL_MIN or max(corners()) > CELL_MAX:
            narrow()
    code.emit(op)
    code.push(min(corners()), max(corners()))


def bitwise(op: str, code: GrowingCode) -> None:
    operands = code.take(2)
    for operand in operands:
        if operand.constant:
            operand.unsigned()
    code.emit(op)
    natural = [operand.high for operand in operands if operand.low >= 0]
    if op == "AND" and natural:
        code.push(0, min(natural))
    else:
        bits = max(max(operand.high, ~operand.low).bit_length() for operand in operands)
        code.push(0 if len(natural) == 2 else -(1 << bits), (1 << bits) - 1)


def _shift_left(code: GrowingCode) -> None:
    value, count = code.stack[-2:]
    count.keep_bits(31)
    if count.constant:  # a STARK proof needs one row for MUL, and about ten for a shift
        count.replace(1 << count.low)
        _wrapping("MUL", operator.mul, code)
        return
    code.take(2)
    value.unsigned()
    code.emit("SHL")
    code.push(0, value.high << count.high)


def _shift_right(form: Callable[[BoundedCell], None], code: GrowingCode) -> None:
    """Emit a right shift. SHR is logical, but a negative i32's 32 sign-extension bits make it act as arithmetic."""
    value, count = code.take(2)
    form(value)
    count.keep_bits(31)
    code.emit("SHR")
    if value.low >= 0:
        code.push(0, value.high >> count.low)
    else:
        code.push(CELL_MIN, CELL_MAX)


def _rotate_left(code: GrowingCode) -> None:
    code.stack[-2].unsigned()
    _shift_left(code)
    code.take(1)
    code.emit("DUP", "PUSH 32", "SHR", "OR")
    code.push(0, CELL_MAX)


def _rotate_right(code: GrowingCode) -> None:
    count = code.stack[-1]
    count.keep_bits(31)
    if count.constant:
        count.replace(-count.low)
    else:
        count.convert(-31, 0, "NEG")
    _rotate_left(code)


def _divide(op: str, form: Callable[[BoundedCell], None], code: GrowingCode) -> None:
    left, right = code.take(2)
    form(left)
    form(right)
    code.emit(op)
    if op == "DIV" and left.low == -SIGN and right.low <= -1 <= right.high:
        code.emit("DUP", f"PUSH {1 << 32}", "MUL", "POP")  # overflows exactly for the quotient 2^31, which must trap
    if left.low >= 0 and right.low >= 0:
        code.push(0, left.high)
    else:
        code.push(-SIGN, SIGN - 1)


def _compare(op: str, form: Callable[[BoundedCell], None], code: GrowingCode) -> None:
    operands = code.take(2)
    both_signed = all(operand.within(-SIGN, SIGN - 1) for operand in operands)
    if not (both_signed and (form is BoundedCell.biased or op in ("EQ", "NEQ"))):
        for operand in operands:
            form(operand)
    code.emit(op)
    code.push(0, 1)


def _is_zero(code: GrowingCode) -> None:
    code.take(1)[0].testable()
    code.emit("PUSH 0", "EQ")
    code.push(0, 1)


def _count(routine: str, code: GrowingCode) -> None:
    code.take(1)[0].keep_bits(MASK)
    code.emit(f"CALL {routine}")
    code.push(0, 32)


def _extend(bits: int, code: GrowingCode) -> None:
    code.stack[-1].signed(bits)


ORDERS: Final = {"lt": "LT", "gt": "GT", "le": "LTE", "ge": "GTE"}  # the opcode for each comparison
ARITHMETIC: Final[dict[str, Callable[[GrowingCode], None]]] = {
    "i32.add": partial(_wrapping, "ADD", operator.add),
    "i32.sub": partial(_wrapping, "SUB", operator.sub),
    "i32.mul": partial(_wrapping, "MUL", operator.mul),
    "i32.div_s": partial(_divide, "DIV", BoundedCell.signed),
    "i32.div_u": partial(_divide, "DIV", BoundedCell.unsigned),
    "i32.rem_s": partial(_divide, "MOD", BoundedCell.signed),
    "i32.rem_u": partial(_divide, "MOD", BoundedCell.unsigned),
    **{f"i32.{name}": partial(bitwise, name.upper()) for name in ("and", "or", "xor")},
    "i32.shl": _shift_left,
    "i32.shr_s": partial(_shift_right, BoundedCell.signed),
    "i32.shr_u": partial(_shift_right, BoundedCell.unsigned),
    "i32.rotl": _rotate_left,
    "i32.rotr": _rotate_right,
    **{f"i32.{name}": partial(_count, name) for name in ("clz", "ctz", "popcnt")},
    "i32.eqz": _is_zero,
    "i32.eq": partial(_compare, "EQ", BoundedCell.unsigned),
    "i32.ne": partial(_compare, "NEQ", BoundedCell.unsigned),
    **{f"i32.{name}_s": partial(_compare, op, BoundedCell.biased) for name, op in ORDERS.items()},
    **{f"i32.{name}_u": partial(_compare, op, BoundedCell.unsigned) for name, op in ORDERS.items()},
    "i32.extend8_s": partial(_extend, 8),
    "i32.extend16_s": partial(_extend, 16),
}
