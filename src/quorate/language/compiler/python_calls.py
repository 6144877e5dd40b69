"""Rewrites calls of Python's builtins and methods that have no single instruction into simpler expressions, or into
calls of the compiler's internal libraries `prelude` and `heap`."""

from __future__ import annotations

import ast
from collections.abc import Callable
from functools import reduce
from typing import Final

from quorate.language.compiler import expressions, keywords, sequences
from quorate.language.compiler.scope import NameScope
from quorate.language.compiler.syntax import assign, at, call, is_name, library_call, read
from quorate.language.compiler.value_types import Kind
from quorate.language.opcodes import CELL_MAX, CELL_MIN

_PRELUDE_METHODS: Final = {"startswith": ("prefix",), "endswith": ("suffix",), "bit_length": ()}
METHODS: Final = (*_PRELUDE_METHODS, "to_bytes", "int.from_bytes")


def simplified(scope: NameScope, node: ast.Call) -> ast.expr | None:
    """Return a simpler expression for the call, which must be compiled next, or None if the call needs no rewriting."""
    if isinstance(node.func, ast.Attribute):
        return _method(scope, node, node.func)
    form = _FUNCTIONS.get(scope.python_function(node))
    return form(scope, node) if form else None


def _only_argument(scope: NameScope, node: ast.Call) -> ast.expr:
    return keywords.positional(scope, node, "values")[0]


def _for_each(scope: NameScope, over: ast.expr, step: Callable[[ast.expr], list[ast.stmt]], until: str = "") -> None:
    """Compile a loop that runs `step` for each value of `over`, and stops once the variable `until` is true."""
    if isinstance(over, (ast.GeneratorExp, ast.ListComp)):
        value, clauses = over.elt, over.generators
    else:
        name = scope.hidden(over, Kind.INT, "an item")
        value, clauses = read(name), [ast.comprehension(ast.Name(name, ast.Store()), over, [], 0)]
    body = step(value)
    for clause in reversed(clauses):
        if clause.is_async:
            raise scope.error(over, "`async for` is outside the subset of Python that contracts support", "write `for`")
        if clause.ifs:
            body = [ast.If(ast.BoolOp(ast.And(), clause.ifs), body, [])]
        if until and not isinstance(over, ast.ListComp):  # Python evaluates a list comprehension completely
            body.append(ast.If(read(until), [ast.Break()], []))
        body = [ast.For(clause.target, clause.iter, body, [])]
    scope.block(scope, [at(over, body[0])])


def _variable(scope: NameScope, node: ast.Call, first: int) -> str:
    name = scope.hidden(node, Kind.INT, "an item")
    scope.block(scope, [at(node, assign(name, ast.Constant(first)))])
    return name


def _sum(scope: NameScope, node: ast.Call) -> ast.expr:
    over = node.args[0] if node.args else _only_argument(scope, node)
    start = scope.fold(keywords.matched(scope, node, ("values", "start"), {"start": 0})["start"])
    if not isinstance(start, int):
        raise scope.error(node, "the start of a sum has to be a constant int", "write `start + sum(values)`")
    total = _variable(scope, node, start)
    _for_each(scope, over, lambda value: [assign(total, ast.BinOp(read(total), ast.Add(), value))])
    return read(total)


def _any_or_all(scope: NameScope, node: ast.Call) -> ast.expr:
    def decides(value: ast.expr) -> ast.expr:
        return call("bool", value) if is_name(node.func, "any") else ast.UnaryOp(ast.Not(), value)

    over = _only_argument(scope, node)
    found = _variable(scope, node, 0)
    _for_each(scope, over, lambda value: [ast.If(decides(value), [assign(found, ast.Constant(1))], [])], found)
    return decides(read(found))


def _extreme(scope: NameScope, node: ast.Call) -> ast.expr | None:
    if len(node.args) != 1:
        return None
    name, over = scope.python_function(node), _only_argument(scope, node)
    best = _variable(scope, node, CELL_MAX if name == "min" else CELL_MIN)
    seen = _variable(scope, node, 0)
    _for_each(scope, over, lambda value: [assign(best, call(name, read(best), value)), assign(seen, ast.Constant(1))])
    scope.block(scope, [at(node, ast.Assert(read(seen), ast.Constant(f"ValueError: {name}() of no values")))])
    return read(best)


def _length(scope: NameScope, node: ast.Call) -> ast.expr | None:
    value = _only_argument(scope, node)
    if scope.is_of_tuple(value):
        value = sequences.held(scope, value)
        return ast.Constant(len(value.elts)) if isinstance(value, ast.Tuple) else call("len", value)
    return sequences.indexed(scope, value).length if scope.python_function(value) == "range" else None


def _divmod(scope: NameScope, node: ast.Call) -> ast.expr:
    return library_call("prelude.divide", *keywords.positional(scope, node, "dividend", "divisor"))


def _pow(scope: NameScope, node: ast.Call) -> ast.expr:
    if len(node.args) + len(node.keywords) > 2:
        return library_call("prelude.modular_power", *keywords.in_order(scope, node, ("base", "exp", "mod"), {}))
    base, exponent = keywords.in_order(scope, node, ("base", "exp"), {})
    return ast.BinOp(base, ast.Pow(), exponent)


def _ord(scope: NameScope, node: ast.Call) -> ast.expr:
    match node:
        case ast.Call(args=[ast.Constant(str() | bytes() as letter)], keywords=[]) if len(letter) == 1:
            return ast.Constant(ord(letter))
    raise scope.error(node, "ord takes one constant letter", "omit ord: `data[i]` is a number already")


def _isinstance(scope: NameScope, node: ast.Call) -> ast.expr:
    if node.keywords or len(node.args) != 2 or not is_name(node.args[1], "int"):
        raise scope.error(node, "isinstance tests only for int", "remove the test: the compiler checks the types")
    return ast.Constant(Kind.INT.accepts(expressions.kind_of(scope, expressions.held(scope, node.args[0]))))


def _bytes(scope: NameScope, node: ast.Call) -> ast.expr:
    if not node.args and not node.keywords:
        return ast.Constant(b"")
    value = sequences.held(scope, _only_argument(scope, node))
    if isinstance(value, ast.Tuple):
        singles: list[ast.expr] = [library_call("heap.single", one) for one in value.elts]
        return reduce(lambda left, right: ast.BinOp(left, ast.Add(), right), singles or [ast.Constant(b"")])
    return library_call("heap.zeros" if Kind.INT.accepts(expressions.kind_of(scope, value)) else "heap.copied", value)


_FUNCTIONS: Final[dict[str, Callable[[NameScope, ast.Call], ast.expr | None]]] = {
    "all": _any_or_all,
    "any": _any_or_all,
    "bytes": _bytes,
    "divmod": _divmod,
    "isinstance": _isinstance,
    "len": _length,
    "max": _extreme,
    "min": _extreme,
    "ord": _ord,
    "pow": _pow,
    "sum": _sum,
}


def _method(scope: NameScope, node: ast.Call, method: ast.Attribute) -> ast.expr | None:
    if method.attr in _PRELUDE_METHODS:
        given = keywords.positional(scope, node, *_PRELUDE_METHODS[method.attr])
        return library_call(f"prelude.{method.attr}", method.value, *given)
    if method.attr == "to_bytes":
        return library_call("heap.to_bytes", method.value, *_conversion(scope, node, "length", {"length": 1}))
    if method.attr == "from_bytes" and is_name(method.value, "int"):
        return library_call("prelude.from_bytes", *_conversion(scope, node, "bytes", {}))
    return None


def _conversion(scope: NameScope, node: ast.Call, first: str, defaults: keywords.Defaults) -> list[ast.expr]:
    """Return a `to_bytes` or `from_bytes` call's first argument, and flags for little-endian and for signed."""
    if len(node.args) > 2:
        raise scope.error(node, "Python takes `signed` only as a keyword", "write `signed=True`")
    names = (first, "byteorder", "signed")
    given = keywords.matched(scope, node, names, {**defaults, "byteorder": "big", "signed": False})
    order, signed = scope.module.text(given["byteorder"]), scope.fold(given["signed"])
    if order not in ("big", "little") or signed is None:
        raise scope.error(node, "byteorder and signed have to be constants", 'write "big" or "little", True or False')
    return [given[first], ast.Constant(order == "little"), ast.Constant(bool(signed))]
