"""Gives each process its own variables, as `fork` does. When the turn passes, their values are exchanged in place.

A process owns the variables of the user's modules and classes, those that its target encloses, the environment, the
current folder and the state of the random numbers.
"""

from __future__ import annotations

import copy
import os
import sys
from functools import cache, partial
from types import CellType, FunctionType

from . import generator_rewrite, scheduler, unseeded_random

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

_places: dict[object, tuple[Callable[[], Any], Callable[[Any], object]]] = {}
"""How to read and to write each thing that a process owns."""


class Memory:
    def __init__(self, values: dict[object, Any]) -> None:
        self.values = values
        self.process: Any = None


MAIN = scheduler.memory = Memory({})


def switch(other: Memory | None) -> None:
    other = other or MAIN
    if other is not scheduler.memory:
        # `unseeded_random` looks at its generators when the run ends, and then sees only those of the main process.
        unseeded_random._look()
        scheduler.memory.values = {key: read() for key, (read, _) in _places.items()}
        for key, value in other.values.items():
            _places[key][1](value)
        scheduler.memory = other


def forked(given: Any, parent: Memory | None = None) -> tuple[Memory, Any]:
    """A copy of `parent` or of the running process, and what `given` is in that copy."""
    if parent is None:
        _find_places(given)
    values = dict(parent.values) if parent else {key: read() for key, (read, _) in _places.items()}
    memo: dict[int, Any] = {}
    for key, value in values.items():
        if isinstance(key, int):  # a module, a class, a function or a cell
            used = _names_in_functions(value.get("__file__"))
            is_copied = {name for name in value if not name.startswith("__") and (used is None or name in used)}
            values[key] = {name: copied(each, memo) if name in is_copied else each for name, each in value.items()}
    return Memory(values), copied(given, memo)


def copied(value: Any, memo: dict[int, Any]) -> Any:
    """What cannot be copied, such as an open file, is shared. So it is after a real `fork`."""
    if type(value) is object or id(value) in memo:
        return memo.get(id(value), value)
    count = len(memo)
    try:
        return copy.deepcopy(value, memo)
    except Exception:
        for half_made in list(memo)[count:]:
            del memo[half_made]
    memo[id(value)] = value
    if type(value) in (list, tuple):
        memo[id(value)] = type(value)(copied(each, memo) for each in value)
    elif isinstance(value, dict):
        memo[id(value)] = twin = copy.copy(value)
        twin.update({key: copied(each, memo) for key, each in value.items()})
    elif hasattr(value, "__dict__") and any(
        type(value).__module__ == each["__name__"] for each in scheduler.own_modules()
    ):
        memo[id(value)] = twin = copy.copy(value)
        vars(twin).update({key: copied(each, memo) for key, each in vars(value).items()})
    return memo[id(value)]


@cache
def _names_in_functions(path: str | None) -> set[str] | None:
    """Only a function can reach a variable of the script in another process, so a table that none names is not copied.
    None stands for all names."""
    names = vars(sys.modules["__main__"])
    if not path or path != names.get("__file__") or not path.lower().endswith(".py"):
        return None
    source = generator_rewrite.source_of(path, names)
    codes = generator_rewrite.inner_codes(compile(source, path, "exec", dont_inherit=True))
    for code in codes:
        codes += generator_rewrite.inner_codes(code)
    used = {name for code in codes for name in code.co_names}
    return used if source and not used & {"globals", "eval", "exec", "modules", "__main__"} else None


def _find_places(given: Any) -> None:
    _places["folder"] = os.getcwd, os.chdir
    _places["environment"] = (environment := vars(os.environ)["_data"]).copy, partial(_fill, environment)
    if random := sys.modules.get("random"):
        _places["random"] = random._inst.getstate, random._inst.setstate
    if numpy := sys.modules.get("numpy.random"):
        _places["numpy"] = numpy.mtrand._rand.get_state, numpy.mtrand._rand.set_state
    _places["unseeded"] = unseeded_random._unseeded.copy, partial(_fill, unseeded_random._unseeded)
    functions = list(given)
    for space in scheduler.own_modules():
        _places[id(space)] = space.copy, partial(_fill, space)
        functions += space.values()
        for kind in space.values():
            if isinstance(kind, type) and kind.__module__ == space["__name__"] and not hasattr(kind, "_member_map_"):
                _places[id(kind)] = partial(_data_of, kind), partial(_fill_class, kind)
                functions += (getattr(each, "__func__", each) for each in vars(kind).values() if _is_method(each))
    for function in functions:
        if type(function) is FunctionType and scheduler.is_own(function.__globals__):
            if _defaults_of(function):
                _places[id(function)] = partial(_defaults_of, function), partial(_fill_defaults, function)
            for cell in function.__closure__ or ():
                _places[id(cell)] = partial(_content_of, cell), partial(_fill_cell, cell)


def _fill(space: Any, values: dict[str, Any]) -> None:
    for name in space.keys() - values.keys():
        del space[name]
    space.update(values)


def _data_of(kind: type) -> dict[str, Any]:
    own = {name: value for name, value in vars(kind).items() if not name.startswith(("__", "_abc_"))}
    return {name: value for name, value in own.items() if not hasattr(value, "__get__")}


def _fill_class(kind: type, values: dict[str, Any]) -> None:
    for name in _data_of(kind).keys() - values.keys():
        delattr(kind, name)
    for name, value in values.items():
        setattr(kind, name, value)


def _is_method(value: object) -> bool:
    return type(value) in (FunctionType, staticmethod, classmethod)


def _defaults_of(function: Any) -> dict[str, Any]:
    """Only containers: another default may be a marker that is known by its identity."""
    given = {str(place): each for place, each in enumerate(function.__defaults__ or ())}
    given |= function.__kwdefaults__ or {}
    return {name: each for name, each in given.items() if isinstance(each, list | dict | set | bytearray)}


def _fill_defaults(function: Any, values: dict[str, Any]) -> None:
    if given := function.__defaults__:
        function.__defaults__ = tuple(values.get(str(place), each) for place, each in enumerate(given))
    if named := function.__kwdefaults__:
        function.__kwdefaults__ = {name: values.get(name, each) for name, each in named.items()}


def _content_of(cell: CellType) -> dict[str, Any]:
    try:
        return {"content": cell.cell_contents}
    except ValueError:  # not assigned yet
        return {}


def _fill_cell(cell: CellType, values: dict[str, Any]) -> None:
    if values:
        cell.cell_contents = values["content"]


def begin_process(method: str) -> None:
    """Does what Python does first in a new process."""
    if random := sys.modules.get("random"):
        random.seed()
    names = vars(sys.modules["__main__"])
    if method != "fork" and (numpy := sys.modules.get("numpy.random")):
        numpy.seed()
    if method in ("spawn", "forkserver") and (source := generator_rewrite.source_of(names.get("__file__", ""), names)):
        # The script is imported anew, so the process knows nothing of its main block.
        sys.modules["__mp_main__"] = sys.modules["__main__"]
        _fill(names, {name: value for name, value in names.items() if name.startswith("__")})
        names["__name__"] = "__mp_main__"
        exec(compile(source, names["__file__"], "exec", dont_inherit=True), names)
