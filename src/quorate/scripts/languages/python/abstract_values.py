"""The value types of the abstract interpreter, and models of Python's operators and builtins on those values."""

from __future__ import annotations

import ast
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from quorate.scripts.languages.python import file_calls
from quorate.scripts.languages.python.abstract_argparse import ScriptParser, converted
from quorate.scripts.languages.python.file_calls import ANY, UNKNOWN, PathText, is_known, joined, text_of

ITEMS_MAX = 64  # the most items of a converted list, an expanded range or an unrolled loop
_Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda


@dataclass(eq=False)
class Bindings:
    """The variables of a module, a class, an object or a call. A missing name is looked up in `outer`."""

    values: dict[str, Any] = field(default_factory=dict)
    outer: Bindings | None = None
    path: str = ""
    is_class: bool = False

    def get(self, name: str, default: Any = UNKNOWN) -> Any:
        return self.values[name] if name in self.values else self.outer.get(name, default) if self.outer else default


class OwnFunction(NamedTuple):
    node: _Definition
    names: Bindings  # the scope in which the function was defined
    bound: tuple[Any, ...] = ()  # for a method, the object or class that becomes its first argument


class Foreign(NamedTuple):
    """A builtin or library object, identified by its qualified name. For a method, `owner` is the receiver."""

    name: str
    owner: Any = None


class Several(NamedTuple):
    """A sequence of unknown length, in which every element has the abstract value `item`."""

    item: Any


def truth_of(value: Any) -> bool | None:
    return bool(value) if is_known(value) else None


def held(value: Any) -> Any:
    """Convert a real Python value into the form that the abstract interpreter uses."""
    if isinstance(value, list | tuple) and len(value) <= ITEMS_MAX:
        return [held(each) for each in value]
    if isinstance(value, dict):
        return {key: held(each) for key, each in value.items() if isinstance(key, str)}
    return (
        PathText(value) if hasattr(value, "__fspath__") else value if isinstance(value, str | int | None) else UNKNOWN
    )


def builtin_result(name: str, given: list[Any]) -> Any:
    match name, given:
        case "argparse.ArgumentParser", _:
            return ScriptParser()
        case "sorted" | "list" | "tuple" | "set" | "reversed" | "tqdm.tqdm", [list() | Several() as items]:
            return list(items) if isinstance(items, list) else items
        case "enumerate", [list(items), *_]:
            return [[UNKNOWN, item] for item in items]
        case "enumerate", [Several(item), *_]:
            return Several([UNKNOWN, item])
        case "len", [list(items)] if UNKNOWN not in items:
            return len(items)
        case "int", [str(text)]:
            return converted(text, "int")
        case "range", [*bounds] if 0 < len(bounds) < 3 and all(isinstance(each, int) for each in bounds):
            return list(range(*bounds)) if bounds[-1] - sum(bounds[:-1]) <= ITEMS_MAX else UNKNOWN
    return file_calls.built_name(name, given)


def combined(left: Any, op: ast.operator, right: Any) -> Any:
    """Return the result of a binary operator, or UNKNOWN."""
    if isinstance(op, ast.Div) and (isinstance(left, PathText) or isinstance(right, str)):
        return PathText(joined(left, right))
    if isinstance(op, ast.Mod) and isinstance(left, str):
        return file_calls.percent_format(left, right if isinstance(right, list) else [right])
    if isinstance(op, ast.Add) and (isinstance(left, str) or isinstance(right, str)):
        return text_of(left) + text_of(right)
    if isinstance(op, ast.Add) and type(left) is type(right) and isinstance(left, int | list):
        return left + right
    return left - right if isinstance(op, ast.Sub) and isinstance(left, int) and isinstance(right, int) else UNKNOWN


def bounded(value: Any) -> Any:
    """Return the value, or UNKNOWN if it is a very long string or list."""
    return UNKNOWN if isinstance(value, str | list) and len(value) > 2000 else value


def item_of(owner: Any, index: Any) -> Any:
    if isinstance(owner, Several):
        return owner if isinstance(index, slice) else owner.item
    with suppress(TypeError, LookupError, ValueError):
        if isinstance(owner, dict) or (isinstance(owner, list) and UNKNOWN not in owner) or is_known(owner):
            return owner[index]
    return UNKNOWN


def forget(container: Any) -> None:
    """Replace the content of a list or a dict with UNKNOWN, in place."""
    if isinstance(container, list):
        container[:] = [UNKNOWN]
    elif isinstance(container, dict):
        container.clear()
        container[ANY] = UNKNOWN


def merge_branches(ends: list[dict[str, Any]]) -> dict[str, Any]:
    """Merge the variables at the ends of several branches. A variable whose values differ becomes UNKNOWN.

    A variable that only some branches define, such as a module that is imported under `try`, keeps its value.
    """
    agreed: dict[str, Any] = {}
    for values in ends:
        for name, value in values.items():
            first = agreed.setdefault(name, value)
            if first is not value and not (isinstance(value, str | int) and first == value):
                agreed[name] = first if isinstance(first, Foreign) and first.owner is None else UNKNOWN
    return agreed
