"""Finds ints that are never negative, so that division and shifts can ignore the sign.

A result that does not fit into 64 bits traps. So the sum and the product of two such ints are never negative either.
"""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from quorate.language.compiler.constants import Constant
from quorate.language.compiler.syntax import is_name, stored_names

Oracle = Callable[[ast.expr], bool]
"""Returns whether the value of a call or a subscript is never negative."""
Folded = Callable[[ast.expr], Constant | None]

_BOTH: Final = (ast.Add, ast.Mult, ast.FloorDiv, ast.BitOr, ast.BitXor)  # never negative if both operands are not
_LEFT: Final = (ast.RShift, ast.LShift, ast.Pow)  # never negative if the left operand is not


class ReturnedValue(NamedTuple):
    """One of the several values that a call returns."""

    call: ast.Call
    position: int


Assigned = ast.expr | ast.For | ReturnedValue | None


class Naturals:
    """The sign analysis of one function. `names` has the local ints that are never negative.

    `given` returns whether a call's result at a given position is never negative.
    """

    def __init__(self, folded: Folded, oracle: Oracle, given: Callable[[ast.Call, int], bool]) -> None:
        self._folded, self._oracle, self._given = folded, oracle, given
        self.names: set[str] = set()

    def holds(self, node: ast.expr) -> bool:
        """Return whether `node` is known to be at least zero."""
        value = self._folded(node)
        if value is not None:
            return isinstance(value, int) and value >= 0
        if isinstance(node, ast.Name):
            return node.id in self.names
        if isinstance(node, ast.BinOp):
            return self._binary(node)
        if isinstance(node, ast.BoolOp):
            return all(map(self.holds, node.values))
        if isinstance(node, ast.IfExp):
            return self.holds(node.body) and self.holds(node.orelse)
        if isinstance(node, ast.Compare) or (isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not)):
            return True
        return isinstance(node, (ast.Call, ast.Subscript)) and self._called(node)

    def _binary(self, node: ast.BinOp) -> bool:
        if isinstance(node.op, ast.BitAnd):
            return self.holds(node.left) or self.holds(node.right)
        if isinstance(node.op, ast.Mod):
            return self.holds(node.right)
        if isinstance(node.op, _LEFT):
            return self.holds(node.left)
        return isinstance(node.op, _BOTH) and self.holds(node.left) and self.holds(node.right)

    def _called(self, node: ast.Call | ast.Subscript) -> bool:
        name = node.func.id if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) else ""
        if isinstance(node, ast.Call) and name == "min":
            return all(map(self.holds, node.args))
        if isinstance(node, ast.Call) and name == "max":
            return any(map(self.holds, node.args))
        return name == "abs" or self._oracle(node)

    def learn(self, function: ast.FunctionDef, checked: set[str], never: set[str]) -> None:
        """Compute `names`: start with all locals but `never`, and drop each that may be assigned a negative value.

        Names in `checked` always stay, because their assignments are tested at run time.
        """
        pairs = [pair for node in ast.walk(function) for pair in _assignments(node)]
        self.names = ({name for name, _ in pairs} - never) | checked
        while wrong := {name for name, value in pairs if name in self.names - checked and not self._fits(value)}:
            self.names -= wrong

    def _fits(self, value: Assigned) -> bool:
        if isinstance(value, ReturnedValue):
            return self._given(value.call, value.position)
        if isinstance(value, ast.For):
            return self._counts_up(value)
        return value is not None and self.holds(value)

    def _counts_up(self, loop: ast.For) -> bool:
        """Return whether `loop` iterates over a `range` that has no negative values."""
        if not isinstance(loop.iter, ast.Call) or not 1 <= len(loop.iter.args) <= 3:
            return False
        if not is_name(loop.iter.func, "range"):
            return False
        arguments = loop.iter.args
        step = self._folded(arguments[2]) if len(arguments) == 3 else 1
        if isinstance(step, int) and step > 0:
            return len(arguments) == 1 or self.holds(arguments[0])
        stop = self._folded(arguments[1]) if len(arguments) == 3 else None
        return isinstance(stop, int) and stop >= -1 and self.holds(arguments[0])


def _assignments(node: ast.AST) -> Iterator[tuple[str, Assigned]]:
    """Yield each name that `node` assigns to, with its value, or with None if the value is not analysed."""
    if isinstance(node, ast.Assign):
        for target in node.targets:
            yield from _pairs(target, node.value)
    elif isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name):
        yield node.target.id, node.value
    elif isinstance(node, ast.AugAssign) and isinstance(node.target, ast.Name):
        left = ast.Name(node.target.id, ast.Load())
        yield node.target.id, ast.BinOp(left, node.op, node.value)
    elif isinstance(node, ast.For) and isinstance(node.target, ast.Name):
        yield node.target.id, node
    elif isinstance(node, ast.For):
        yield from ((name, None) for name in stored_names(node.target))
    elif isinstance(node, ast.NamedExpr):
        yield node.target.id, node.value


def _pairs(target: ast.expr, value: ast.expr) -> Iterator[tuple[str, Assigned]]:
    if isinstance(target, ast.Name):
        yield target.id, value
    elif isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple) and len(target.elts) == len(value.elts):
        for one, part in zip(target.elts, value.elts, strict=True):
            yield from _pairs(one, part)
    elif isinstance(target, ast.Tuple):
        for position, one in enumerate(target.elts):
            if isinstance(one, ast.Name):
                yield one.id, ReturnedValue(value, position) if isinstance(value, ast.Call) else None
            else:
                yield from ((name, None) for name in stored_names(one))
