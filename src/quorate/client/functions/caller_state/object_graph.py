"""Records the objects in the user's own modules, so that a later comparison shows what the program has changed."""

from __future__ import annotations

import argparse
import functools
import gc
import os
import sys
import sysconfig
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from enum import Enum
from pathlib import Path
from types import BuiltinMethodType, FunctionType, MemberDescriptorType, MethodType, ModuleType, SimpleNamespace
from typing import Any, NamedTuple

from quorate.guest.object_digest import NO_STATE, digest_of

ATOMS = (type(None), bool, int, float, complex, str, bytes)
PARTS_MAX = 1_000
NESTED_PARTS_MAX = 10_000
"""A container above either limit is compared by its digest, which is much faster."""
_WRAPPERS: dict[type, tuple[str, ...]] = {
    staticmethod: ("__func__",),
    classmethod: ("__func__",),
    property: ("fget", "fset", "fdel"),
    MethodType: ("__func__", "__self__"),
    BuiltinMethodType: ("__self__",),
    functools.partial: ("func", "args", "keywords"),
    functools.cached_property: ("func",),
}
_CACHE = type(functools.cache(len))
_NOT_OWN = (sysconfig.get_path("stdlib") + os.sep, str(Path(__file__).parents[3]) + os.sep)

Step = tuple[str, Any]
"""Leads from an object to a part: an `attribute`, an `item`, a `position` in a dict, an `index`, or a `cell`."""


class Node(NamedTuple):
    """An object at one moment. A `leaf` has a digest in place of parts. The parts of a `fixed` one cannot be set.

    A filled `functools.cache` has one of the `keys`.
    """

    value: Any
    kind: str
    parts: dict[Step, Any]
    keys: tuple[Any, ...] = ()
    digest: bytes = b""


def is_own_file(path: object) -> bool:
    """Return whether the path is that of a source file which belongs neither to Python nor to an installed package."""
    if not isinstance(path, str) or not path.endswith(".py") or path.startswith(_NOT_OWN):
        return False
    return "site-packages" not in path and "dist-packages" not in path and not _is_installed(path)


@functools.cache
def _is_installed(path: str) -> bool:
    """Return whether an installer has put the file into a directory of the search path, as `pip --target` does."""
    folders = (os.path.abspath(folder) + os.sep for folder in sys.path)
    return any(path.removeprefix(each) in _list_installed(each) for each in folders if path.startswith(each))


@functools.cache
def _list_installed(folder: str) -> set[str]:
    files: set[str] = set()
    for record in Path(folder).glob("*.dist-info/RECORD"):
        with suppress(OSError, UnicodeError):
            files.update(os.path.normpath(line.partition(",")[0]) for line in record.read_text("utf-8").splitlines())
    return files


def list_own_modules() -> dict[str, ModuleType]:
    loaded = ((name, module) for name, module in list(sys.modules.items()) if issubclass(type(module), ModuleType))
    # `vars` would make a lazy module load itself.
    return {name: module for name, module in loaded if is_own_file(_attributes(module).get("__file__"))}


def is_same(first: object, second: object) -> bool:
    """Return whether both are one object, or equal atoms. Floats compare by their text, because of -0.0 and NaN."""
    if first is second or type(first) is not type(second) or type(first) not in ATOMS:
        return first is second
    return repr(first) == repr(second) if isinstance(first, float | complex) else first == second


def is_special(name: object) -> bool:
    """Return whether Python, `abc` or `enum` uses this name internally."""
    return isinstance(name, str) and (name == "_abc_impl" or (len(name) > 2 and name[0] == name[-1] == "_"))


class ObjectGraph:
    """Inspects each object once, on first access. `home` holds the globals of the function's own module."""

    def __init__(self, home: dict[str, Any]) -> None:
        self.modules = {name: module for name, module in list_own_modules().items() if vars(module) is not home}
        self.nodes: dict[int, Node] = {}
        self._home = home
        self._own = {*self.modules, home.get("__name__")}

    def record_all(self, function: object) -> None:
        """Record all reachable objects now. The data of a main script is left out, because it is sent by value."""
        scripts = [self._home, *(vars(module) for name, module in self.modules.items() if name == "__main__")]
        pending: list[Any] = [function, *(module for name, module in self.modules.items() if name != "__main__")]
        pending += [value for names in scripts for value in names.values() if type(value) is FunctionType]
        pending += [value for names in scripts for value in names.values() if issubclass(type(value), type)]
        while pending:
            value = pending.pop()
            if type(value) not in ATOMS and id(value) not in self.nodes:
                pending += self.node_of(value).parts.values()

    def node_of(self, value: Any) -> Node:
        if id(value) not in self.nodes:
            self.nodes[id(value)] = self._split(value)
        return self.nodes[id(value)]

    def _split(self, value: Any) -> Node:
        kind = type(value)
        if issubclass(kind, ModuleType | type):
            return self._split_namespace(value)
        if kind is FunctionType:
            return self._split_function(value)
        if kind in _WRAPPERS:
            return Node(value, "fixed", {("attribute", name): getattr(value, name) for name in _WRAPPERS[kind]})
        if kind.__module__ not in self._own and callable(value) and "__wrapped__" in (found := _attributes(value)):
            keys = ("filled",) if kind is _CACHE and value.cache_info().currsize else ()
            return Node(value, "fixed", {("attribute", "__wrapped__"): found["__wrapped__"]}, keys)
        if issubclass(kind, Enum) or self._belongs_to_library(value):
            return Node(value, "leaf", {})
        if issubclass(kind, dict | list | deque | tuple) and _is_small(value):
            return _split_container(value)
        foreign: list[Any] = [base for base in kind.__mro__ if base.__module__ not in self._own]
        is_own = kind.__module__ in self._own and all(base.__new__ is object.__new__ for base in foreign)
        if is_own or kind in (SimpleNamespace, argparse.Namespace):
            return Node(value, "instance", _as_parts(_attributes(value).items()))
        return Node(value, "leaf", {}, digest=_digest_leaf(value))

    def _split_namespace(self, value: Any) -> Node:
        if issubclass(type(value), type):
            if value.__module__ not in self._own:
                return Node(value, "leaf", {})
            pairs = [pair for pair in vars(value).items() if not is_special(pair[0]) or type(pair[1]) is FunctionType]
            # Python 3.14 keeps annotations in a function, which names each field and which a job's Python may lack.
            pairs = [pair for pair in pairs if pair[0] not in ("__annotate__", "__annotate_func__")]
            return Node(value, "class", _as_parts(pairs))
        name = _attributes(value).get("__name__", "")
        is_namespace_package = name not in self._own and any(own.startswith(f"{name}.") for own in self.modules)
        if id(self.modules.get(name)) != id(value) and not (is_namespace_package and not vars(value).get("__file__")):
            return Node(value, "leaf", {})
        pairs = [pair for pair in vars(value).items() if not pair[0].startswith("__") or not pair[0].endswith("__")]
        pairs += [pair for pair in vars(value).items() if pair[0] in ("__getattr__", "__version__")]
        return Node(value, "module", _as_parts(pairs), keys=(value.__spec__,))

    def _split_function(self, value: Any) -> Node:
        if value.__module__ not in self._own and not is_own_file(value.__code__.co_filename):
            return Node(value, "leaf", {})
        parts = _as_parts(vars(value).items())
        parts |= _as_parts((name, getattr(value, name)) for name in ("__defaults__", "__kwdefaults__"))
        # In the job, the closure variables of a function from the `home` module are globals.
        for place, cell in enumerate(() if value.__globals__ is self._home else value.__closure__ or ()):
            with suppress(ValueError):  # not assigned yet
                parts["cell", place] = cell.cell_contents
        return Node(value, "function", parts)

    def _belongs_to_library(self, value: object) -> bool:
        """Return whether the value is process state such as `os.environ`, of which the job has its own copy."""
        name = type(value).__module__
        if name == "builtins":
            return value is sys.path or value is sys.argv or value is sys.modules
        if name in self._own or name not in sys.modules:
            return False
        return name.startswith("quorate.") or any(value is each for each in _attributes(sys.modules[name]).values())


def _digest_leaf(value: object) -> bytes:
    digest = digest_of(value)
    if digest == NO_STATE and type(value).__module__ == "itertools":  # Python 3.14 cannot pickle these iterators.
        return digest_of((repr(value), gc.get_referents(value)))
    return digest


def _is_small(container: Any) -> bool:
    """Return whether the container is small enough to compare part by part. A large inner container counts as one."""
    if len(container) > PARTS_MAX:
        return False
    pending = [container]
    seen = set()
    for value in pending:
        if type(value) in ATOMS or id(value) in seen or callable(value) or type(value) is ModuleType:
            continue
        seen.add(id(value))
        if not issubclass(type(value), dict | list | deque | tuple):
            file = getattr(sys.modules.get(type(value).__module__), "__file__", None)
            pending += _attributes(value).values() if is_own_file(file) else ()
        elif len(value) <= PARTS_MAX:
            pending += value.values() if isinstance(value, dict) else value
        if len(pending) > NESTED_PARTS_MAX:
            return False
    return True


def _split_container(value: Any) -> Node:
    parts: dict[Step, Any] = {}
    if not isinstance(value, dict):
        parts = {("index", place): item for place, item in enumerate(value)}
        kind = "fixed" if isinstance(value, tuple) else "list"
        return Node(value, kind, parts | _as_parts(_attributes(value).items()))
    for place, (key, item) in enumerate(value.items()):
        parts[("item", key) if type(key) in (str, int) else ("position", place)] = item
    return Node(value, "dict", parts | _as_parts(_attributes(value).items()), keys=tuple(value))


def _attributes(value: object) -> dict[str, Any]:
    """Return the attributes that an object stores, without running any of its code."""
    found: dict[str, Any] = {}
    with suppress(AttributeError):
        found.update(object.__getattribute__(value, "__dict__"))
    for base in type(value).__mro__:
        for name, slot in vars(base).items() if "__slots__" in vars(base) else ():
            if type(slot) is MemberDescriptorType:
                with suppress(AttributeError):  # not assigned yet
                    found[name] = slot.__get__(value)
    found.pop("__orig_class__", None)
    return found


def _as_parts(pairs: Iterable[tuple[str, Any]]) -> dict[Step, Any]:
    return {("attribute", name): value for name, value in pairs}
