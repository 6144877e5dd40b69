"""Finds out which of the user's loaded modules import each other.

A process may hold modules that have nothing to do with a function, as under pytest. The other files of this package
compare names, so they would mistake the assignments of such a module for changes to the function's values.
"""

from __future__ import annotations

import ast
import warnings
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import lru_cache
from importlib.util import resolve_name
from types import ModuleType
from typing import Any

from quorate.client.functions.caller_state.unseen_changes import read_source


class ModuleImports:
    """The imports among `modules`. The function's own module is not one of them, and is passed to `list_program`."""

    def __init__(self, modules: Mapping[str, ModuleType]) -> None:
        self._modules = modules
        self._imports = {name: self._list_imports(vars(each), read_source(each)) for name, each in modules.items()}

    def list_importers(self, names: Iterable[str]) -> set[str]:
        """Return these modules, and all that import one of them directly or indirectly."""
        found = set(names)
        while more := {name for name, imports in self._imports.items() if imports & found} - found:
            found |= more
        return found

    def list_program(self, names: Iterable[str], home: dict[str, Any], source: str) -> set[str]:
        """Return these modules, and all that they or the function's own module import directly or indirectly."""
        found = {*names, *self._list_imports(home, source)}
        while more := {imported for name in found for imported in self._imports[name]} - found:
            found |= more
        return found

    def _list_imports(self, namespace: dict[str, Any], source: str) -> set[str]:
        # A module that is imported under a computed name shows only as the value of a global.
        held = {value.__name__ for value in namespace.values() if type(value) is ModuleType}
        names = held | _parse_imports(source, namespace.get("__package__") or "")
        # A package without `__init__.py` is not among the modules. Importing it counts for all modules inside it.
        packages = tuple(f"{name}." for name in held - self._modules.keys())
        return {name for name in self._modules if name in names or name.startswith(packages)}


@lru_cache(maxsize=1024)
def _parse_imports(source: str, package: str) -> frozenset[str]:
    """Return the full name of each module that the source may import, also in a function, and those of its packages."""
    names: list[str] = []
    with suppress(SyntaxError, ValueError), warnings.catch_warnings(action="ignore"):
        for node in ast.walk(ast.parse(source)):
            match node:
                case ast.Import(aliases):
                    names += [alias.name for alias in aliases]
                case ast.ImportFrom(module, aliases, level):
                    with suppress(ImportError):
                        parent = resolve_name("." * level + (module or ""), package)
                        names += [f"{parent}.{alias.name}" for alias in aliases]
                case ast.Call(ast.Name(function) | ast.Attribute(_, function), [ast.Constant(str(name)), *_]):
                    if function in ("import_module", "__import__"):
                        names.append(name)
    return frozenset(name.rsplit(".", depth)[0] for name in names for depth in range(name.count(".") + 1))
