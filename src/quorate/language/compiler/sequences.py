"""Compiles tuples and the other sequences that a loop can iterate over.

A tuple exists only at compile time: constant items become a table in memory, and others become local variables.
"""

from __future__ import annotations

import ast
from collections.abc import Callable
from itertools import accumulate
from typing import Final, NamedTuple

from quorate.language.compiler import expressions, keywords
from quorate.language.compiler.scope import NameScope
from quorate.language.compiler.syntax import assign, at, call, is_name, library_call, literal, read
from quorate.language.compiler.value_types import Kind

_COMPARISONS_MAX: Final = 16
"""For a constant tuple with more items than this, `in` compiles to a loop instead of a chain of comparisons."""


class Indexed(NamedTuple):
    """An evaluated sequence. `length` is an expression, and `item` builds the expression for a valid index."""

    length: ast.expr
    item: Callable[[ast.expr], ast.expr]


def written_out(scope: NameScope, node: ast.expr) -> ast.expr:
    """Return the literal for a tuple's name, the item for a tuple's subscript, and any other `node` unchanged."""
    if not scope.is_of_tuple(node):
        return node
    scope.require_tuple_assigned(node)
    table = scope.table(node)
    if table is not None:
        return at(node, literal(table))
    if not isinstance(node, ast.Subscript):
        return node
    whole = written_out(scope, node.value)
    if not isinstance(whole, (ast.Tuple, ast.List)):
        return at(node, ast.Subscript(whole, node.slice, ast.Load()))
    if isinstance(node.slice, ast.Slice):
        raise scope.error(
            node, "only a constant tuple can be sliced, and only at constant bounds", "loop over a range of indices"
        )
    known = scope.fold(node.slice)
    if isinstance(known, int) and -len(whole.elts) <= known < len(whole.elts):
        return [held(scope, one) for one in whole.elts][known]
    over = indexed(scope, whole)
    index = expressions.held(scope, at(node, library_call("prelude.position", node.slice, over.length)))
    return at(node, over.item(index))


def held(scope: NameScope, node: ast.expr) -> ast.expr:
    """Evaluate `node` once into constants or temporaries, like `expressions.held`, but also accept a tuple."""
    node = written_out(scope, node)
    if isinstance(node, (ast.Tuple, ast.List)):
        return at(node, ast.Tuple([held(scope, one) for one in node.elts], ast.Load()))
    return expressions.held(scope, node)


def indexed(scope: NameScope, node: ast.expr) -> Indexed:
    """Evaluate the iterable of a loop, and return its length and its items by index."""
    form = _CALLS.get(scope.python_function(node))
    if form is not None and isinstance(node, ast.Call):
        return form(scope, node)
    value = held(scope, node)
    if isinstance(value, ast.Tuple):
        items = value.elts
        return Indexed(ast.Constant(len(items)), lambda index: _item(scope, items, index))
    if expressions.kind_of(scope, value).cells != 2:
        raise scope.error(node, "a loop cannot run over a number", "write `range(number)`")
    return Indexed(call("len", value), lambda index: ast.Subscript(value, index, ast.Load()))


def _item(scope: NameScope, items: list[ast.expr], index: ast.expr) -> ast.expr:
    rows = [one.elts for one in items if isinstance(one, ast.Tuple)]
    if rows:
        if len(rows) != len(items) or len({len(row) for row in rows}) > 1:
            raise scope.error(
                items[0], "the rows of this tuple differ in length", "give every row the same number of items"
            )
        return ast.Tuple([_item(scope, list(column), index) for column in zip(*rows, strict=True)], ast.Load())
    values = [scope.fold(one) for one in items]
    numbers = [value for value in values if isinstance(value, int)]
    parts = [value for value in values if isinstance(value, bytes)]
    if len(numbers) == len(items):
        number = _table_item(numbers, index)
        return call("bool", number) if {type(one) for one in numbers} == {bool} else number
    if len(parts) == len(items):
        ends = list(accumulate(map(len, parts)))
        bounds = ast.Slice(_table_item([0, *ends], index), _table_item(ends, index))
        return ast.Subscript(ast.Constant(b"".join(parts)), bounds, ast.Load())
    chosen = items[-1]
    for position, one in enumerate(items[:-1]):
        chosen = ast.IfExp(ast.Compare(index, [ast.Eq()], [ast.Constant(position)]), one, chosen)
    return chosen


def _table_item(numbers: list[int], index: ast.expr) -> ast.expr:
    table = b"".join(number.to_bytes(expressions.INT_BYTES, "little", signed=True) for number in numbers)
    return library_call("prelude.table_item", ast.Constant(table), index)


def range_bounds(scope: NameScope, node: ast.Call) -> tuple[ast.expr, ast.expr, ast.expr]:
    """Return the start, stop and step of a call of `range`."""
    if node.keywords or not 1 <= len(node.args) <= 3:
        raise scope.error(node, "range takes 1 to 3 arguments", "write `range(start, stop, step)`")
    start, stop = (at(node, ast.Constant(0)), node.args[0]) if len(node.args) == 1 else node.args[:2]
    step = node.args[2] if len(node.args) == 3 else at(node, ast.Constant(1))
    if scope.fold(step) == 0:
        raise scope.error(step, "the step of a range is 0", "use a step other than 0")
    return start, stop, step


def _range(scope: NameScope, node: ast.Call) -> Indexed:
    start, stop, step = (expressions.held(scope, bound) for bound in range_bounds(scope, node))
    length = expressions.held(scope, at(node, library_call("prelude.range_length", start, stop, step)))
    return Indexed(length, lambda index: ast.BinOp(start, ast.Add(), ast.BinOp(index, ast.Mult(), step)))


def _reversed(scope: NameScope, node: ast.Call) -> Indexed:
    (given,) = keywords.positional(scope, node, "sequence")
    if scope.python_function(given) in ("enumerate", "reversed", "zip"):
        raise scope.error(node, "Python cannot reverse an iterator", "loop over `reversed(range(len(data)))`")
    over = indexed(scope, given)
    last = ast.BinOp(over.length, ast.Sub(), ast.Constant(1))
    return Indexed(over.length, lambda index: over.item(ast.BinOp(last, ast.Sub(), index)))


def _enumerate(scope: NameScope, node: ast.Call) -> Indexed:
    given = keywords.matched(scope, node, ("iterable", "start"), {"start": 0})
    if not node.args:
        raise scope.error(node, "enumerate takes its sequence by position", "write `enumerate(data, start=1)`")
    over = indexed(scope, given["iterable"])
    start = expressions.held(scope, given["start"])
    return Indexed(over.length, lambda i: ast.Tuple([ast.BinOp(i, ast.Add(), start), over.item(i)], ast.Load()))


def _zip(scope: NameScope, node: ast.Call) -> Indexed:
    if node.keywords or len(node.args) < 2:
        raise scope.error(node, "zip takes two or more sequences, and no option", "assert that the lengths are equal")
    each = [indexed(scope, one) for one in node.args]
    length = call("min", *(one.length for one in each))
    return Indexed(length, lambda index: ast.Tuple([one.item(index) for one in each], ast.Load()))


_CALLS = {"range": _range, "reversed": _reversed, "enumerate": _enumerate, "zip": _zip}
ONLY_IN_LOOPS = frozenset(_CALLS)


def membership(scope: NameScope, wanted: ast.expr, among: ast.expr) -> ast.expr:
    """Return a simpler expression for `wanted in among`, where `among` is a range, a tuple, a set or bytes."""
    if isinstance(among, ast.Call) and is_name(among.func, "range"):
        return library_call("prelude.in_range", wanted, *range_bounds(scope, among))
    wanted = expressions.held(scope, wanted)
    among = held(scope, at(among, ast.Tuple(among.elts, ast.Load())) if isinstance(among, ast.Set) else among)
    if len(scope.table(among) or ()) > _COMPARISONS_MAX:
        return _search(scope, wanted, among)
    if isinstance(among, ast.Tuple):
        tests: list[ast.expr] = [ast.Compare(wanted, [ast.Eq()], [one]) for one in among.elts]
        return ast.BoolOp(ast.Or(), tests) if tests else ast.Constant(False)
    if Kind.INT.accepts(expressions.kind_of(scope, among)):
        raise scope.error(among, "`in` cannot search a number", "write `x in (a, b)`, or `==`")
    is_byte = Kind.INT.accepts(expressions.kind_of(scope, wanted))
    return library_call("prelude.has_byte" if is_byte else "prelude.has_part", wanted, among)


def _search(scope: NameScope, wanted: ast.expr, among: ast.expr) -> ast.expr:
    over, index, found = indexed(scope, among), scope.hidden(among, Kind.INT), scope.hidden(among, Kind.BOOL)
    test = ast.Compare(wanted, [ast.Eq()], [over.item(read(index))])
    body: list[ast.stmt] = [assign(found, test), ast.If(read(found), [ast.Break()], [])]
    scope.block(scope, [at(among, ast.For(ast.Name(index, ast.Store()), call("range", over.length), body, []))])
    return read(found)
