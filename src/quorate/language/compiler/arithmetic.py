"""Compiles arithmetic with Python's rules: division rounds down, `>>` keeps the sign, and `<<` never loses bits.

`naturals.holds` means "known not to be negative". An int takes one stack cell, and bytes two (address and length).
"""

from __future__ import annotations

import ast
from typing import Final

from quorate.language.compiler import conditions, expressions
from quorate.language.compiler.scope import NameScope
from quorate.language.compiler.subset import too_large
from quorate.language.compiler.value_types import Kind, Pushed
from quorate.language.opcodes import Op

_PLAIN: Final[dict[type[ast.operator], Op]] = {
    ast.Add: Op.ADD,
    ast.Sub: Op.SUB,
    ast.Mult: Op.MUL,
    ast.BitAnd: Op.AND,
    ast.BitOr: Op.OR,
    ast.BitXor: Op.XOR,
}
_SHIFT_BY_PRODUCT_MAX: Final = 62  # up to this count, 2**count fits a cell, so `<<` can be a multiplication


def unary(scope: NameScope, node: ast.UnaryOp) -> Pushed:
    if isinstance(node.op, ast.Not):
        conditions.truth(scope, node.operand)
        scope.code.push(0)
        scope.code.op(Op.EQ)
        return Pushed(Kind.BOOL)
    expressions.wanted(scope, node.operand, Kind.INT, "an operand")
    if not isinstance(node.op, ast.UAdd):
        scope.code.op(Op.NEG if isinstance(node.op, ast.USub) else Op.NOT)
    return Pushed(Kind.INT)


def binary(scope: NameScope, node: ast.BinOp) -> Pushed:
    op = type(node.op)
    if op in _PLAIN:
        kind = expressions.expression(scope, node.left).kind
        other = expressions.expression(scope, node.right).kind
        if (kind.cells, other.cells) != (1, 1):
            return _new_bytes(scope, node, kind, other)
        scope.code.op(_PLAIN[op])
        logical = op in (ast.BitAnd, ast.BitOr, ast.BitXor) and kind is other is Kind.BOOL
        return Pushed(Kind.BOOL if logical else Kind.INT)
    if op is ast.FloorDiv:
        _floor_divide(scope, node)
    elif op is ast.Mod:
        _modulo(scope, node)
    elif op is ast.LShift:
        _shift_left(scope, node)
    elif op is ast.RShift:
        _rounding_down(scope, node, Op.SHR)
    elif op is ast.Pow:
        _power(scope, node)
    elif op is ast.Div:
        raise scope.error(node, "`/` gives a float, and a contract has none", "write `//`, which rounds down")
    else:
        raise scope.error(node, "`@` is outside the subset of Python that contracts support", "write loops")
    return Pushed(Kind.INT)


def _new_bytes(scope: NameScope, node: ast.BinOp, left: Kind, right: Kind) -> Pushed:
    match left.cells, node.op, right.cells:
        case 2, ast.Add(), 2:
            function = "joined"
        case 2, ast.Mult(), 1:
            function = "repeated"
        case 1, ast.Mult(), 2:
            scope.code.op(Op.ROT)
            function = "repeated"
        case _:
            fix = expressions.conversion(scope, left, right)
            raise scope.error(node, f"this operator does not take {left} and {right}", fix)
    scope.code.op(Op.CALL, scope.prelude(function, "heap"))
    return Pushed(Kind.BYTES)


def _power(scope: NameScope, node: ast.BinOp) -> None:
    if scope.is_too_large(node):
        raise too_large(scope.module.file, node)
    exponent = scope.fold(node.right)
    if isinstance(exponent, int) and exponent < 0:
        raise scope.error(
            node, "a negative exponent gives a float, and a contract has only integers", "divide by the power with `//`"
        )
    if exponent == 2:
        _operand(scope, node.left)
        scope.code.ops(Op.DUP, Op.MUL)
    else:
        _call_prelude(scope, node, "power")


def _operand(scope: NameScope, node: ast.expr) -> None:
    expressions.wanted(scope, node, Kind.INT, "an operand")


def _power_of_two(scope: NameScope, node: ast.expr) -> int:
    """Return the exponent if `node` is a constant power of two, or else -1."""
    value = scope.fold(node)
    if not isinstance(value, int) or value <= 0 or value & (value - 1):
        return -1
    return value.bit_length() - 1


def _push_sign_folded(scope: NameScope, node: ast.expr) -> None:
    """Push a mask that is -1 if `node` is negative and 0 otherwise, and then `node ^ mask`, which is not negative."""
    _operand(scope, node)
    scope.code.op(Op.DUP)
    scope.code.push(0)
    scope.code.ops(Op.LT, Op.NEG, Op.SWAP, Op.OVER, Op.XOR)


def _rounding_down(scope: NameScope, node: ast.BinOp, op: Op) -> None:
    """Compile `a op b` for a non-negative `b` so that it rounds down. For a negative `a`, that is `~(~a op b)`."""
    if scope.naturals.holds(node.left):
        _operand(scope, node.left)
        _operand(scope, node.right)
        scope.code.op(op)
        return
    _push_sign_folded(scope, node.left)
    _operand(scope, node.right)
    scope.code.ops(op, Op.XOR)


def _floor_divide(scope: NameScope, node: ast.BinOp) -> None:
    exponent = _power_of_two(scope, node.right)
    if exponent >= 0:
        count = ast.copy_location(ast.Constant(exponent), node.right)
        _rounding_down(scope, ast.copy_location(ast.BinOp(node.left, ast.RShift(), count), node), Op.SHR)
    elif scope.naturals.holds(node.right):
        _rounding_down(scope, node, Op.DIV)
    else:
        _call_prelude(scope, node, "floor_divide")


def _modulo(scope: NameScope, node: ast.BinOp) -> None:
    exponent = _power_of_two(scope, node.right)
    divisor = scope.fold(node.right)
    if exponent >= 0:
        _operand(scope, node.left)
        scope.code.push((1 << exponent) - 1)
        scope.code.op(Op.AND)
    elif scope.naturals.holds(node.left) and scope.naturals.holds(node.right):
        _operand(scope, node.left)
        _operand(scope, node.right)
        scope.code.op(Op.MOD)
    elif isinstance(divisor, int) and divisor > 0:
        _modulo_of_constant(scope, node.left, divisor)
    else:
        _call_prelude(scope, node, "floor_modulo")


def _modulo_of_constant(scope: NameScope, left: ast.expr, divisor: int) -> None:
    """Compile Python's `left % divisor` for a positive constant, by adding the divisor to a negative remainder."""
    _operand(scope, left)
    scope.code.push(divisor)
    scope.code.ops(Op.MOD, Op.DUP)
    scope.code.push(0)
    scope.code.op(Op.LT)
    scope.code.push(divisor)
    scope.code.ops(Op.MUL, Op.ADD)


def _shift_left(scope: NameScope, node: ast.BinOp) -> None:
    count = scope.fold(node.right)
    if isinstance(count, int) and 0 <= count <= _SHIFT_BY_PRODUCT_MAX:
        _operand(scope, node.left)
        scope.code.push(1 << count)
        scope.code.op(Op.MUL)
    else:
        _call_prelude(scope, node, "shift_left_checked")


def _call_prelude(scope: NameScope, node: ast.BinOp, name: str) -> None:
    _operand(scope, node.left)
    _operand(scope, node.right)
    scope.code.op(Op.CALL, scope.prelude(name))
