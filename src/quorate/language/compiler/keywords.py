"""Matches the arguments of a call with parameters: by position, by keyword and by default."""

from __future__ import annotations

import ast
from collections.abc import Mapping, Sequence

from quorate.language.compiler import expressions
from quorate.language.compiler.constants import Constant
from quorate.language.compiler.scope import NameScope
from quorate.language.compiler.syntax import at

Defaults = Mapping[str, Constant | str]


def matched(scope: NameScope, node: ast.Call, names: Sequence[str], defaults: Defaults) -> dict[str, ast.expr]:
    """Return the argument for each parameter, in the order in which Python evaluates them."""
    called = ast.unparse(node.func)
    fix = f"write `{called}({', '.join(names)})`"
    given = dict(zip(names, node.args, strict=False))
    for keyword in node.keywords:
        if keyword.arg is None:
            raise scope.error(
                keyword, "`**` before an argument is outside the subset of Python that contracts support", fix
            )
        if keyword.arg not in names:
            raise scope.error(keyword, f"{called} has no parameter {keyword.arg}", fix)
        if keyword.arg in given:
            raise scope.error(keyword, f"{called} gets {keyword.arg} twice", fix)
        given[keyword.arg] = keyword.value
    for name, value in defaults.items():
        given.setdefault(name, at(node, ast.Constant(value)))
    if len(node.args) > len(names) or len(given) < len(names):
        wanted = "1 argument" if len(names) == 1 else f"{len(names)} arguments"
        raise scope.error(node, f"{called} takes {wanted}, not {len(node.args) + len(node.keywords)}", fix)
    return given


def positional(scope: NameScope, node: ast.Call, *names: str) -> list[ast.expr]:
    """Return the arguments of a call, and raise CompileError if any is passed by keyword."""
    if node.keywords:
        called = ast.unparse(node.func)
        raise scope.error(node, f"{called} takes no keyword in a contract", f"write `{called}({', '.join(names)})`")
    return list(matched(scope, node, names, {}).values())


def in_order(scope: NameScope, node: ast.Call, names: Sequence[str], defaults: Defaults) -> list[ast.expr]:
    """Return the arguments in parameter order. If the call has another order, evaluate them into temporaries first."""
    given = matched(scope, node, names, defaults)
    if list(given) != list(names):
        given = {name: expressions.held(scope, value) for name, value in given.items()}
    return [given[name] for name in names]
