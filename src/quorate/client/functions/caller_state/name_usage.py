"""Estimates from bytecode which parts of the user's modules some code can reach.

The estimate selects the changed values that are sent with a job, so that a secret which the function never names is not
sent. If the estimate misses a value, the job detects the read and stops.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import lru_cache
from types import CodeType, FunctionType
from typing import Any

from quorate.client.functions.caller_state.container_writes import Flow, Write, find_writes
from quorate.client.functions.caller_state.instructions import UNKNOWN, Instruction, list_instructions
from quorate.client.functions.caller_state.object_graph import ATOMS, Node, Step, is_own_file

_LOADS = ("LOAD_GLOBAL", "LOAD_NAME", "LOAD_FAST", "LOAD_DEREF", "LOAD_ATTR")
_DOTS = ("LOAD_ATTR", "STORE_ATTR", "DELETE_ATTR")
_SUBSCRIPTS = ("BINARY_SUBSCR", "BINARY_OP", "STORE_SUBSCR", "DELETE_SUBSCR")
_AFTER_A_WHOLE_TEXT = ("CALL", "LOAD_CONST")
"""After any other instruction, a string argument may be only the start of a computed name."""


@dataclass
class Usage:
    """The names that code uses.

    A name is `bare` if its object is passed on as a whole, and `dotted` if an attribute follows it. `stored` and
    `deleted` have globals and attributes. `cached` has those that the code fills as one fills a cache.
    """

    names: set[str] = field(default_factory=set)
    bare: set[str] = field(default_factory=set)
    dotted: set[str] = field(default_factory=set)
    stored: set[str] = field(default_factory=set)
    deleted: set[str] = field(default_factory=set)
    cached: set[str] = field(default_factory=set)
    running: set[CodeType] = field(default_factory=set)
    """The functions on the stack, whose usage is already part of this one."""
    imported: set[str] = field(default_factory=set)
    """The parts of the names of the modules that the code imports, and the names that it takes from them."""
    assigned: set[str] = field(default_factory=set)
    """The names that the code stores or fills in any other way than `cached`."""
    writes: set[Write] = field(default_factory=set)
    attribute_writes: set[Write] = field(default_factory=set)
    flows: set[Flow] = field(default_factory=set)

    def add(self, other: Usage) -> None:
        for name, found in vars(other).items():
            vars(self)[name] |= found


@lru_cache(maxsize=4096)
def usage_of(code: CodeType, last_offset: int | None = None, unused: CodeType | None = None) -> Usage:
    """Return the usage of the code, or of what may have run when a module is at `last_offset`.

    `unused` is an inner function that has not run. The result is shared, so it must not be changed.
    """
    usage = Usage()
    is_function = bool(code.co_flags & inspect.CO_OPTIMIZED)
    steps = list_instructions(code)
    if last_offset is not None:
        loops = [step.offset for step in steps if "BACKWARD" in step.opname and step.argval <= last_offset]
        # Exception handlers come last and also jump backwards. Line numbers distinguish them from loops.
        lines = [_line(step) for step in steps if step.offset <= last_offset or step.offset in loops]
        last_line = max(lines, default=0)
        steps = [step for step in steps if _line(step) <= last_line]
    usage.writes, usage.attribute_writes, usage.flows = find_writes(code, steps)
    for place, step in enumerate(steps):
        if isinstance(step.argval, CodeType):
            is_definition = step.argval.co_flags & inspect.CO_OPTIMIZED and step.argval.co_name.isidentifier()
            if (is_function or not is_definition) and step.argval != unused:
                usage.add(usage_of(step.argval))
        elif step.opname in _LOADS:
            _note_load(usage, code, steps[max(0, place - 1)], steps[place : place + 4])
        elif step.opname == "LOAD_CONST" and steps[min(place + 1, len(steps) - 1)].opname == "IMPORT_NAME":
            usage.imported.update(step.argval or ())
        elif step.opname == "LOAD_CONST":
            texts = step.argval if isinstance(step.argval, tuple | frozenset) else [step.argval]
            for text in texts:
                usage.names.update([text, *re.findall(r"(?<=\.)\w+", text)] if isinstance(text, str) else ())
        elif step.opname == "IMPORT_NAME":
            usage.imported.update(step.argval.split("."))
        elif step.opname == "IMPORT_FROM" and is_function:
            usage.names.add(step.argval)
            if steps[place + 1].argval != step.argval:  # it is imported under an alias
                usage.bare.add(step.argval)
        elif step.opname in ("STORE_ATTR", "STORE_GLOBAL", "DELETE_ATTR", "DELETE_GLOBAL"):
            _note_store(usage, code, steps[place - 1], step)
        elif step.opname == "STORE_DEREF" and step.argval in code.co_freevars:
            usage.stored.add(step.argval)
        elif step.opname == UNKNOWN:
            usage.stored.update(step.argval)
    return usage


def whole_usage_of(code: CodeType) -> Usage:
    """Return the usage of a module together with that of all functions which it defines."""
    usage = Usage()
    usage.add(usage_of(code))
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            usage.add(whole_usage_of(constant))
    return usage


def _line(step: Instruction) -> int:
    return step.start[0]


def _note_load(usage: Usage, code: CodeType, before: Instruction, steps: list[Instruction]) -> None:
    step, after, second, third = [*steps, *steps[-1:] * 3][:4]
    name = step.argval
    if "FAST" not in step.opname:
        usage.names.add(name)
    has_key = after.opname == "LOAD_CONST" and isinstance(after.argval, str)
    if second.opname == "STORE_SUBSCR" or (after.opname in _DOTS and after.argval in ("setdefault", "update")):
        is_given = "FAST" in before.opname and before.argval in code.co_varnames[: code.co_argcount]
        is_cache = step.opname == "LOAD_GLOBAL" and second.opname == "STORE_SUBSCR" and not is_given
        (usage.cached if is_cache else usage.assigned).add(name)
    is_looked_up = before.argval in ("getattr", "hasattr") and second.opname in _AFTER_A_WHOLE_TEXT
    if has_key and (second.opname in _SUBSCRIPTS or is_looked_up):
        usage.bare.add(after.argval)
    elif after.opname not in _DOTS or after.argval == "__dict__":
        usage.bare.add(name)
    elif after.argval == "get" and second.opname == "LOAD_CONST" and third.opname in _AFTER_A_WHOLE_TEXT:
        usage.bare.add(second.argval)
    else:
        usage.dotted.add(name)


def _note_store(usage: Usage, code: CodeType, before: Instruction, step: Instruction) -> None:
    if before.argval == "self" and code.co_name in ("__init__", "__post_init__"):
        return  # the constructor only initializes a new object
    usage.stored.add(step.argval)
    if step.opname.startswith("DELETE"):
        usage.deleted.add(step.argval)
    is_own = step.opname == "STORE_GLOBAL" or (step.opname == "STORE_ATTR" and before.argval in ("self", "cls"))
    is_cache = is_own and set(inspect.getargs(code).args) <= {"self", "cls"} and code.co_name != "<module>"
    (usage.cached if is_cache else usage.assigned).add(step.argval)


def _is_written_by_user(function: Any) -> bool:
    """Return whether the user wrote the function. Generated dataclass methods name every field, and are excluded."""
    file = function.__code__.co_filename
    return file != "<string>" and (is_own_file(file) or "_ih" in function.__globals__)


class Reach:
    """Follows the names that code uses from the `roots` to further objects and further code.

    `slots` has each part that is reached, as the id of its owner and a step. `objects` has the ids of their values.
    """

    def __init__(self, usages: Iterable[Usage], roots: Iterable[Node], node_of: Callable[[Any], Node]) -> None:
        self.usage = Usage()
        self.slots: set[tuple[int, Step]] = set()
        self.objects = {id(root.value): root for root in roots}
        self._node_of = node_of
        self._whole: set[int] = set()
        for usage in usages:
            self.usage.add(usage)
        size = None
        while size != (size := (len(self.slots), len(self._whole), len(self.objects))):
            for node in list(self.objects.values()):
                self._visit(node)

    def is_whole(self, node: Node) -> bool:
        """Return whether the code may use parts of the object without naming them."""
        if node.kind == "module" and node.value.__name__.rpartition(".")[2] in self.usage.bare:
            return True
        return id(node.value) in self._whole or node.kind in ("list", "fixed", "function")

    def _visit(self, node: Node) -> None:
        is_whole = self.is_whole(node)
        for step, part in node.parts.items():
            # A library may call any method, and only Python calls the special ones.
            is_method = node.kind == "class" and hasattr(type(part), "__get__")
            if is_whole or is_method or step[1] in self.usage.names or step[0] == "position":
                self.slots.add((id(node.value), step))
                self._add(part, step[1], is_whole=is_whole and node.kind != "class")

    def _add(self, value: Any, name: object, *, is_whole: bool) -> None:
        if type(value) in ATOMS:
            return
        node = self.objects.get(id(value)) or self._node_of(value)
        if is_whole or name in self.usage.bare or (node.kind == "dict" and name in self.usage.dotted):
            self._whole.add(id(value))
        kinds = value.__mro__ if node.kind == "class" else type(value).__mro__
        if id(value) not in self.objects and node.kind in ("class", "instance") and self._may_expose_self(kinds):
            self._whole.add(id(value))
        for kind in kinds:
            self.objects.setdefault(id(kind), self._node_of(kind))
            if id(value) in self._whole:
                self._whole.add(id(kind))
        if id(value) not in self.objects:
            self.objects[id(value)] = node
            if node.kind == "function":
                self._add_function(value)

    def _may_expose_self(self, kinds: tuple[type, ...]) -> bool:
        """Return whether a library's base class, or a method that passes `self` on, may read any attribute."""
        nodes = [self._node_of(kind) for kind in kinds if kind.__module__ not in ("builtins", "abc", "typing")]
        if not nodes or nodes[0].kind == "leaf":
            return False
        methods = [part for node in nodes for part in node.parts.values() if hasattr(type(part), "__get__")]
        methods += [inner for method in methods for inner in self._node_of(method).parts.values()]
        usages = [
            usage_of(each.__code__) for each in methods if type(each) is FunctionType and _is_written_by_user(each)
        ]
        return any(node.kind == "leaf" for node in nodes) or any({"self", "cls"} & each.bare for each in usages)

    def _add_function(self, function: Any) -> None:
        code = function.__code__
        if not _is_written_by_user(function):
            return
        usage = usage_of(code)
        if code not in self.usage.running:
            self.usage.add(usage)
        if not {"globals", "eval", "exec"}.isdisjoint(usage.names):
            self.usage.bare.add(function.__globals__.get("__name__", "").rpartition(".")[2])
