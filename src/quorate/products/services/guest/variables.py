"""The variables of the project's modules after the import, to tell which of them a request has changed."""

from __future__ import annotations

import contextlib
import os
import re
from collections import deque
from collections.abc import Iterator
from types import CellType, FunctionType, SimpleNamespace
from typing import Any, NamedTuple

from .iterators import has_position, read_position
from .loading import is_a, own_modules

ITEMS_MAX = 20_000
"""So many items are compared after each request, the outermost first. Of a longer container, only its length is."""
_SCALARS = (int, float, str, bytes, type(None))
_MUTABLE = (dict, list, set, deque, bytearray)
_DATA = (*_SCALARS, *_MUTABLE, tuple, frozenset)
_CACHE_NAME = re.compile(r"(?i)cache|memoi[sz]|(^|[._])memo$|\.config\.SESSION_COOKIE_DOMAIN$")
"""Flask 2.2 uses that setting as a cache."""
_HOLDERS = (("flask", "Flask"), ("quart", "Quart"), ("starlette.applications", "Starlette"))


class Change(NamedTuple):
    """`how` is "filled" for what was None, a flag or missing, "assigned" for other variables, "advanced" for an
    iterator, or "in place"."""

    name: str
    how: str


class _Place(NamedTuple):
    name: str
    value: Any
    has_variables: bool = False


class Variables:
    def __init__(self, roots: dict[str, Any]) -> None:
        self._roots = roots
        self._modules = own_modules()
        self._places: list[_Place] = []
        self._copies: list[Any] = []
        self._long: list[tuple[_Place, int]] = []
        self._iterators: list[tuple[_Place, object]] = []
        room = ITEMS_MAX
        for place in self._walk():
            value = place.value
            if room <= 0:
                break
            if has_position(value):
                self._iterators.append((place, read_position(value)))
                room -= 1
            if not (place.has_variables or issubclass(type(value), (*_MUTABLE, CellType))):
                continue
            size = 1 if type(value) is CellType else len(value)
            if size > ITEMS_MAX // 10:
                self._long.append((place, size))
            else:
                self._places.append(place)
                self._copies.append(_copy(value))
                room -= size + 1
        self._values = [place.value for place in self._places]

    def plain_values(self) -> list[object]:
        """All numbers, texts and flags in them, to compare two imports."""
        return [place.value for place in self._walk() if type(place.value) in (*_SCALARS, bool)]

    def changes(self) -> list[Change]:
        """Without caches, and what QUORATE_FORGET names."""
        found = [Change(place.name, "in place") for place, size in self._long if len(place.value) != size]
        advanced = (place for place, position in self._iterators if read_position(place.value) != position)
        found += [Change(place.name, "advanced") for place in advanced]
        if not _equal(self._values, self._copies):
            for place, copy in zip(self._places, self._copies):
                if not _equal(place.value, copy):
                    found += _changes(place, copy)
        return [change for change in found if not _CACHE_NAME.search(change.name) and not may_forget(change.name)]

    def _walk(self) -> Iterator[_Place]:
        due = deque(_Place(name, vars(module), True) for name, module in sorted(self._modules.items()))
        due += [_Place(name, value) for name, value in self._roots.items()]
        seen: dict[int, object] = {}
        while due:
            place = due.popleft()
            if issubclass(type(place.value), _SCALARS):
                yield place
            elif id(place.value) not in seen:
                seen[id(place.value)] = place.value
                yield place
                due += self._inside(place)

    def _inside(self, place: _Place) -> list[_Place]:
        """Objects of libraries are not looked into. `isinstance` would wake their proxies."""
        name, value, kind = place.name, place.value, type(place.value)
        if place.has_variables:
            return [_Place(f"{name}.{key}", inner) for key, inner in value.items() if not _is_internal(key)]
        if issubclass(kind, dict):
            return [_Place(name, inner) for pair in dict.items(value) for inner in pair]
        if kind in (list, tuple, set, frozenset, deque) or issubclass(kind, tuple):
            return [_Place(name, inner) for inner in value]
        if kind is CellType:
            return [_Place(name, value.cell_contents)]
        if kind is FunctionType and value.__module__ in self._modules:
            cells = zip(value.__code__.co_freevars, value.__closure__ or ())
            return [_Place(f"{value.__module__}.{key}", cell) for key, cell in cells if not _equal(cell, CellType())]
        if any(is_a(value, *holder) for holder in _HOLDERS):
            return _inside_app(name, value)
        owner = value if issubclass(kind, type) else kind
        if kind is SimpleNamespace or (owner.__module__ in self._modules and not self._is_managed(owner, value)):
            return [_Place(name, getattr(value, "__dict__", {}), True)]
        return []

    def _is_managed(self, owner: type, value: object) -> bool:
        """A library keeps its own notes in the classes of forms, models and views, and in its subclasses' objects."""
        bases = {base.__module__ for base in owner.__mro__} - self._modules.keys() - {"builtins", "abc", "typing"}
        return bool(bases) and (owner is value or not hasattr(owner, "__fields__"))


def may_forget(name: str) -> bool:
    return name in os.environ.get("QUORATE_FORGET", "").split(",")


def _inside_app(name: str, app: Any) -> list[_Place]:
    """Its settings, its views with their closures, and what the project has hung on it."""
    if not hasattr(app, "view_functions"):
        views = tuple(getattr(route, "endpoint", None) for route in app.routes)
        return [_Place(f"{name}.state", app.state._state, True), _Place(name, views)]
    kinds = [kind for kind in type(app).__mro__ if kind.__module__.startswith(("flask.", "quart."))]
    usual = {key for kind in kinds for key in (*vars(kind), *_assigned_names(kind))}
    added = [_Place(f"{name}.{key}", value) for key, value in vars(app).items() if key not in usual]
    settings = [_Place(f"{name}.config", app.config, True), _Place(name, tuple(app.jinja_env.globals.values()))]
    return [*settings, _Place(name, app.view_functions), *added]


def _assigned_names(kind: type) -> Any:
    """Python lists them since 3.13. Before, a native app has the names that the constructor uses."""
    if "__static_attributes__" in vars(kind):
        return vars(kind)["__static_attributes__"]
    return vars(kind)["__init__"].__code__.co_names if "__init__" in vars(kind) else ()


def _is_internal(key: object) -> bool:
    return str(key).startswith("__")


def _copy(value: Any) -> Any:
    if type(value) is CellType:
        return CellType(value.cell_contents)
    return next((kind for kind in _MUTABLE if isinstance(value, kind)), dict)(value)


def _equal(one: object, other: object) -> bool:
    with contextlib.suppress(Exception):  # an array has no truth value
        return bool(one == other)
    return False


def _how(old: object, new: object) -> str:
    if type(old) is int and type(new) is int and new in (old + 1, old - 1):
        return "in place"  # a counter
    return "filled" if old is None or type(old) is bool else "assigned"


def _changes(place: _Place, copy: Any) -> list[Change]:
    if type(copy) is CellType:
        pairs = [(place.name, copy.cell_contents, place.value.cell_contents)]
    elif place.has_variables:
        pairs = [
            (f"{place.name}.{key}", copy.get(key), new) for key, new in place.value.items() if not _is_internal(key)
        ]
    else:
        return [Change(place.name, "in place")]
    return [
        Change(name, _how(old, new))
        for name, old, new in pairs
        if old is not new and (issubclass(type(new), _DATA) or type(new) is type(old)) and not _equal(old, new)
    ]
