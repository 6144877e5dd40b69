"""Compiles conditions: short-circuit jumps, chained comparisons, and the truth of a value."""

from __future__ import annotations

import ast
from typing import Final

from quorate.language.compiler import expressions, sequences
from quorate.language.compiler.scope import NameScope
from quorate.language.compiler.syntax import at, is_name
from quorate.language.compiler.value_types import Kind, Pushed, join
from quorate.language.opcodes import Op

COMPARISONS: Final[dict[type[ast.cmpop], Op]] = {
    ast.Eq: Op.EQ,
    ast.NotEq: Op.NEQ,
    ast.Lt: Op.LT,
    ast.Gt: Op.GT,
    ast.LtE: Op.LTE,
    ast.GtE: Op.GTE,
}


def jump(scope: NameScope, node: ast.expr, label: int, when: bool) -> None:
    """Emit a jump to `label` that is taken if the truth value of `node` equals `when`."""
    value = scope.fold(node)
    if value is not None:
        if bool(value) is when:
            scope.code.jump(Op.JMP, label)
    elif isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not):
        jump(scope, node.operand, label, not when)
    elif isinstance(node, ast.BoolOp):
        _jump_either(scope, node, label, when)
    elif isinstance(node, ast.Compare) and len(node.ops) > 1:
        jump(scope, unchained(scope, node), label, when)
    else:
        truth(scope, node)
        scope.code.jump(Op.JNZ if when else Op.JZ, label)


def _jump_either(scope: NameScope, node: ast.BoolOp, label: int, when: bool) -> None:
    decides = isinstance(node.op, ast.Or)
    end = label if decides == when else scope.code.label()
    assigned = []
    for value in node.values[:-1]:
        jump(scope, value, end, decides)
        assigned.append(scope.assigned)
    jump(scope, node.values[-1], label, when)
    scope.merge(assigned)  # a variable that `:=` sets in a later operand may stay unassigned
    if end != label:
        scope.code.mark(end)


def truth(scope: NameScope, node: ast.expr) -> None:
    """Push a cell (a 64-bit value) that is zero if `node` is false. For bytes, which take two, that is their length."""
    kind = expressions.expression(scope, node).kind
    if kind.cells == 2:
        scope.code.ops(Op.SWAP, Op.POP)
    elif kind is Kind.NONE:
        raise scope.error(node, "this expression has no value to test", "return a value from the function")


def unchained(scope: NameScope, node: ast.Compare) -> ast.expr:
    """Rewrite `a < b < c` as `a < b and b < c`, with b computed once."""
    left, parts = node.left, list[ast.expr]()
    for position, (op, right) in enumerate(zip(node.ops, node.comparators, strict=True)):
        last = position == len(node.ops) - 1
        if last or scope.fold(right) is not None or isinstance(right, ast.Name):
            kept, again = right, right
        else:
            name = scope.hidden(right, Kind.INT)
            again = ast.copy_location(ast.Name(name, ast.Load()), right)
            kept = ast.copy_location(ast.NamedExpr(ast.Name(name, ast.Store()), right), right)
        parts.append(ast.copy_location(ast.Compare(left, [op], [kept]), node))
        left = again
    return ast.copy_location(ast.BoolOp(ast.And(), parts), node)


def compare(scope: NameScope, node: ast.Compare) -> Pushed:
    """Compile a comparison, which pushes 1 or 0."""
    if len(node.ops) > 1:
        return expressions.expression(scope, unchained(scope, node))
    op, right = node.ops[0], node.comparators[0]
    if isinstance(op, (ast.In, ast.NotIn)):
        if is_name(right, "state"):
            return _in_state(scope, node)
        found = sequences.membership(scope, node.left, right)
        test = found if isinstance(op, ast.In) else ast.UnaryOp(ast.Not(), found)
        return expressions.expression(scope, at(node, test))
    if type(op) not in COMPARISONS:
        raise scope.error(node, "`is` is outside the subset of Python that contracts support", "write == or !=")
    one = expressions.expression(scope, node.left).kind
    other = expressions.expression(scope, right).kind
    if one.cells != other.cells or one is Kind.NONE:
        raise scope.error(node, f"{one} and {other} cannot be compared", "compare ints with ints, and bytes with bytes")
    if one.cells == 2:
        _compare_bytes(scope, op)
    else:
        scope.code.op(COMPARISONS[type(op)])
    return Pushed(Kind.BOOL)


def _compare_bytes(scope: NameScope, op: ast.cmpop) -> None:
    if isinstance(op, (ast.Eq, ast.NotEq)):
        scope.code.op(Op.CALL, scope.prelude("equal"))
        if isinstance(op, ast.NotEq):
            scope.code.push(0)
            scope.code.op(Op.EQ)
        return
    scope.code.op(Op.CALL, scope.prelude("compare"))
    scope.code.push(0)
    scope.code.op(COMPARISONS[type(op)])


def _in_state(scope: NameScope, node: ast.Compare) -> Pushed:
    scope.require_state(node)
    expressions.wanted(scope, node.left, Kind.BYTES, "a key")
    expressions.test_key(scope, Op.GTE if isinstance(node.ops[0], ast.In) else Op.LT)
    return Pushed(Kind.BOOL)


def either(scope: NameScope, node: ast.BoolOp) -> Pushed:
    """Compile `and` or `or`, whose value is the last operand that was evaluated, as in Python."""
    end = scope.code.label()
    kind = expressions.expression(scope, node.values[0]).kind
    assigned = scope.assigned
    for value in node.values[1:]:
        scope.code.op(Op.DUP)
        scope.code.jump(Op.JZ if isinstance(node.op, ast.And) else Op.JNZ, end)
        scope.code.op(Op.POP)
        other = expressions.expression(scope, value).kind
        joined = join(kind, other)
        if joined is None or joined.cells != 1:
            raise scope.error(
                value, f"`and` and `or` cannot combine {kind} and {other}", "use ints and bools; test bytes with `len`"
            )
        kind = joined
    scope.assigned = assigned
    scope.code.mark(end)
    return Pushed(kind)


def choice(scope: NameScope, node: ast.IfExp) -> Pushed:
    other, end = scope.code.label(), scope.code.label()
    jump(scope, node.test, other, False)
    assigned = scope.assigned
    one = expressions.expression(scope, node.body)
    scope.assigned = assigned
    scope.code.jump(Op.JMP, end)
    scope.code.mark(other)
    two = expressions.expression(scope, node.orelse)
    scope.assigned = assigned
    scope.code.mark(end)
    kind = join(one.kind, two.kind)
    if kind is None or kind is Kind.NONE:
        raise scope.error(
            node,
            f"this is either {one.kind} or {two.kind}, but an expression must have one type",
            "give all choices one type",
        )
    return Pushed(kind, one.size if one.size == two.size else -1)
