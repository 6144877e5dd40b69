"""Computes constant expressions: ints that fit a *cell* (64 bits, signed), bools, bytes, and tuples of them."""

from __future__ import annotations

import ast
import contextlib
import operator
from collections.abc import Callable
from typing import Final

from quorate.language.binary import BINARY_BYTES_MAX
from quorate.language.opcodes import CELL_MAX, CELL_MIN

Constant = int | bytes
"""An int or bytes value. As in Python, a bool counts as an int."""
Table = tuple["Constant | Table", ...]
"""A constant tuple or list. They are the same here, because a contract cannot change a list."""
Lookup = Callable[[ast.expr], Constant | Table | None]
"""Returns the constant with this name or attribute, if there is one."""

_BINARY: Final[dict[type[ast.operator], Callable[[int, int], int]]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.FloorDiv: operator.floordiv,
    ast.Mod: operator.mod,
    ast.BitAnd: operator.and_,
    ast.BitOr: operator.or_,
    ast.BitXor: operator.xor,
    ast.LShift: operator.lshift,
    ast.RShift: operator.rshift,
}
_UNARY: Final[dict[type[ast.unaryop], Callable[[int], int]]] = {
    ast.USub: operator.neg,
    ast.UAdd: operator.pos,
    ast.Invert: operator.invert,
}
_SHIFTS: Final = (ast.LShift, ast.RShift)
COUNT_MAX: Final = 63
"""The maximum shift count."""
_BITS_MAX: Final = 1024
_LENGTH_MAX: Final = 0xFFFF


def in_cell(value: int) -> bool:
    return CELL_MIN <= value <= CELL_MAX


def constant(node: ast.expr, lookup: Lookup) -> Constant | None:
    """Return the value of `node`, or None if it is not constant or if computing it would trap."""
    value = evaluate(node, lookup)
    return value if isinstance(value, bytes) or (isinstance(value, int) and in_cell(value)) else None


def is_too_large(node: ast.expr, lookup: Lookup) -> bool:
    """Return whether `node` is a constant int that does not fit 64 bits."""
    value = evaluate(node, lookup, exact=True)
    return isinstance(value, int) and not in_cell(value)


def evaluate(node: ast.expr, lookup: Lookup, exact: bool = False) -> Constant | Table | None:
    """Return the value of a constant expression, or None. Literals and powers may exceed 64 bits, as in `2**63 - 1`.
    Other operations may overflow only if `exact` is set, because they would trap at run time."""
    match node:
        case ast.Constant(int() | bytes() as value):
            return value
        case ast.BinOp(left, op, right):
            return _binary(evaluate(left, lookup, exact), op, evaluate(right, lookup, exact), exact)
        case ast.UnaryOp(sign, operand):
            return _unary(sign, evaluate(operand, lookup, exact))
        case ast.Tuple(items) | ast.List(items):
            return _table([evaluate(one, lookup, exact) for one in items])
        case ast.Subscript():
            return _item(node, lookup)
        case ast.Call(keywords=[]):
            return _evaluate_call(node, lookup)
    return lookup(node) if isinstance(node, (ast.Name, ast.Attribute)) else None


def _binary(left: object, op: ast.operator, right: object, exact: bool) -> Constant | None:
    match left, op, right:
        case bytes(first), ast.Add(), bytes(second):
            return first + second if len(first) + len(second) <= BINARY_BYTES_MAX else None
        case (bytes(data), ast.Mult(), int(count)) | (int(count), ast.Mult(), bytes(data)):
            return data * count if max(len(data), 1) * abs(count) <= _LENGTH_MAX else None
    if not isinstance(left, int) or not isinstance(right, int) or max(abs(left), abs(right)).bit_length() > _BITS_MAX:
        return None
    if isinstance(op, ast.Pow):
        return int(left**right) if 0 <= right <= _BITS_MAX else None
    apply = _BINARY.get(type(op))
    if apply is None or (isinstance(op, (ast.FloorDiv, ast.Mod)) and right == 0):
        return None
    if isinstance(op, _SHIFTS) and not 0 <= right <= (_BITS_MAX if exact else COUNT_MAX):
        return None
    value = apply(left, right)
    return value if exact or in_cell(value) or not (in_cell(left) and in_cell(right)) else None


def _unary(op: ast.unaryop, value: object) -> Constant | None:
    if not isinstance(value, int):
        return None
    if isinstance(op, ast.Not):
        return not value
    result = _UNARY[type(op)](int(value))
    return result if in_cell(result) or not in_cell(value) else None


def _table(values: list[Constant | Table | None]) -> Table | None:
    table = tuple(one for one in values if one is not None and (not isinstance(one, int) or in_cell(one)))
    return table if len(table) == len(values) and _size(table) <= _LENGTH_MAX else None


def _size(value: Constant | Table) -> int:
    return 1 + sum(map(_size, value)) if isinstance(value, tuple) else 1


def _item(node: ast.Subscript, lookup: Lookup) -> Constant | Table | None:
    table = evaluate(node.value, lookup)
    if not isinstance(table, tuple):
        return None
    if not isinstance(node.slice, ast.Slice):
        index = constant(node.slice, lookup)
        return table[index] if isinstance(index, int) and -len(table) <= index < len(table) else None
    given = (node.slice.lower, node.slice.upper, node.slice.step)
    if not all(one is None or isinstance(constant(one, lookup), int) for one in given):
        return None
    bounds: slice = slice(*(constant(one, lookup) if one else None for one in given))
    return table[bounds] if bounds.step != 0 else None


def _evaluate_call(node: ast.Call, lookup: Lookup) -> Constant | None:
    with contextlib.suppress(ValueError):
        match node.func, node.args:
            case ast.Name("len"), [argument]:
                value = evaluate(argument, lookup)
                return len(value) if isinstance(value, (bytes, tuple)) else None
            case ast.Name("bytes"), [argument]:
                value = evaluate(argument, lookup)
                if isinstance(value, tuple):
                    numbers = [one for one in value if isinstance(one, int)]
                    return bytes(numbers) if len(numbers) == len(value) else None
                return bytes(value) if isinstance(value, int) and 0 <= value <= _LENGTH_MAX else None
            case ast.Attribute(ast.Name("bytes"), "fromhex"), [ast.Constant(str(digits))]:
                return bytes.fromhex(digits)
            case ast.Attribute(ast.Constant(str(text)), "encode"), [] | [ast.Constant("utf-8")]:
                return text.encode()
    return None
