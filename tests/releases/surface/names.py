"""The Python surface as lines: names with their arguments, and the errors.

A name is written as the way to it: `quorate.Job.builder().wasm` is the method `wasm` of what `Job.builder()` returns,
and `quorate.errors:BadSeal` is a name in that module. So a class may move or get another name inside the
package, as long as the way leads to it.
"""

from __future__ import annotations

import ast
import dataclasses
import importlib
import inspect
import re
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import Any

import msgspec

PROTOCOLS = re.compile(r"__(a?(enter|exit|iter|next)|call|len|[gs]etitem|contains|r?(add|sub|mul|truediv|matmul))__")
"""What `with`, `for` and operators call."""
SIMPLE = (bool, int, float, str, bytes)
INNER = ("api", "folder", "placer", "policies", "proposer", "tier")
"""Attributes by which the package's own parts reach each other. No document shows them."""
ABSENT = object()


def promised_in(tree: Path) -> list[str]:
    """Return the release's errors, and the names that its reference lists under "Public import paths"."""
    table = (
        (tree / "docs" / "reference" / "python.md").read_text(encoding="utf-8").partition("## Public import paths")[2]
    )
    found = []
    for module, names in re.findall(r"(?m)^\| `([\w.]+)` \| (.+) \|$", table):
        found += [f"{module}:{name}" for name in re.findall(r"\w+", names)]
    errors = importlib.import_module("quorate.errors")
    found += [f"quorate.errors:{name}" for name, kind in vars(errors).items() if _is_error(kind)]
    return list(dict.fromkeys(found))


def lines_of_release(roots: list[str]) -> Iterator[str]:
    """The roots, the classes that they lead to, and what the methods of those return; each class by its shortest way.
    The user makes only those classes that no function returns, so only their constructors count."""
    ways = {way: _resolved(way) for way in roots}
    given = set()
    for is_first in (True, False):
        for way, item in list(ways.items()):
            for step, kind in _steps(item):
                is_call = step.endswith(")")
                given |= {kind} if is_call and kind is not item else set()
                if (is_first or is_call) and not any(kind is known for known in ways.values()):
                    ways[way + step] = kind
    for way, item in ways.items():
        yield from _lines(way, item, is_made=way in roots and not (inspect.isclass(item) and item in given))


def lines_for(frozen: Iterable[str]) -> Iterator[str]:
    """What the ways of a frozen surface lead to in this code."""
    for way in (line.removeprefix("name ") for line in frozen if line.startswith("name ")):
        if (item := _resolved(way)) is not ABSENT:
            yield from _lines(way, item, is_made=True)


def _module(name: str) -> Any:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError:
        return ABSENT


def _resolved(way: str) -> Any:
    module, _, rest = way.partition(":")
    name, *steps = re.findall(r"^\w+|\.\w+(?:\(\d*\))?|\(\d*\)", rest)
    item = getattr(_module(module), name, ABSENT)
    item = _module(f"{module}.{name}") if item is ABSENT else item
    for step in steps:
        item = dict(_steps(item)).get(step, ABSENT)
    return item


def _steps(item: Any) -> Iterator[tuple[str, type]]:
    """The classes that a function returns, or that the members of a class give. The fields of values are not followed:
    the frozen receipts and the routes hold those."""
    if inspect.isfunction(item):
        yield from _returned("", item)
    if not inspect.isclass(item) or issubclass(item, msgspec.Struct):
        return
    for name, member in _members(item).items():
        getter = getattr(member, "fget", None) or getattr(member, "func", None)
        if getter:
            yield from ((f".{name}", kind) for _, kind in list(_returned("", getter))[:1])
        elif inspect.isroutine(member):
            yield from _returned(f".{name}", member)
        elif isinstance(member, _Attribute) and member.kind:
            yield f".{name}", member.kind


def _returned(step: str, function: Any) -> Iterator[tuple[str, type]]:
    """`()` is the first class in the annotation, such as the item of a list. `(2)` is the second."""
    function = inspect.unwrap(function)
    text = str(getattr(function, "__annotations__", {}).get("return", ""))
    for place, kind in enumerate(_classes(text, getattr(function, "__module__", "")), 1):
        yield f"{step}({place if place > 1 else ''})", kind


def _classes(text: str, module: str) -> list[type]:
    """The package's classes that a text names, also those that the module imports for type checkers only."""
    if not _is_ours(module):
        return []
    found = []
    for word in re.findall(r"\b[A-Z]\w*", text):
        place, name = _imports(module).get(word, (module, word))
        kind = getattr(_module(place), name, None) if _is_ours(place) else None
        found += [kind] if inspect.isclass(kind) and _is_ours(kind.__module__) else []
    return found


@cache
def _source(module: str) -> ast.Module:
    return ast.parse(Path(sys.modules[module].__file__).read_text(encoding="utf-8"))


@cache
def _imports(module: str) -> dict[str, tuple[str, str]]:
    statements = [node for node in ast.walk(_source(module)) if isinstance(node, ast.ImportFrom)]
    return {name.asname or name.name: (node.module, name.name) for node in statements for name in node.names}


@dataclasses.dataclass(frozen=True)
class _Attribute:
    """What an instance has, and its class if the source names it."""

    kind: type | None


@cache
def _members(kind: type) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for base in reversed([base for base in kind.__mro__ if _is_ours(base.__module__)]):
        found |= {name: getattr(kind, name, None) for name in vars(base)}
        found |= {name: _Attribute(next(iter(_classes(text, base.__module__)), None)) for name, text in _fields(base)}
    public = [name for name in sorted(found) if not name.startswith("_") or PROTOCOLS.fullmatch(name)]
    return {name: found[name] for name in public if name not in INNER or inspect.isroutine(found[name])}


def _fields(kind: type) -> Iterator[tuple[str, str]]:
    """Declared fields with their annotations, and what `__init__` sets, with the class that it calls."""
    classes = [node for node in _source(kind.__module__).body if getattr(node, "name", "") == kind.__name__]
    for node in (node for found in classes for node in found.body):
        if isinstance(node, ast.AnnAssign):
            yield ast.unparse(node.target), ast.unparse(node.annotation)
        for part in ast.walk(node) if getattr(node, "name", "") == "__init__" else ():
            if isinstance(part, ast.Assign | ast.AnnAssign):
                left, _, right = ast.unparse(part).partition(" = ")
                yield from ((name, right.partition("(")[0]) for name in re.findall(r"\bself\.(\w+)(?=$|[,:])", left))


def _lines(way: str, item: Any, *, is_made: bool) -> Iterator[str]:
    yield f"name {way}"
    if inspect.isfunction(item) or (inspect.isclass(item) and is_made and not _is_error(item)):
        yield from signature(way, item)
    if not inspect.isclass(item):
        return
    yield from (f"python {way} is a {base.__name__}" for base in item.__mro__[1:] if issubclass(base, Exception))
    if _is_error(item) and item.__name__ != "QuorateError":
        members = {name: member for name, member in _members(item).items() if name not in _members(item.__base__)}
    else:
        members = _members(item)
    for name, member in members.items():
        yield f"python {way}.{name}"
        if inspect.isroutine(member) and not hasattr(member, "func") and not name.startswith("_"):
            yield from signature(f"{way}.{name}", member)


def signature(way: str, function: Any) -> Iterator[str]:
    parameters = [one for one in _parameters(function) if one.name not in ("self", "cls")]
    is_async = inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
    needed = []
    for place, one in enumerate(parameters):
        if one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
            yield f"python {way} takes {'*' if one.kind is one.VAR_POSITIONAL else '**'}"
            continue
        if one.kind is not one.KEYWORD_ONLY:
            yield f"python {way} takes #{place} {one.name}"
        if one.kind is not one.POSITIONAL_ONLY:
            yield f"python {way} takes {one.name}="
        if type(one.default) in SIMPLE and " " not in str(one.default):  # a sentence may be reworded
            yield f"python {way} defaults {one.name}={one.default!r}"
        needed += [one.name] if one.default is one.empty else []
    yield f"python {way} is {'async' if is_async else 'plain'}"
    yield f"python {way} needs [{' '.join(needed)}]"


def _parameters(function: Any) -> Iterator[inspect.Parameter]:
    """The signature of a struct would need its annotations, and some of them are for type checkers only."""
    if not (inspect.isclass(function) and issubclass(function, msgspec.Struct)):
        yield from inspect.signature(function).parameters.values()
        return
    make, names = inspect.Parameter, function.__struct_fields__
    defaults = dict(zip(reversed(names), reversed(function.__struct_defaults__), strict=False))
    for name in names:
        kind = make.POSITIONAL_OR_KEYWORD if name in function.__match_args__ else make.KEYWORD_ONLY
        default = defaults.get(name, msgspec.NODEFAULT)
        yield make(name, kind, default=make.empty if default is msgspec.NODEFAULT else default)


def _is_ours(module: str | None) -> bool:
    return (module or "").partition(".")[0] == "quorate"


def _is_error(kind: Any) -> bool:
    return inspect.isclass(kind) and issubclass(kind, Exception) and _is_ours(kind.__module__)
