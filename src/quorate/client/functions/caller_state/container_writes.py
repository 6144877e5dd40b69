"""Estimates from bytecode which containers some code writes to, so that containers it only reads are not sent.

The estimate works on names. A *flow* records that a write to one name is also a write to another, as after `settings =
config.SETTINGS`. The name of a function stands for its result, `name()` for its arguments, and `name.self` for the
object on which it is called.
"""

from __future__ import annotations

import dis
import inspect
import re
from collections import defaultdict
from types import CodeType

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
_LOADS = ("LOAD_GLOBAL", "LOAD_NAME", "LOAD_FAST", "LOAD_DEREF", "LOAD_ATTR", "LOAD_METHOD", "IMPORT_FROM")
_BINDINGS = ("STORE_NAME", "STORE_GLOBAL", "STORE_FAST", "STORE_DEREF", "STORE_ATTR")
_CALLS = ("CALL", "CALL_KW", "CALL_FUNCTION_EX")

Position = tuple[int, int]


def find_writes(code: CodeType, steps: list[dis.Instruction]) -> tuple[set[Write], set[Write], set[Flow]]:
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
    loaded: list[tuple[Position, str]] = []  # names that this statement loaded, except arguments of finished calls
    is_finished = False
    for place, step in enumerate(steps):
        before = steps[max(0, place - 1)]
        if is_finished and step.opname.startswith(("LOAD_", "IMPORT_")):
            loaded = []
            is_finished = False
        names = _list_names(code, step)
        # In `a.b[c].d`, the instructions for `a`, `a.b` and the whole expression have the same start position.
        leading = {name for start, name in loaded if start == _start(step)}
        if step.opname in ("STORE_SUBSCR", "DELETE_SUBSCR", "STORE_SLICE"):
            has_key = step.opname == "STORE_SUBSCR" and before.opname == "LOAD_CONST" and type(before.argval) is str
            # Python 3.13 loads two local variables at once, and keeps only the position of the first one.
            writes.update((name, before.argval if has_key else None) for name in leading or _all(loaded))
        elif step.opname == "BINARY_OP" and step.argrepr.endswith("="):
            writes.update((name, None) for name in leading)
        elif step.opname in ("LOAD_ATTR", "LOAD_METHOD") and _WRITING_METHODS.fullmatch(step.argval):
            writes.update((name, None) for start, name in loaded if start == _start(before))
        elif step.opname in _CALLS:
            arguments = [(start, name) for start, name in loaded if start > _start(step)]
            flows.update((f"{callee}()", name) for callee in leading for name in _all(arguments))
            flows.update((f"{callee}.self", name) for callee in leading for name in leading)
            writes.update(_find_unbound_writes(leading, arguments))
            loaded = [each for each in loaded if each not in arguments]
        elif step.opname.startswith(_BINDINGS):
            flows.update((target, name) for target in names for name in _all(loaded))
            originals = _list_names(code, before) if before.opname.startswith(_LOADS) else []
            flows.update((f"{name}()", f"{alias}()") for alias in names for name in originals)
        elif step.opname == "LOAD_CONST" and isinstance(step.argval, CodeType):  # in Python 3.11, a comprehension
            loaded.append((_start(step), step.argval.co_name))
        elif step.opname in ("RETURN_VALUE", "YIELD_VALUE"):
            flows.update((function, name) for name in _all(loaded))
        elif step.opname.startswith(("POP_JUMP", "FORMAT_")) and not _follows_copy(steps, place):
            loaded = [each for each in loaded if each[0] < _start(before)]  # a condition, or a part of a text
        if step.opname in ("STORE_ATTR", "DELETE_ATTR"):
            attribute_writes.update((name, step.argval) for name in leading or _all(loaded))
        if step.opname.startswith(("STORE_", "RETURN_")) or (step.opname == "POP_TOP" and "JUMP" not in before.opname):
            is_finished = True
        if step.opname.startswith(_LOADS) or step.opname == "STORE_FAST_LOAD_FAST":
            loaded += [(_start(step), name) for name in names]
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


def _follows_copy(steps: list[dis.Instruction], place: int) -> bool:
    """Return whether a COPY precedes the step. Since Python 3.12, `or` and `and` test a copy of their operand."""
    return any(step.opname == "COPY" for step in steps[max(0, place - 2) : place])


def _all(loaded: list[tuple[Position, str]]) -> set[str]:
    return {name for _, name in loaded}


def _start(step: dis.Instruction) -> Position:
    positions = step.positions or dis.Positions()
    return positions.lineno or 0, positions.col_offset or 0


def _local_name(code: CodeType, name: str) -> str:
    return name if name in code.co_cellvars else f"{code.co_qualname}:{name}"


def _list_names(code: CodeType, step: dis.Instruction) -> list[str]:
    names = step.argval if isinstance(step.argval, tuple) else [step.argval]
    return [_local_name(code, name) if "FAST" in step.opname else name for name in names]
