"""Finds the lines at which numpy's whole numbers may overflow. They have 32 bits in a runtime, and 64 elsewhere.

Most arrays of whole numbers are harmless, and a warning at each would teach people to ignore it. So this estimates how
large the numbers get. It follows names in the order of the lines, but not into calls.
"""

from __future__ import annotations

import ast
from typing import NamedTuple

from quorate.client.drafting.python.reading import PythonFile

LARGEST = 2**31 - 1
UNKNOWN = 100_000
"""The guess for a length or a number that the script does not state."""
_HUGE = 2**64
_KEEPING = ("reshape", "ravel", "flatten", "copy", "abs", "sort", "transpose", "max", "Series", "list")


class _Size(NamedTuple):
    """Whole numbers: the largest, how many, and whether they have 32 bits."""

    most: int
    items: int = 1
    narrow: bool = False


def overflowing_lines(file: PythonFile) -> list[int]:
    estimate = _Estimate(file)
    estimate.size(file.tree)
    return sorted(estimate.lines)


class _Estimate:
    def __init__(self, file: PythonFile) -> None:
        self._file = file
        self._names: dict[str, _Size | None] = {}
        self.lines: set[int] = set()

    def size(self, node: ast.AST) -> _Size | None:
        """None for anything that is not known to be whole numbers."""
        outer = dict(self._names) if isinstance(node, ast.FunctionDef | ast.Lambda) else self._names
        children = list(ast.iter_child_nodes(node))
        parts = {child: self.size(child) for child in (children[::-1] if isinstance(node, ast.ListComp) else children)}
        self._names = outer
        found = self._call(node, parts) if isinstance(node, ast.Call) else self._plain(node, parts)
        if found and found.narrow and found.most > LARGEST:
            self.lines.add(getattr(node, "lineno", 1))
            return None
        return found and found._replace(most=min(found.most, _HUGE))

    def _plain(self, node: ast.AST, parts: dict[ast.AST, _Size | None]) -> _Size | None:
        match node:
            case ast.Constant(value=int(number)):
                return _Size(abs(number))
            case ast.Name():
                return self._names.get(node.id)
            case ast.arg():
                self._names[node.arg] = None
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), value=ast.expr() as value):
                self._names[name] = parts[value]
            case ast.comprehension(ast.Name(name), value):
                self._names[name] = parts[value]
            case ast.BinOp(left, operator, right) | ast.AugAssign(left, operator, right):
                return _combined(operator, parts[left], parts[right])
            case ast.UnaryOp(operand=value) | ast.Subscript(value) | ast.keyword(value=value) | ast.ListComp(value):
                return parts[value]
            case ast.Attribute(value) if node.attr not in ("size", "shape", "ndim"):
                return parts[value]
            case ast.Compare():
                return _Size(1, UNKNOWN)
            case ast.List(items) | ast.Tuple(items) if items and all(parts[item] for item in items):
                sizes = [size for item in items if (size := parts[item])]
                return _Size(max(size.most for size in sizes), sum(size.items for size in sizes))
        return None

    def _call(self, node: ast.Call, parts: dict[ast.AST, _Size | None]) -> _Size | None:
        name = self._file.dotted(node.func)
        word, given = name.rpartition(".")[2], [parts[argument] for argument in node.args]
        stated = [each.value for each in node.keywords if each.arg == "dtype"]
        stated += node.args[:1] if word == "astype" else node.args[1:] if word in ("array", "asarray") else []
        if stated and not self._is_plain_int(stated[0]):
            return None
        if word == "astype":
            guess = _Size(_HUGE if _is_column(getattr(node.func, "value", node)) else UNKNOWN, UNKNOWN)
            return (parts[node.func] or guess)._replace(narrow=True)
        if name in ("numpy.arange", "range", "numpy.random.randint"):
            return _counted(node, given, parts, word)
        if name in ("numpy.array", "numpy.asarray") and given:
            items = given[0] or (_Size(UNKNOWN, UNKNOWN) if stated else None)
            # numpy takes 64 bits for numbers that need them from the start.
            return items and items._replace(narrow=items.most <= LARGEST)
        if name == "numpy.full" and len(given) > 1 and given[1]:
            return _Size(given[1].most, _cells(given[0]), given[1].most <= LARGEST)
        is_method = isinstance(node.func, ast.Attribute) and not name.startswith(("numpy.", "pandas."))
        first, second, *_ = [*([parts[node.func]] if is_method else []), *given, None, None]
        return first and _applied(word, first._replace(narrow=first.narrow or name.startswith("numpy.")), second)

    def _is_plain_int(self, dtype: ast.expr) -> bool:
        return self._file.dotted(dtype) in ("int", "numpy.int_", "numpy.intp") or ast.unparse(dtype) == "'int'"


def _is_column(node: ast.AST) -> bool:
    """Whether this is like `table["id"]`. Columns often hold ids, times or cents, which `astype(int)` would cut."""
    match node:
        case ast.Subscript(slice=ast.Constant(str())):
            return True
        case ast.Call(ast.Attribute(value, "fillna" | "dropna" | "round")):
            return _is_column(value)
        case ast.BinOp(left, ast.Mult(), right):
            return _is_column(left) or _is_column(right)
    return False


def _counted(node: ast.Call, given: list[_Size | None], parts: dict[ast.AST, _Size | None], word: str) -> _Size | None:
    """The numbers between two bounds. A step that the script does not state is taken for a fraction."""
    has_float = any(isinstance(getattr(each, "value", 0), float) for each in node.args)
    if not given or has_float or (word == "arange" and None in given[2:]):
        return None
    most = max(bound.most if bound else UNKNOWN for bound in given[:2])
    if word == "randint":
        shape = given[2:] or [parts[each] for each in node.keywords if each.arg == "size"]
        return _Size(most - 1, _cells(shape[0]), True) if shape else None
    step = given[2].most if given[2:] and given[2] else 1
    return _Size(most, most // max(step, 1), word == "arange" and most <= LARGEST)


def _cells(shape: _Size | None) -> int:
    return int(shape.most ** min(shape.items, 4)) if shape else UNKNOWN


def _applied(word: str, first: _Size, second: _Size | None) -> _Size | None:
    if word in ("sum", "cumsum"):
        return _Size(first.most * first.items, 1 if word == "sum" else first.items, first.narrow)
    if word in ("prod", "cumprod"):
        return _combined(ast.Pow(), first, _Size(first.items))
    if word == "square":
        return _combined(ast.Mult(), first, first)
    operators = {"power": ast.Pow, "multiply": ast.Mult, "outer": ast.Mult, "dot": ast.MatMult, "matmul": ast.MatMult}
    if word in operators:
        return _combined(operators[word](), first, second)
    return first if word in _KEEPING else None


def _combined(operator: ast.operator, left: _Size | None, right: _Size | None) -> _Size | None:
    if left is None or right is None:
        return None
    items, exponent = max(left.items, right.items), max(0, min(right.most, 64))
    most = {
        ast.Add: left.most + right.most,
        ast.Sub: max(left.most, right.most),
        ast.Mult: left.most * right.most,
        ast.MatMult: left.most * right.most * items,
        ast.Pow: left.most**exponent,
        ast.LShift: left.most << exponent,
        ast.FloorDiv: left.most // max(1, right.most),
        ast.Mod: right.most,
    }.get(type(operator))
    return None if most is None else _Size(most, items, left.narrow or right.narrow)
