"""Finds the values that may have changed before Quorate first saw their module.

Python keeps no record of a module's state right after its import, and importing it again would repeat its side effects.
So the snapshot taken at decoration is used as that state, except for the parts found here, which are treated as
changed. Treating every part so would replace the job's own paths, variables and generators by the caller's.
"""

from __future__ import annotations

import ast
import inspect
import linecache
import sys
import warnings
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import lru_cache
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import Any

from quorate.client.functions.caller_state.container_writes import follow_writes
from quorate.client.functions.caller_state.name_usage import Reach, Usage, usage_of
from quorate.client.functions.caller_state.object_graph import ATOMS, Node, Step, is_own_file, is_same, is_special
from quorate.guest.object_digest import NO_STATE

_SETS_ANY_NAME = {"setattr", "delattr", "__setattr__", "exec", "reload"}
_NAMESPACES = {"__dict__", "vars", "globals"}
_CONTAINERS = (dict, list, deque, set, bytearray)


def list_running_code(function: FunctionType) -> list[Usage]:
    """Return the usage of the user's code on the stack, as far as it may have run.

    The decorated `function` cannot have run if the code that defines it has never held it in a variable.
    """
    found = []
    frame: FrameType | None = sys._getframe()
    while frame:
        if is_own_file(frame.f_code.co_filename):
            is_function = frame.f_code.co_flags & inspect.CO_OPTIMIZED
            is_held = any(value is function for value in frame.f_locals.values())
            unused = None if is_held else function.__code__
            found.append(usage_of(frame.f_code, None if is_function else frame.f_lasti, unused))
            found.append(Usage(running={frame.f_code}))
        frame = frame.f_back
    return found


def read_source(module: ModuleType) -> str:
    return "".join(linecache.getlines(module.__file__ or ""))


@lru_cache(maxsize=1024)
def compile_source(source: str | bytes) -> CodeType:
    """Return the code of a module, which is empty if it has a syntax error."""
    with suppress(SyntaxError, ValueError), warnings.catch_warnings(action="ignore"):
        code: CodeType = compile(source, "", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT, dont_inherit=True)
        return code
    return compile("", "", "exec")


def top_level_usage(source: str) -> Usage:
    return usage_of(compile_source(source))


@lru_cache(maxsize=1024)
def find_assignments(source: str) -> dict[object, ast.expr]:
    """Return the globals that the import of a module sets only once, each with its expression."""
    try:
        body = ast.parse(source).body
    except (SyntaxError, ValueError):
        return {}
    nodes = [node for each in body if not isinstance(each, ast.FunctionDef | ast.ClassDef) for node in ast.walk(each)]
    stores = Counter(node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store))
    assignments: dict[object, ast.expr] = {}
    for statement in body:
        match statement:
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, value):
                if value and stores[name] == 1:
                    assignments[name] = _fold_numbers(value)
    return assignments


def _fold_numbers(expression: ast.expr) -> ast.expr:
    """Return arithmetic on literals, such as `-1 / 4`, as one literal. Any other expression is returned as it is."""
    allowed = ast.Constant | ast.BinOp | ast.UnaryOp | ast.operator | ast.unaryop
    if all(isinstance(node, allowed) for node in ast.walk(expression)):
        with suppress(ArithmeticError, TypeError, ValueError):
            return ast.Constant(eval(compile(ast.Expression(expression), "", "eval")))
    return expression


class PossibleChanges:
    """Finds the parts that `earlier` code may have changed. `sources` has the text of the job's modules, by id."""

    def __init__(
        self, earlier: Iterable[Usage], roots: list[Node], node_of: Callable[[Any], Node], sources: dict[int, str]
    ) -> None:
        self._reach = Reach(earlier, roots, node_of)
        self._node_of = node_of
        self._sources = sources
        usage = self._reach.usage
        written = follow_writes(usage.writes, usage.flows)
        self._written = self._find_written(written)
        self._sets_any = bool(_SETS_ANY_NAME & usage.names or _NAMESPACES & written.keys())
        self._is_patching = "patch" in usage.names and bool({"unittest.mock", "mock"} & sys.modules.keys())
        self.deleted = self._reach.usage.deleted
        self.derived = self._find_derived(roots)
        """The ids of the modules whose import may have computed something from a changed value."""

    def _find_written(self, written: dict[str, set[str | None]]) -> dict[int, set[str | None]]:
        """Return the keys that may be set in each container, by its id. A write may go to a container inside it."""
        found: dict[int, set[str | None]] = defaultdict(set)
        pending: list[tuple[Any, set[str | None]]] = []
        # A write through `getattr` or a namespace dict can reach any container without naming it.
        computed = {key for name in ("getattr", *_NAMESPACES) for key in written.get(name, ())}
        for node in self._reach.objects.values():
            unnamed = computed
            if node.kind == "function":  # the default of a parameter
                unnamed = written.get(f"{node.value.__name__}()", set())
            for step, part in node.parts.items():
                if step[0] in ("attribute", "cell"):
                    keys = written.get(_name_of(node, step), set())
                    pending.append((part, keys | unnamed))
        while pending:
            value, keys = pending.pop()
            if issubclass(type(value), (*_CONTAINERS, tuple)) and not keys <= found[id(value)]:
                found[id(value)] |= keys
                pending += [(part, keys) for part in self._node_of(value).parts.values()]
        return found

    def _is_written(self, container: Any) -> bool:
        """Return whether the container may have changed. Merely reading a `defaultdict` adds keys to it."""
        keys = self._written[id(container)]
        has_set_key = bool(keys) and not isinstance(container, set | bytearray)
        return None in keys or has_set_key or self._is_patching or isinstance(container, defaultdict)

    def _find_derived(self, roots: list[Node]) -> set[int]:
        touched: set[tuple[str, str]] = set()
        for node in self._reach.objects.values():
            if node.kind in ("module", "class"):
                module = node.value.__name__ if node.kind == "module" else node.value.__module__
                touched.update((module, step[1]) for step in node.parts if self.classify(node, step, False))
        ids = {node.value.__name__: id(node.value) for node in roots if id(node.value) in self._sources}
        derived = set()
        for module, source in self._sources.items() if touched else ():
            usage = Reach([top_level_usage(source)], roots, self._node_of).usage
            imported = [module]
            for importer in imported:
                words = top_level_usage(self._sources[importer]).imported
                imported += [
                    ids[name] for name in ids if name.rpartition(".")[2] in words and ids[name] not in imported
                ]
            names = {name for owner, name in touched if ids.get(owner) in imported[1:]}
            if names & (usage.names | usage.imported) or (names and "*" in usage.imported):
                derived.add(module)
        return derived

    def has_reached(self, node: Node) -> bool:
        return id(node.value) in self._reach.objects

    def classify(self, owner: Node, step: Step, is_derived: bool) -> str:
        """Return `changed` if the part differs from the literal in the source, `replaced` if it may be another object
        by now, `modified` if only its content may differ, and otherwise nothing."""
        value = owner.parts[step]
        name = _name_of(owner, step)
        assigned = find_assignments(self._sources.get(id(owner.value), "")).get(name)
        if isinstance(assigned, ast.Constant):
            return "" if is_same(value, assigned.value) else "changed"
        if name == "__self__" and self._node_of(value).kind == "leaf" and not self._node_of(value).digest:
            return ""  # a library's own object, such as the generator behind `random.random`
        is_item = owner.kind in ("dict", "list") and step[0] != "attribute"
        is_reached = is_derived or (id(owner.value), step) in self._reach.slots
        is_stored = name in self._reach.usage.stored and self.has_reached(owner) and not is_item
        if not (is_reached or is_stored) or _is_definition(owner, value, name):
            return ""
        kind = "atom" if type(value) in ATOMS else self._node_of(value).kind
        if not is_stored and kind == "leaf" and self._node_of(value).digest == NO_STATE:
            return ""  # the job's own lock or connection is equivalent
        is_item_set = is_item and (is_derived or not self._written[id(owner.value)].isdisjoint([None, name]))
        if is_stored or is_item_set:
            return "replaced"
        if owner.kind == "class" and (is_special(name) or hasattr(type(value), "__get__")):
            return ""
        is_set_by_text = self._is_patching or (self._sets_any and self._reach.is_whole(owner) and not is_item)
        if is_set_by_text and owner.kind not in ("fixed", "function"):
            return "replaced"
        if kind == "atom":
            return "replaced" if is_derived else ""
        if issubclass(type(value), _CONTAINERS) and not (is_derived or self._is_written(value)):
            return ""
        if kind == "leaf":
            hashing: object = type(value).__hash__
            is_constant = hashing not in (None, object.__hash__) or not self._node_of(value).digest
            return "replaced" if is_derived or not is_constant else ""
        return "modified" if kind in ("dict", "list", "instance") else ""


def _name_of(owner: Node, step: Step) -> Any:
    return owner.value.__code__.co_freevars[step[1]] if step[0] == "cell" else step[1]


def _is_definition(owner: Node, value: Any, name: object) -> bool:
    """Return whether the value comes from a `def` or `class` statement of the owner, or is its submodule."""
    if owner.kind not in ("module", "class"):
        return False
    module = owner.value.__name__ if owner.kind == "module" else owner.value.__module__
    path = name if owner.kind == "module" else f"{owner.value.__qualname__}.{name}"
    if type(value) is FunctionType:
        return (value.__globals__.get("__name__"), value.__code__.co_qualname) == (module, path)
    if issubclass(type(value), type):
        return (value.__module__, value.__qualname__) == (module, path)
    return type(value) is ModuleType and value.__name__ == f"{module}.{name}"
