"""Estimates from bytecode which containers some code writes to, so that containers it only reads are not sent.

The estimate works on names. A *flow* records that a write to one name is also a write to another, as after `settings =
config.SETTINGS`. The name of a function stands for its result, `name()` for its arguments, and `name.self` for the
object on which it is called.
"""

from __future__ import annotations

import inspect
import re
from collections import defaultdict
from types import CodeType

from quorate.client.functions.caller_state.instructions import UNKNOWN, Instruction, Position, find_comprehensions

Write = tuple[str, str | None]
"""The name of a container, and the key that is set. With None, anything in the container may change."""
Flow = tuple[str, str]

_WRITING_METHODS = re.compile(
    r"add|(append|extend|pop)(left)?|clear|discard|insert|move_to_end|popitem|remove|reverse|rotate|seed|setdefault"
    r"|set_?state|sort|subtract|(\w*(difference|intersection)_)?update|__(del|set)item__"
)
_WRITING_FUNCTIONS = "delitem heapify heappop heappush heappushpop heapreplace insort insort_left setitem shuffle"
_PASSING_FUNCTIONS = "chain enumerate filter getattr iter list max min next reversed sorted tuple zip"
"""The result of such a function holds parts of its arguments."""
_LOADS = ("LOAD_GLOBAL", "LOAD_NAME", "LOAD_FAST", "LOAD_DEREF", "LOAD_ATTR", "IMPORT_FROM")
_BINDINGS = ("STORE_NAME", "STORE_GLOBAL", "STORE_FAST", "STORE_DEREF", "STORE_ATTR")


class _Statement:
    """The names that the current statement has loaded, with their positions, except arguments of finished calls.

    An inlined comprehension counts as a statement inside the statement, because it assigns variables of its own.
    """

    def __init__(self, code: CodeType) -> None:
        self.loaded: list[tuple[Position, str]] = []
        self._comprehensions = find_comprehensions(code)
        self._finished_from: Position | None = None

    def list_leading(self, step: Instruction) -> set[str]:
        """Return the names with which the step's expression begins. In `a.b[c].d`, these are `a`, `b` and `d`."""
        end = self._comprehensions.get(step.start, step.start)
        return {name for start, name in self.loaded if step.start <= start <= end}

    def list_owners(self, before: Instruction, step: Instruction) -> set[str]:
        """Return the names of the objects whose attribute the step may load. In `(a or b).c`, these are `a` and `b`."""
        if step.start < before.start and not self.list_leading(step):
            return {name for start, name in self.loaded if start > step.start}
        return self.list_leading(before)

    def list_names(self, step: Instruction) -> set[str]:
        """Return the names of the innermost statement to which the step belongs."""
        first = self._find_start(step)
        return {name for start, name in self.loaded if start >= first}

    def forget_from(self, first: Position) -> None:
        self.loaded = [(start, name) for start, name in self.loaded if start < first]

    def finish(self, step: Instruction) -> None:
        """End the step's statement. Its names stay until the next load, because `a = b = c` assigns them twice."""
        self._finished_from = self._find_start(step)

    def begin_load(self) -> None:
        if self._finished_from is not None:
            self.forget_from(self._finished_from)
        self._finished_from = None

    def _find_start(self, step: Instruction) -> Position:
        return max((start for start, end in self._comprehensions.items() if start < step.start < end), default=(0, 0))


def find_writes(code: CodeType, steps: list[Instruction]) -> tuple[set[Write], set[Write], set[Flow]]:
    """Return the writes to items, the writes to attributes, and the flows of these instructions of the code."""
    writes: set[Write] = set()
    attribute_writes: set[Write] = set()
    function = code.co_name
    if function == "__init__":
        function = code.co_qualname.removesuffix(".__init__").rpartition(".")[2]
    parameters = inspect.getargs(code)
    given = [name for name in [*parameters.args, parameters.varargs] if name and name != "self"]
    flows = {(_local_name(code, name), f"{function}()") for name in given}
    flows.add((_local_name(code, "self"), f"{function}.self"))
    statement = _Statement(code)
    for place, step in enumerate(steps):
        before = steps[max(0, place - 1)]
        if step.opname.startswith(("LOAD_", "IMPORT_")) and step.opname != "LOAD_ATTR":
            statement.begin_load()
        leading = statement.list_leading(step)
        if step.opname in ("STORE_SUBSCR", "DELETE_SUBSCR", "STORE_SLICE"):
            has_key = step.opname == "STORE_SUBSCR" and before.opname == "LOAD_CONST" and type(before.argval) is str
            writes.update((name, before.argval if has_key else None) for name in leading or statement.list_names(step))
        elif step.opname == "BINARY_OP" and step.argrepr.endswith("="):
            writes.update((name, None) for name in leading)
        elif step.opname == "LOAD_ATTR" and _WRITING_METHODS.fullmatch(step.argval):
            writes.update((name, None) for name in statement.list_owners(before, step))
        elif step.opname == UNKNOWN:
            writes.update((name, None) for _, name in statement.loaded)
        elif step.opname == "CALL":
            arguments = [(start, name) for start, name in statement.loaded if start > step.start]
            flows.update((f"{callee}()", name) for callee in leading for _, name in arguments)
            flows.update((f"{callee}.self", name) for callee in leading for name in leading)
            writes.update(_find_unbound_writes(leading, arguments))
            statement.loaded = [each for each in statement.loaded if each not in arguments]
        elif step.opname in _BINDINGS:
            flows.update((_name_of(code, step), name) for name in statement.list_names(step))
            # The variable is another name for a function, or holds the function that is defined under its name.
            original = _name_of(code, before) if before.opname in _LOADS else step.argval
            flows.add((f"{original}()", f"{_name_of(code, step)}()"))
        elif step.opname == "LOAD_CONST" and isinstance(step.argval, CodeType):  # as a generator expression
            statement.loaded.append((step.start, step.argval.co_name))
        elif step.opname in ("RETURN_VALUE", "YIELD_VALUE"):
            flows.update((function, name) for name in statement.list_names(step))
        elif step.opname.startswith(("POP_JUMP", "FORMAT_")) and not _follows_copy(steps, place):
            statement.forget_from(before.start)  # a condition, or a part of a text
        if step.opname in ("STORE_ATTR", "DELETE_ATTR"):
            attribute_writes.update((name, step.argval) for name in leading or statement.list_names(step))
        if step.opname.startswith(("STORE_", "RETURN_")) or (step.opname == "POP_TOP" and "JUMP" not in before.opname):
            statement.finish(step)
        if step.opname in _LOADS:
            statement.loaded.append((step.start, _name_of(code, step)))
    return writes, attribute_writes, flows


def follow_writes(writes: set[Write], flows: set[Flow]) -> dict[str, set[str | None]]:
    """Return the keys that may be set under each name, directly or through another name."""
    targets = defaultdict(list, {name: [f"{name}()"] for name in _PASSING_FUNCTIONS.split()})
    for name, target in flows:
        targets[name].append(target)
    written: dict[str, set[str | None]] = {}
    pending: list[Write] = [*writes, *((f"{name}()", None) for name in _WRITING_FUNCTIONS.split())]
    while pending:
        name, key = pending.pop()
        if key not in written.setdefault(name, set()):
            written[name].add(key)
            pending += [(target, key) for target in targets[name]]
    return written


def _find_unbound_writes(callee: set[str], arguments: list[tuple[Position, str]]) -> set[Write]:
    """Return the write to the first argument of an unbound method call, such as `dict.update(table, ...)`."""
    if callee.isdisjoint(("dict", "list", "set")) or not any(map(_WRITING_METHODS.fullmatch, callee)):
        return set()
    return {(name, None) for start, name in arguments if start == arguments[0][0]}


def _follows_copy(steps: list[Instruction], place: int) -> bool:
    """Return whether a COPY precedes the step. Since Python 3.12, `or` and `and` test a copy of their operand."""
    return any(step.opname == "COPY" for step in steps[max(0, place - 2) : place])


def _local_name(code: CodeType, name: str) -> str:
    return name if name in code.co_cellvars else f"{code.co_qualname}:{name}"


def _name_of(code: CodeType, step: Instruction) -> str:
    name: str = step.argval
    return _local_name(code, name) if "FAST" in step.opname else name
