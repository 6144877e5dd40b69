"""Translates the i64 arithmetic instructions. The contract machine traps where WebAssembly wraps, and has only signed
comparisons, so the plain opcode is used only where the bounds of the operands allow it."""

from __future__ import annotations

import operator
from collections.abc import Callable
from functools import partial
from typing import Final

from quorate.execute.contract_wasm.to_bytecode.arithmetic import ORDERS, bitwise
from quorate.execute.contract_wasm.to_bytecode.operands import BoundedCell, GrowingCode
from quorate.execute.contract_wasm.to_bytecode.routines import wrapping_lines
from quorate.language.opcodes import CELL_MAX, CELL_MIN


def _push_i64(code: GrowingCode, low: int = CELL_MIN, high: int = CELL_MAX) -> None:
    """Record that the last emitted line has pushed an i64 within these bounds."""
    code.push(low, high).wide = True


def _wrapping(op: str, combine: Callable[[int, int], int], code: GrowingCode) -> None:
    left, right = code.take(2)
    corners = [combine(a, b) for a in (left.low, left.high) for b in (right.low, right.high)]
    if min(corners) >= CELL_MIN and max(corners) <= CELL_MAX:
        code.emit(op)
        _push_i64(code, min(corners), max(corners))
        return
    code.emit(*(["CALL multiply"] if op == "MUL" else wrapping_lines(op, code.label())))
    _push_i64(code)


def _bitwise(op: str, code: GrowingCode) -> None:
    bitwise(op, code)
    code.stack[-1].wide = True


def _divide(op: str, code: GrowingCode, *, is_signed: bool) -> None:
    left, right = code.take(2)
    if left.low >= 0 and right.low >= 0:
        code.emit(op)
        _push_i64(code, 0, left.high)
        return
    if is_signed:
        code.emit(op)
    else:
        code.emit("CALL divide", *(["POP"] if op == "DIV" else ["SWAP", "POP"]))
    _push_i64(code)


def _shift_left(code: GrowingCode) -> None:
    value, count = code.stack[-2:]
    count.keep_bits(63)
    if count.constant and count.low < 63 and value.within(CELL_MIN >> count.low, CELL_MAX >> count.low):
        count.replace(1 << count.low)  # a product is one row of a proof, a shift about ten
        _wrapping("MUL", operator.mul, code)
        return
    code.take(2)
    code.emit("SHL")
    _push_i64(code)


def _shift_right(code: GrowingCode, *, is_signed: bool) -> None:
    value, count = code.take(2)
    count.keep_bits(63)
    if value.low >= 0:
        code.emit("SHR")
        _push_i64(code, 0, value.high >> count.low)
    elif is_signed:  # a negative value is inverted before and after the shift, which brings in zeros
        push_value, push_count = code.spill(2)
        code.emit(push_value, "PUSH 0", "LT", "NEG", "DUP", push_value, "XOR", push_count, "SHR", "XOR")
        _push_i64(code, CELL_MIN >> count.low, CELL_MAX >> count.low)
    elif count.low:
        code.emit("SHR")
        _push_i64(code, 0, CELL_MAX >> (count.low - 1))
    else:
        code.emit("SHR")
        _push_i64(code)


def _rotate(there: str, back: str, code: GrowingCode) -> None:
    code.take(2)[1].keep_bits(63)
    push_value, push_count = code.spill(2)
    code.emit(push_value, push_count, there, push_value, push_count, "NEG", "PUSH 63", "AND", back, "OR")
    _push_i64(code)


def _compare(op: str, code: GrowingCode, *, is_signed: bool = True) -> None:
    """Emit a comparison. With their top bits flipped, unsigned numbers compare like signed ones."""
    operands = code.take(2)
    if not is_signed and any(operand.low < 0 for operand in operands):
        for operand in operands:
            if operand.constant:
                operand.replace(operand.low ^ CELL_MIN)
            else:
                operand.convert(CELL_MIN, CELL_MAX, f"PUSH {CELL_MIN}", "XOR")
    code.emit(op)
    code.push(0, 1)


def _unary(lines: tuple[str, ...], high: int, code: GrowingCode, *, wide: bool) -> None:
    code.take(1)
    code.emit(*lines)
    code.push(0, high).wide = wide


def _extend(form: Callable[[BoundedCell], None], code: GrowingCode) -> None:
    form(code.stack[-1])
    code.stack[-1].wide = True


def _wrap(code: GrowingCode) -> None:
    code.stack[-1].wide = False


_SIGNS: Final = {"s": True, "u": False}
WIDE_ARITHMETIC: Final[dict[str, Callable[[GrowingCode], None]]] = {
    "i64.add": partial(_wrapping, "ADD", operator.add),
    "i64.sub": partial(_wrapping, "SUB", operator.sub),
    "i64.mul": partial(_wrapping, "MUL", operator.mul),
    **{f"i64.div_{sign}": partial(_divide, "DIV", is_signed=is_signed) for sign, is_signed in _SIGNS.items()},
    **{f"i64.rem_{sign}": partial(_divide, "MOD", is_signed=is_signed) for sign, is_signed in _SIGNS.items()},
    **{f"i64.{name}": partial(_bitwise, name.upper()) for name in ("and", "or", "xor")},
    "i64.shl": _shift_left,
    **{f"i64.shr_{sign}": partial(_shift_right, is_signed=is_signed) for sign, is_signed in _SIGNS.items()},
    "i64.rotl": partial(_rotate, "SHL", "SHR"),
    "i64.rotr": partial(_rotate, "SHR", "SHL"),
    **{f"i64.{name}": partial(_unary, (f"CALL {name}64",), 64, wide=True) for name in ("clz", "ctz", "popcnt")},
    "i64.eqz": partial(_unary, ("PUSH 0", "EQ"), 1, wide=False),
    "i64.eq": partial(_compare, "EQ"),
    "i64.ne": partial(_compare, "NEQ"),
    **{f"i64.{name}_s": partial(_compare, op) for name, op in ORDERS.items()},
    **{f"i64.{name}_u": partial(_compare, op, is_signed=False) for name, op in ORDERS.items()},
    **{f"i64.extend{bits}_s": partial(_extend, partial(BoundedCell.signed, bits=bits)) for bits in (8, 16, 32)},
    "i64.extend_i32_s": partial(_extend, BoundedCell.signed),
    "i64.extend_i32_u": partial(_extend, BoundedCell.unsigned),
    "i32.wrap_i64": _wrap,
}
