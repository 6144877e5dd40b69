"""Works out the names of modules and the folders that a file computes, as far as its text shows them."""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Callable, Iterator, Mapping
from itertools import islice, product

from quorate.scripts.languages.python.source_analysis import PythonFile

ANY = "*"
"""Stands for the part of a text that only the run knows."""
VALUES_MAX = 200
_DEPTH_MAX = 24
_SAME = ("str", "fspath", "as_posix", "expanduser", "list", "sorted", "lower", "strip")
_CALLS: Mapping[str, Callable[..., str]] = {
    **dict.fromkeys(_SAME, lambda text: text),
    **dict.fromkeys(("abspath", "realpath", "resolve", "absolute"), os.path.abspath),
    **dict.fromkeys(("Path", "PurePath", "PosixPath", "join", "joinpath"), lambda *parts: os.path.join(*parts or ".")),
    **dict.fromkeys(("getcwd", "cwd"), os.getcwd),
    "dirname": os.path.dirname,
    "normpath": os.path.normpath,
    "with_name": lambda path, name: os.path.join(os.path.dirname(path), name),
    "format": lambda text, *_: re.sub(r"\{[^{}]*\}", ANY, text),
}


class ComputedNames:
    """Finds the strings that the expressions of one file may evaluate to.

    `known` has the values of names such as `__file__`.
    """

    def __init__(self, file: PythonFile, known: Mapping[str, str]) -> None:
        self._file = file
        self._known = {"os.pardir": "..", "os.path.pardir": "..", "os.curdir": ".", "os.sep": "/", **known}
        self._given: dict[str, list[ast.expr]] = {}
        self._open: set[str] = set()
        for node in file.reach:
            if isinstance(node, ast.Assign):
                self._given.setdefault(file.dotted(node.targets[0]), []).append(node.value)
            elif isinstance(node, ast.AnnAssign | ast.NamedExpr) and node.value:
                self._given.setdefault(file.dotted(node.target), []).append(node.value)
            elif isinstance(node, ast.For | ast.comprehension):
                self._given.setdefault(file.dotted(node.target), []).append(node.iter)

    def values(self, node: ast.AST, depth: int = 0) -> list[str]:
        """Return the strings that an expression may evaluate to or contain."""
        found = self._values(node, depth + 1) if depth < _DEPTH_MAX else ()
        return list(dict.fromkeys(islice(found, VALUES_MAX))) or [ANY]

    def _values(self, node: ast.AST, depth: int) -> Iterator[str]:
        def each(*nodes: ast.AST) -> Iterator[tuple[str, ...]]:
            return product(*(self.values(one, depth) for one in nodes))

        match node:
            case ast.Constant(str() | int() as value):
                yield str(value)
            case ast.Name() | ast.Attribute() if self._file.dotted(node) in self._known:
                yield self._known[self._file.dotted(node)]
            case ast.Name(name) if name not in self._open:
                self._open.add(name)
                found = [text for given in self._given.get(name, ()) for text in self.values(given, depth)]
                self._open.remove(name)
                yield from found
            case ast.List(items) | ast.Tuple(items) | ast.Set(items) | ast.BoolOp(_, items) | ast.Dict(_, items):
                yield from (text for item in items for text in self.values(item, depth))
            case ast.IfExp(_, one, other):
                yield from self.values(one, depth) + self.values(other, depth)
            case ast.JoinedStr(parts):
                yield from map("".join, each(*parts))
            case ast.FormattedValue(value, _, None):
                yield from self.values(value, depth)
            case ast.BinOp(left, ast.Add(), right):
                yield from map("".join, each(left, right))
            case ast.BinOp(left, ast.Div(), right):
                yield from (os.path.join(*pair) for pair in each(left, right))
            case ast.BinOp(left, ast.Mod()):
                yield from (re.sub(r"%(\(\w+\))?\d*\w", ANY, text) for text in self.values(left, depth))
            case ast.Attribute(path, "parent"):
                yield from map(os.path.dirname, self.values(path, depth))
            case ast.Subscript(ast.Attribute(path, "parents"), ast.Constant(int(up))) if up < _DEPTH_MAX:
                yield from (os.path.normpath(text + "/.." * (up + 1)) for text in self.values(path, depth))
            case ast.Subscript(ast.Call(called, [path]), ast.Constant(0)) if self._is(called, "os.path.split"):
                yield from map(os.path.dirname, self.values(path, depth))
            case ast.Subscript(listed, ast.Constant(0)) if self._is(listed, "sys.argv"):
                yield self._known["__file__"]
            case ast.Subscript(listed):
                yield from self.values(listed, depth)
            case ast.Call(called, given) if self._file.dotted(called).endswith((".getfile", ".getsourcefile")):
                yield self._known["__file__"]
            case ast.Call(called, given):
                name = self._file.dotted(called)
                is_method = isinstance(called, ast.Attribute) and not name.startswith(("os.", "pathlib."))
                yield from _called(name, each(*([called.value] if is_method else []), *given))  # type: ignore[attr-defined]

    def _is(self, node: ast.AST, name: str) -> bool:
        return self._file.dotted(node) == name


def _called(name: str, choices: Iterator[tuple[str, ...]]) -> Iterator[str]:
    if name.endswith(".join") and not name.startswith("os."):
        return
    if work := _CALLS.get(name.rpartition(".")[2]):
        try:
            yield from (work(*texts) for texts in choices)
        except (TypeError, ValueError):  # another function of that name
            return
