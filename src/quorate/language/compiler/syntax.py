"""Builds and rewrites syntax trees, so that the compiler can reduce complex Python constructs to simpler ones.

Names that begin with `$` are reserved for the compiler, because no source can contain them.
"""

from __future__ import annotations

import ast
from typing import TypeVar

from quorate.language.compiler.builtin_names import BUILTINS
from quorate.language.compiler.constants import Constant, Table

_Node = TypeVar("_Node", bound=ast.AST)


def at(place: ast.AST, node: _Node) -> _Node:
    """Give `node` and its new children the line and column of `place`, and return `node`."""
    return ast.fix_missing_locations(ast.copy_location(node, place))


def read(name: str) -> ast.Name:
    return ast.Name(name, ast.Load())


def assign(name: str, value: ast.expr) -> ast.Assign:
    return ast.Assign([ast.Name(name, ast.Store())], value)


def call(name: str, *arguments: ast.expr) -> ast.Call:
    return ast.Call(read(name), list(arguments), [])


def library_call(path: str, *arguments: ast.expr) -> ast.Call:
    """Return a call of the library function `path`, such as `heap.used`, that works without an import."""
    library, function = path.split(".")
    return ast.Call(ast.Attribute(read(f"${library}"), function, ast.Load()), list(arguments), [])


def literal(value: Constant | Table) -> ast.expr:
    return ast.Tuple([literal(one) for one in value], ast.Load()) if isinstance(value, tuple) else ast.Constant(value)


def is_name(node: ast.AST | None, name: str) -> bool:
    return isinstance(node, ast.Name) and node.id == name


def stored_names(node: ast.AST) -> list[str]:
    """Return the names that are assigned to in `node`, once for each assignment."""
    return [one.id for one in ast.walk(node) if isinstance(one, ast.Name) and isinstance(one.ctx, ast.Store)]


def separate_comprehensions(function: ast.FunctionDef) -> None:
    """Rename the variables of comprehensions, because in Python they are separate from the function's variables."""
    found = [node for node in ast.walk(function) if isinstance(node, (ast.GeneratorExp, ast.ListComp))]
    for number, node in enumerate(reversed(found)):  # innermost first
        own = {name for clause in node.generators for name in stored_names(clause.target)}
        outer = set(ast.walk(node.generators[0].iter))
        for one in ast.walk(node):
            if isinstance(one, ast.Name) and one.id in own and one not in outer:
                one.id = f"${number}${one.id}"


class QualifiedNames(ast.NodeTransformer):
    """Rewrites `mhr.name` as a plain name, and collects the implied `imports`. A builtin's name keeps the prefix, so
    that `sender = mhr.sender()` causes no name clash."""

    def __init__(self, package: str) -> None:
        self._package = package
        self.imports: list[ast.alias] = []

    def visit_Attribute(self, node: ast.Attribute) -> ast.AST:
        if not is_name(node.value, self._package) or not isinstance(node.ctx, ast.Load):
            return self.generic_visit(node)
        alias = f"{self._package}.{node.attr}" if node.attr in BUILTINS else None
        self.imports.append(at(node, ast.alias(node.attr, alias)))
        return at(node, read(alias or node.attr))
