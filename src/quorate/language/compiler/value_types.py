"""The types (kinds) of values in a contract, their sizes in 64-bit cells, and function signatures.

- int: one signed cell. If it is declared `nat`, every assignment checks that it is not negative.
- bool: one cell, 1 or 0. It can be used as an int.
- bytes: two cells, the address and the length of a read-only view.
- buffer: like bytes, but writable. It can be used as bytes.
"""

from __future__ import annotations

import ast
from enum import StrEnum
from typing import Final, NamedTuple

from quorate.language.compiler.subset import refuse


class Kind(StrEnum):
    INT = "int"
    BOOL = "bool"
    BYTES = "bytes"
    BUFFER = "buffer"
    NONE = "None"

    @property
    def cells(self) -> int:
        return _CELLS[self]

    def accepts(self, other: Kind) -> bool:
        """Return whether a value of kind `other` can be used where this kind is expected."""
        return other is self or (self, other) in _WIDER


_CELLS: Final = {Kind.INT: 1, Kind.BOOL: 1, Kind.BYTES: 2, Kind.BUFFER: 2, Kind.NONE: 0}
_WIDER: Final = {(Kind.INT, Kind.BOOL), (Kind.BYTES, Kind.BUFFER)}  # (expected kind, another kind that it accepts)
NAMES: Final = ("int", "nat", "bool", "bytes", "buffer")


class Pushed(NamedTuple):
    """The type of the value on top of the stack. `size` is the length of bytes if it is known, or else -1."""

    kind: Kind
    size: int = -1


class Declared(NamedTuple):
    """The type in an annotation. `natural` is true for `nat` and `bool`, which are never negative."""

    kind: Kind
    natural: bool = False


class SourceSignature(NamedTuple):
    """The parameter names, parameter types and result types of a function."""

    names: tuple[str, ...]
    parameters: tuple[Declared, ...]
    results: tuple[Declared, ...]

    @property
    def cells(self) -> int:
        return sum(one.kind.cells for one in self.parameters)

    @property
    def result_cells(self) -> int:
        return sum(one.kind.cells for one in self.results)


def join(one: Kind, other: Kind) -> Kind | None:
    """Return the kind that accepts both `one` and `other`, or None if they are incompatible."""
    if one.accepts(other):
        return one
    return other if other.accepts(one) else None


def declared(file: str, node: ast.expr | None, what: str) -> Declared:
    """Return the type that an annotation names."""
    if node is None:
        raise refuse(file, ast.Pass(), f"{what} has no type", f"use one of {', '.join(NAMES)}")
    if not isinstance(node, ast.Name) or node.id not in NAMES:
        raise refuse(
            file,
            node,
            f"{ast.unparse(node)} is not a type of the subset of Python that contracts support",
            f"use one of {', '.join(NAMES)}",
        )
    if node.id == "nat":
        return Declared(Kind.INT, True)
    return Declared(Kind(node.id), node.id == "bool")


def returned(node: ast.Return) -> list[ast.expr]:
    """Return the values of a `return` statement."""
    if node.value is None or (isinstance(node.value, ast.Constant) and node.value.value is None):
        return []
    return node.value.elts if isinstance(node.value, ast.Tuple) else [node.value]


def kind_of_constant(value: int | bytes) -> Kind:
    return Kind.BYTES if isinstance(value, bytes) else Kind.BOOL if isinstance(value, bool) else Kind.INT


def results(file: str, function: ast.FunctionDef) -> tuple[Declared, ...]:
    """Return the result types in a function's return annotation."""
    node = function.returns
    if node is None:
        if not any(isinstance(one, ast.Return) and returned(one) for one in ast.walk(function)):
            return ()
        raise refuse(file, function, f"{function.name} has no return type annotation", "write `-> int` or `-> None`")
    if isinstance(node, ast.Constant) and node.value is None:
        return ()
    if isinstance(node, ast.Subscript) and isinstance(node.value, ast.Name) and node.value.id == "tuple":
        parts = node.slice.elts if isinstance(node.slice, ast.Tuple) else [node.slice]
        return tuple(declared(file, part, "a result") for part in parts)
    return (declared(file, node, "the result"),)
