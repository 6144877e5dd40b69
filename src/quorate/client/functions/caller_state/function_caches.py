"""Reads the entries of a `functools.cache`. It has no interface for them, but the garbage collector sees them."""

from __future__ import annotations

import ast
import gc
import re
from types import FunctionType, ModuleType
from typing import Any

from quorate.client.functions.caller_state.name_usage import Reach
from quorate.client.functions.caller_state.unseen_changes import find_assignments, read_source

ENTRIES_MAX = 10_000
_INPUT = re.compile(r"\b(open|input|environb?|getenv|argv|read_text|read_bytes|__import__)\b")
_PURE_MODULES = (
    "abc bisect builtins cmath collections copy dataclasses decimal enum fractions functools heapq itertools logging "
    "math numbers operator re statistics string types typing"
)

Entry = tuple[list[Any], list[Any], Any]
"""The positional arguments of a call, its keyword arguments as alternating names and values, and the result."""


def list_entries(cache: Any) -> list[Entry] | None:
    """Return the entries, oldest first, or None if they are too many or this Python stores them in another way."""
    info = cache.cache_info()
    held = gc.get_referents(cache)
    tables = [each for each in held if type(each) is dict and each is not vars(cache)]
    if info.currsize > ENTRIES_MAX or not tables or len(tables[-1]) != info.currsize:
        return None
    pairs = list(tables[-1].items())
    if info.maxsize is not None:  # the referents are the cache's type, then each entry's key, result and type
        links = held[1 : 1 + 3 * info.currsize]
        pairs = list(zip(links[::3], links[1::3], strict=False))
        if {id(key) for key, _ in pairs} != set(map(id, tables[-1])):
            return None
    is_typed = cache.cache_parameters()["typed"]
    return [(*_split_key(key, is_typed), result) for key, result in pairs]


def may_read_input(reach: Reach) -> bool:
    """Return whether the code may read the environment, a file or other input. Any unknown library may do so."""
    modules = set(reach.usage.imported)
    texts = list(reach.usage.names)
    for node in reach.objects.values():
        value = node.value
        if node.kind == "module" and "__file__" in vars(value):  # a global such as `KEY = os.environ["KEY"]`
            assignments = find_assignments(read_source(value))
            texts += [ast.unparse(made) for name, made in assignments.items() if name in reach.usage.names]
        elif node.kind == "leaf" and issubclass(type(value), ModuleType):
            modules.add(value.__name__)
        elif node.kind == "leaf":
            modules.add((value if issubclass(type(value), type | FunctionType) else type(value)).__module__)
    libraries = {str(module).partition(".")[0].lstrip("_") for module in modules}
    return not libraries.issubset(_PURE_MODULES.split()) or any(map(_INPUT.search, texts))


def _split_key(key: Any, is_typed: bool) -> tuple[list[Any], list[Any]]:
    """Split a cache key, which holds positional arguments, a marker, keyword arguments and, if `is_typed`, types."""
    parts = list(key) if type(key) is tuple else [key]
    mark = next((place for place, part in enumerate(parts) if type(part) is object), None)
    if mark is None:
        return (parts[: len(parts) // 2] if is_typed else parts), []
    count = (len(parts) - 2 * mark - 1) // 3 if is_typed else len(parts)
    return parts[:mark], parts[mark + 1 : mark + 1 + 2 * count]
