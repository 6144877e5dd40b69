"""Describes what the program has changed in its own modules, so that `guest/caller_state.py` can replay it."""

from __future__ import annotations

import ast
import functools
import inspect
import io
import itertools
import logging
import random
import re
import sys
import threading
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from enum import Enum
from fractions import Fraction
from pathlib import Path, PosixPath
from types import BuiltinMethodType, CodeType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any, NamedTuple

from quorate.client.functions.caller_state.command_line import EFFECT, list_argument_globals
from quorate.client.functions.caller_state.container_writes import follow_writes
from quorate.client.functions.caller_state.function_caches import Entry, list_entries, may_read_input
from quorate.client.functions.caller_state.module_imports import ModuleImports
from quorate.client.functions.caller_state.name_usage import Reach, Usage, usage_of, whole_usage_of
from quorate.client.functions.caller_state.object_graph import (
    ATOMS,
    Node,
    ObjectGraph,
    Step,
    is_same,
    is_special,
    list_own_modules,
)
from quorate.client.functions.caller_state.unseen_changes import (
    PossibleChanges,
    compile_source,
    list_running_code,
    read_source,
    top_level_usage,
)
from quorate.client.functions.excerpt import Excerpt
from quorate.guest.object_digest import digest_of
from quorate.guest.values import NoPlainValue, pack
from quorate.model.demands import UNSENT_STATE
from quorate.model.job import INPUT_BYTES_MAX
from quorate.scripts.languages.python.script import Script, read_script

VALUE_BYTES_MAX = INPUT_BYTES_MAX // 2
_HOME = ""
"""The name of the function's own module in a path."""
_ABSENT = object()
_COUNT = re.compile(r"count\(([-\d, ]+)\)")
_LOCKS = (type(threading.Lock()), type(threading.RLock()))
_REPLACED = ("changed", "replaced")
_RANDOM_GENERATORS = ("Random", "RandomState", "default_rng", "Generator")

ObjectPath = tuple[Any, ...]
Change = tuple[str, Any, int | None]


class ModuleSnapshot:
    """The user's modules when the function was decorated, and the code that may have run by then."""

    def __init__(self, function: Callable[..., object], source: str) -> None:
        self.function: Any = inspect.unwrap(function)
        self.source = source
        self.graph = ObjectGraph(self.function.__globals__)
        self.graph.record_all(self.function)
        self.earlier = list_running_code(self.function)
        if "_ih" in self.function.__globals__:  # earlier notebook cells are no longer on the stack
            self.earlier.append(top_level_usage(source))

    def list_running_modules(self) -> set[str]:
        """Return the names of the modules whose code was on the stack at the snapshot, or is on it now."""
        usages = [*self.earlier, *list_running_code(self.function)]
        files = {code.co_filename for usage in usages for code in usage.running}
        modules = list_own_modules().items()
        return {
            name for name, each in modules if each.__file__ in files and vars(each) is not self.function.__globals__
        }

    def lacks_cell_of(self, values: Collection[object]) -> bool:
        """Return whether a later cell of a notebook has defined one of these functions or classes."""
        names = self.function.__globals__
        made: list[Any] = [inspect.unwrap(value) for value in values if type(value) is FunctionType]
        made += [value for value in values if issubclass(type(value), type)]
        is_later = (each.__module__ == names.get("__name__") and id(each) not in self.graph.nodes for each in made)
        return "_ih" in names and any(is_later)


class SentModules(NamedTuple):
    """The user's modules that are sent: the names of those that this program has imported, and the others' sources."""

    imported: set[str]
    sources: list[bytes]


def list_sent_modules(script: Script) -> SentModules:
    loaded = {name: Path(module.__file__ or "").resolve() for name, module in list_own_modules().items()}
    loaded.pop("__main__", None)
    if not loaded:
        return SentModules(set(), [])
    found = read_script(script, (), lambda line: None).sources.own.found
    sources = {module.local.resolve(): module.source for path, module in found.items() if path != script.path}
    imported = {name for name, file in loaded.items() if file in sources}
    return SentModules(imported, [source for file, source in sources.items() if file not in loaded.values()])


class StateChanges:
    """Compares the modules that are `sent`, and the objects that the `excerpt` defines, with the snapshot.

    `missing` lists the functions and classes that a change refers to and the job lacks. Those whose ids are in
    `refused` cannot be added. `notes` say what becomes of caches. `differences` has a message and a fix for each value
    that is known to be another in the job. With `allows_unsent`, its own objects replace unsendable ones.
    """

    def __init__(
        self,
        snapshot: ModuleSnapshot,
        excerpt: Excerpt,
        sent: SentModules,
        folder: Path,
        refused: set[int],
        *,
        allows_unsent: bool,
    ) -> None:
        self.missing: list[Any] = []
        self.notes: list[str] = []
        self.differences: list[tuple[str, str]] = []
        self._snapshot = snapshot
        self._excerpt = excerpt
        self._folder = str(folder)
        self._refused = refused
        self._allows_unsent = allows_unsent
        self._globals = snapshot.function.__globals__
        self._now = ObjectGraph(self._globals)
        self._table: list[tuple[str, Any, str]] = []
        self._numbers: dict[int, int] = {}
        self._unsendable: set[int] = set()
        self._paths: dict[int, list[ObjectPath]] = defaultdict(list)
        self._doubted: dict[tuple[int, Step], str] = {}
        self._seen: dict[int, Node] = {}
        self._changed_caches: set[int] = set()
        self._entries: dict[int, list[Entry]] = {}
        self._modules = {name: module for name, module in self._now.modules.items() if name in sent.imported}
        imports = ModuleImports(self._now.modules)
        self._importers = imports.list_importers(self._modules)
        program = imports.list_program(
            self._importers | snapshot.list_running_modules(), self._globals, snapshot.source
        )
        self._program = {name: module for name, module in self._now.modules.items() if name in program}
        self._home = self._build_home_node(excerpt.objects)
        roots = [self._home, *map(self._now.node_of, self._program.values())]
        usages = [Usage(names=set(excerpt.objects)), usage_of(snapshot.function.__code__)]
        usages += [whole_usage_of(compile_source(source)) for source in sent.sources]
        self._wanted = Reach(usages, roots, self._now.node_of)
        self._find_paths()
        self._is_seeded = self._find_random_generators()
        caches = [node for node in self._seen.values() if node.kind == "fixed" and self._now.node_of(node.value).keys]
        caches = [node for node in caches if self._has_modified_entry(node) or self._is_stale_cache(node, roots)]
        caches = [node for node in caches if self._choose_entries(node, roots)]
        self._changed_caches = {id(node.value) for node in caches}
        results = [self._now.node_of(entry[2]) for node in caches for entry in self._entries[id(node.value)]]
        if instances := [node for node in results if node.kind == "instance"]:
            self._wanted = Reach(usages, [*roots, *instances], self._now.node_of)

    def pack(self) -> bytes:
        """Return the serialized changes for the job, or empty bytes if there are none."""
        edits = [edit for node in self._seen.values() if (edit := self._edit(node))]
        if sys.argv[1:]:
            self._find_argument_globals()
        changes = self._rebound_imports()
        caches = [name for name, value in self._excerpt.objects.items() if id(value) in self._changed_caches]
        for name in [*self._excerpt.described, *caches]:
            step = ("attribute", name)
            changes.append((*step, self._describe(self._excerpt.objects[name], (_HOME, step))))
        if changes:
            edits.append((self._add("at", [(_HOME,)]), False, changes))
        return pack(({_HOME, *self._modules}, self._table, edits)) if edits else b""

    def _find_argument_globals(self) -> None:
        """Add a difference for each used global that the job's import would compute from an empty command line."""
        for name, module in self._modules.items():
            for member in sorted(list_argument_globals(read_source(module))):
                is_read = (id(module), ("attribute", member)) in self._wanted.slots
                value = vars(module).get(member)
                if member == EFFECT:
                    message = f"importing {name} passes on your command line, which does not reach the job"
                    self.differences.append((message, "pass those values to the function as arguments"))
                elif is_read or (type(value) not in ATOMS and id(value) in self._wanted.objects):
                    message = f"{name}.{member} comes from your command line, which does not reach the job"
                    self.differences.append((message, "pass its value to the function as an argument"))

    # What the job makes itself ----------------------------------------------------------------------------------------

    def _build_home_node(self, names: Mapping[str, object]) -> Node:
        module = ModuleType(self._globals.get("__name__", ""))
        return Node(module, "module", {("attribute", name): value for name, value in names.items()})

    def _old(self, value: Any) -> Node | None:
        """Return the object's node in the snapshot, or None if it has none or the module was reloaded since."""
        node = self._snapshot.graph.nodes.get(id(value))
        return None if node and node.kind == "module" and node.keys[0] is not value.__spec__ else node

    def _before(self, value: Any) -> Node:
        return self._old(value) or self._now.node_of(value)

    def _find_paths(self) -> None:
        """Find the objects that the job's own imports create, and their parts that may have changed unobserved."""
        others = {*self._excerpt.imported, *self._excerpt.described}
        made = {name: value for name, value in self._excerpt.objects.items() if name not in others}
        starts: list[tuple[ObjectPath, object, int]]
        starts = [((name,), module, id(module)) for name, module in self._modules.items()]
        starts += [((_HOME, ("attribute", name)), value, id(self._home.value)) for name, value in made.items()]
        doubts = functools.cache(self._find_doubts)
        for start, root, module in starts:
            pending: deque[tuple[ObjectPath, Any]] = deque([(start, root)])
            visited = set()
            while pending:
                path, value = pending.popleft()
                is_other_module = issubclass(type(value), ModuleType) and len(path) > 1
                if type(value) in ATOMS or id(value) in visited or is_other_module:
                    continue
                visited.add(id(value))
                self._paths[id(value)].append(path)
                node = self._seen[id(value)] = self._before(value)
                doubt = doubts(self._old(value) is None)
                # A class that this module only imports was not computed by it.
                is_foreign = node.kind in ("class", "function") and value.__module__ != (
                    start[0] or self._home.value.__name__
                )
                is_derived = module in doubt.derived and not is_foreign
                self._classify_parts(node, doubt, is_derived)
                trusted = (step for step in node.parts if self._doubted.get((id(value), step)) not in _REPLACED)
                pending.extend(((*path, step), node.parts[step]) for step in trusted)

    def _classify_parts(self, node: Node, doubts: PossibleChanges, is_derived: bool) -> None:
        for step in node.parts:
            if verdict := doubts.classify(node, step, is_derived):
                self._doubted[id(node.value), step] = verdict
                if verdict == "modified":
                    self._doubted[id(node.parts[step]), ("content", None)] = verdict
        for name in doubts.deleted if doubts.has_reached(node) and node.kind in ("module", "class", "instance") else ():
            self._doubted.setdefault((id(node.value), ("attribute", name)), "deleted")
            self._doubted[id(node.value), ("content", None)] = "modified"

    def _find_doubts(self, is_late: bool) -> PossibleChanges:
        """Find the changes that the snapshot missed. If `is_late`, assume that the whole program may have run."""
        # The job does not import these, so it lacks whatever their import has done to its modules.
        others = self._importers - self._modules.keys()
        if not is_late:  # the snapshot reveals the effects of later imports
            others &= self._snapshot.graph.modules.keys() - {"__main__"}
        earlier = [top_level_usage(read_source(self._program[name])) for name in others] + self._snapshot.earlier
        if is_late:
            earlier += [top_level_usage(self._snapshot.source), *list_running_code(self._snapshot.function)]
        known = self._snapshot.graph.nodes
        names = {name: value for name, value in self._globals.items() if callable(value) or id(value) in known}
        roots = [self._build_home_node(names), *map(self._before, self._program.values())]
        sources = {id(module): read_source(module) for module in self._modules.values()}
        return PossibleChanges(earlier, roots, self._before, {**sources, id(self._home.value): self._excerpt.text})

    def _list_functions(self) -> list[FunctionType]:
        functions = [node.value for node in self._snapshot.graph.nodes.values() if node.kind == "function"]
        namespaces = {id(self._globals), *(id(vars(module)) for module in self._program.values())}
        functions = [function for function in functions if id(function.__globals__) in namespaces]
        return functions + [value for value in self._globals.values() if type(value) is FunctionType]

    @functools.cached_property
    def _outside(self) -> Usage:
        """The usage of the user's code that the function does not call."""
        usage = Usage()
        for source in [self._snapshot.source, *map(read_source, self._program.values())]:
            usage.add(top_level_usage(source))
        for function in self._list_functions():
            if id(function) not in self._wanted.objects:
                usage.add(usage_of(function.__code__))
        return usage

    @functools.cached_property
    def _written_outside(self) -> Collection[str]:
        return follow_writes(self._outside.writes, self._outside.flows)

    def _find_random_generators(self) -> dict[int, bool]:
        """Return by id whether a module's random generator is known to be seeded. Otherwise the job uses its own."""
        generators: dict[int, set[str]] = defaultdict(set)
        for node in self._seen.values():  # a generator that may have been replaced has no path of its own
            for step, part in node.parts.items():
                if _is_random_generator(part):
                    generators[id(part)].add(step[1])
        has_seed: dict[str, bool] = {}
        for module in self._modules.values() if generators else ():
            for name, made in _list_made_generators(read_source(module)):
                has_seed[name] = has_seed.get(name, True) and self._is_seed(made, module)
        found = {}
        for key, names in generators.items():
            sets_state = "bit_generator" in self._outside.names and "state" in self._outside.stored
            found[key] = sets_state or any(has_seed.get(name) or name in self._written_outside for name in names)
        return found

    def _is_seed(self, expression: ast.expr, module: ModuleType) -> bool:
        """Return whether the expression is known not to be None, or is a call with such an argument."""
        if isinstance(expression, ast.Call):
            arguments = [*expression.args, *(keyword.value for keyword in expression.keywords)]
            return any(self._is_seed(argument, module) for argument in arguments)
        if isinstance(expression, ast.Name | ast.Attribute):
            value: object = module
            for name in ast.unparse(expression).split("."):
                value = None if type(value) in ATOMS else self._before(value).parts.get(("attribute", name))
            return value is not None
        if isinstance(expression, ast.Constant):
            return expression.value is not None
        return isinstance(expression, ast.BinOp | ast.List | ast.Tuple)

    def _has_modified_entry(self, cache: Node) -> bool:
        """Return whether the program may have changed a result that the cache holds, as `settings().rate = 4` does."""
        entries = list_entries(cache.value)
        pending = [entry[2] for entry in entries or () if type(entry[2]) not in ATOMS]
        names = {getattr(cache.value, "__name__", ""), *(path[-1][1] for path in self._paths[id(cache.value)])}
        usage = Usage()
        usage.add(self._outside)
        usage.add(self._wanted.usage)
        if (pending or entries is None) and not names.isdisjoint(follow_writes(usage.writes, usage.flows)):
            return True
        written = follow_writes(usage.attribute_writes, usage.flows)
        stored = {attribute for name in names for attribute in written.get(name, ())}
        seen = set()
        for value in pending:
            if type(value) not in ATOMS and id(value) not in seen and id(value) not in self._seen:
                seen.add(id(value))
                node = self._now.node_of(value)
                if node.kind == "instance" and any(name in stored for _, name in node.parts):
                    return True
                pending += node.parts.values()
        return entries is None and bool(stored)

    def _choose_entries(self, cache: Node, roots: list[Node]) -> list[Entry]:
        """Return the cache entries to send. If they may hold input such as a token, send only modified ones."""
        entries = list_entries(cache.value)
        chosen = entries or []
        reason = "its entries are too many or cannot be read"
        if chosen and may_read_input(Reach([], [*roots, cache], self._now.node_of)):
            reason = "the function may read input from your machine"
            is_modified = self._has_modified_entry(cache)
            chosen = [entry for entry in chosen if is_modified and type(entry[2]) not in ATOMS]
        if (entries is None or len(chosen) < len(entries)) and id(cache.value) in self._wanted.objects:
            name = _name(self._paths[id(cache.value)][0])
            message = f"the job computes the cached results of {name} again, because {reason}"
            if entries is None and self._is_stale_cache(cache, roots):
                fix = f"call {name}.cache_clear() before the job"
                self.differences.append((f"{message}, and a value that they depend on has changed", fix))
            else:
                self.notes.append(message)
        self._entries[id(cache.value)] = chosen
        return chosen

    def _is_stale_cache(self, old: Node, roots: list[Node]) -> bool:
        """Return whether the entries of a `functools.cache` may be older than a value from which they are computed."""
        reach = Reach([], [*roots, old], self._now.node_of)
        # Changes by the cached function itself, such as a call counter, do not make the entries stale.
        own = {*reach.usage.stored, *follow_writes(reach.usage.writes, reach.usage.flows)}
        for owner, step in reach.slots:
            if owner not in self._seen or self._seen[owner].kind in ("dict", "list") or step[1] in own:
                continue
            value = reach.objects[owner].parts[step]
            if not is_same(self._seen[owner].parts.get(step, _ABSENT), value):
                return True
            if self._has_other_content(value, reach):
                return True
            # A cache that was empty in the snapshot is newer than all changes before it.
            if old.keys and self._doubted.get((owner, step)) == "changed":
                return True
            if old.keys and self._doubted.keys() & {(owner, step), (id(value), ("content", None))}:
                name = _name(self._paths[id(old.value)][0])
                message = f"{_name(self._paths[owner][0], step)} may have changed since your program filled {name}"
                self.differences.append((message, f"call {name}.cache_clear() before the job"))
        return False

    def _has_other_content(self, value: Any, reach: Reach) -> bool:
        """Return whether the parts of a container that are in reach have changed since the snapshot."""
        pending = [value]
        for each in pending:
            old, new = self._old(each), reach.objects.get(id(each))
            if old and new and old.kind == "leaf" and self._has_leaf_changed(old, new):
                return True
            if old and new and old.kind in ("dict", "list"):
                steps = [step for step in new.parts if (id(each), step) in reach.slots]
                is_resized = reach.is_whole(new) and len(old.parts) != len(new.parts)
                if is_resized or not all(is_same(old.parts.get(step, _ABSENT), new.parts[step]) for step in steps):
                    return True
                pending += [new.parts[step] for step in steps if not any(new.parts[step] is seen for seen in pending)]
        return False

    def _has_leaf_changed(self, old: Node, new: Node) -> bool:
        if old.kind != new.kind:
            return True
        is_unseeded = self._is_seeded.get(id(old.value)) is False
        return old.digest != new.digest and not is_unseeded

    def _is_kept(self, value: Any) -> bool:
        """Return whether the job's own object, after the edits, can be used in place of this one."""
        if id(value) not in self._seen or id(value) in self._changed_caches:
            return False
        old, new = self._seen[id(value)], self._now.node_of(value)
        if old.kind == "leaf" or new.kind == "leaf":
            return not self._has_leaf_changed(old, new)
        if old.kind == "fixed":
            return not self._changed_steps(old, new)
        # If the function does not use a container, not even its keys are sent.
        if old.kind in ("dict", "list") and id(value) not in self._wanted.objects:
            return not self._is_refilled(old, new, is_deep=False)
        return True

    def _changed_steps(self, old: Node, new: Node, *, is_deep: bool = True) -> list[Step]:
        def is_changed(step: Step) -> bool:
            value = new.parts[step]
            if step not in old.parts or not is_same(old.parts[step], value):
                return True
            if self._doubted.get((id(old.value), step)) in _REPLACED:
                return True
            is_skipped = not is_deep and id(value) in self._seen and self._seen[id(value)].kind in ("dict", "list")
            return id(value) in self._seen and not is_skipped and not self._is_kept(value)

        return [*filter(is_changed, new.parts), *(step for step in old.parts if step not in new.parts)]

    def _is_refilled(self, old: Node, new: Node, *, is_deep: bool = True) -> bool:
        if old.kind not in ("dict", "list"):
            return False
        has_same_keys = len(old.keys) == len(new.keys) and all(map(is_same, old.keys, new.keys))
        is_doubted = (id(old.value), ("content", None)) in self._doubted
        return is_doubted or not has_same_keys or bool(self._changed_steps(old, new, is_deep=is_deep))

    # Edits ------------------------------------------------------------------------------------------------------------

    def _edit(self, old: Node) -> tuple[int, bool, list[Change]] | None:
        if old.kind in ("leaf", "fixed") or not self._is_kept(old.value):
            return None
        new = self._now.node_of(old.value)
        path = self._paths[id(old.value)][0]
        changed = set(self._changed_steps(old, new))
        is_refilled = self._is_refilled(old, new)
        if is_refilled and id(old.value) not in self._wanted.objects:
            return None  # only an inner container has changed, and it gets its own edit or placeholder
        changes: list[Change] = []
        for place, (step, value) in enumerate(new.parts.items()):
            if step in changed:
                notes_before = len(self.notes)
                number = self._describe_part(new, step, path)
                was_empty = old.parts.get(step) is None or self._doubted.get((id(old.value), step)) in _REPLACED
                if number in self._unsendable and was_empty and (cache := self._name_cache(old, step, path)):
                    message = f"what your program has cached in {cache} cannot travel, so the job makes its own"
                    self.notes[notes_before:] = [message]
                    continue
            elif is_refilled and step[0] != "attribute":
                number = self._refer((*path, step)) if type(value) in ATOMS else self._describe(value, (*path, step))
            else:
                continue
            changes.append(self._change(new, place, step, number, path))
        gone = [step for step in old.parts if step not in new.parts and step[0] == "attribute"]
        if (id(old.value), ("content", None)) in self._doubted:
            deleted = (
                step for (owner, step), why in self._doubted.items() if (owner, why) == (id(old.value), "deleted")
            )
            gone += sorted(step for step in deleted if step not in new.parts)
        changes += [(*step, None) for step in gone]
        return (self._describe(old.value, path), is_refilled, changes) if changes or is_refilled else None

    def _name_cache(self, owner: Node, step: Step, path: ObjectPath) -> str | None:
        """Return the part's name if only code that the function calls fills it, so the job can fill it too."""
        is_attribute = owner.kind in ("module", "class", "instance")
        name = step[1] if is_attribute else path[-1][1]
        if not (is_attribute or len(path) == 2) or name not in self._wanted.usage.cached:
            return None
        for function in self._list_functions():
            usage = usage_of(function.__code__)
            if name in usage.assigned or (name in usage.cached and id(function) not in self._wanted.objects):
                return None
        # The snapshot lacks the functions of a module whose import had not ended yet.
        modules = [compile_source(read_source(module)) for module in self._program.values()]
        usages = [whole_usage_of(code) for module in modules for code in module.co_consts if type(code) is CodeType]
        if any(name in usage.assigned for usage in [top_level_usage(self._snapshot.source), *usages]):
            return None
        return _name(path, step) if is_attribute else _name(path)

    def _rebound_imports(self) -> list[Change]:
        """Return changes for names from `from m import x` whose object may differ from what the job would import."""
        changes: list[Change] = []
        functions = (value for value in self._globals.values() if type(value) is FunctionType)
        stored = {name for function in functions for name in usage_of(function.__code__).stored}
        for name in self._excerpt.imported:
            value = self._excerpt.objects[name]
            step = ("attribute", name)
            owners = [module for module in self._modules.values() if step in self._before(module).parts]
            verdicts = {self._doubted.get((id(module), step)) for module in owners} - {None}
            is_replaced = any(self._before(module).parts[step] is not value for module in owners)
            is_modified = id(value) in self._seen and not self._is_kept(value)
            if name in stored or verdicts or is_replaced or is_modified:
                is_doubted = bool(verdicts) and "changed" not in verdicts
                changes.append((*step, self._describe(value, (_HOME, step), is_doubted=is_doubted)))
        return changes

    def _change(self, owner: Node, place: int, step: Step, number: int, path: ObjectPath) -> Change:
        if step[0] in ("item", "position"):
            return "item", self._describe(owner.keys[place], path), number
        return *step, number

    # The table of objects ---------------------------------------------------------------------------------------------

    def _add(self, kind: str, details: object, message: str = "") -> int:
        self._table.append((kind, details, message))
        return len(self._table) - 1

    def _refer(self, path: ObjectPath) -> int:
        return self._add("at", [path], _explain(path, "the job's own import does not make it"))

    def _describe_part(self, owner: Node, step: Step, path: ObjectPath, *, is_doubted: bool = False) -> int:
        value = owner.parts[step]
        path = (*path, step)
        is_doubted = is_doubted or self._doubted.get((id(owner.value), step)) == "replaced"
        if old := self._old(owner.value):  # a change since the snapshot is certain
            is_doubted = is_doubted and step in old.parts and is_same(old.parts[step], value)
        is_used = (id(owner.value), step) in self._wanted.slots
        if id(owner.value) not in self._wanted.objects and id(owner.value) not in self._seen:
            is_used = True  # the owner is a key or a constructor argument, and is sent whole
        # The placeholder for an unsent value cannot detect `is None` or `is True`, or serve as a function's defaults.
        if is_used or is_special(step[1]) or value is None or type(value) is bool or self._is_kept(value):
            return self._describe(value, path, is_doubted=is_doubted)
        return self._add("unsent", None, _explain(path, "it was not sent", "refer to it by name in the function"))

    def _describe(self, value: Any, path: ObjectPath, *, is_doubted: bool = False) -> int:
        """Return the value's index in the table. With `is_doubted`, the job may have an equal value at `path`."""
        if type(value) in ATOMS:
            number = self._describe_plain(value, path)
            is_compared = is_doubted and number in self._unsendable
            return self._describe_doubted(value, path, number) if is_compared else number
        if id(value) in self._numbers:
            return self._numbers[id(value)]
        node = self._now.node_of(value)
        if self._is_kept(value):
            number = self._add("at", self._paths[id(value)], _explain(path, "the job's own import does not make it"))
            return self._numbers.setdefault(id(value), number)
        number = self._numbers[id(value)] = self._add("unsent", None)
        if id(value) in self._changed_caches:
            self._table[number] = self._describe_cache(value, path)
            return number
        if (old := self._old(value)) and old.kind == "leaf" and self._has_leaf_changed(old, node):
            is_doubted = False
        built = self._describe_new(node, path, is_doubted) if len(path) < 40 else None
        message = _explain(path, f"a value of the type {type(value).__name__} cannot travel")
        message += f"; with allow=[{UNSENT_STATE!r}], the job uses what its own import makes"
        if built is not None:
            self._table[number] = self._table[built][0], self._table[built][1], self._table[built][2] or message
        else:
            self._table[number] = "unsent", None, message
        if built is None or not self._unsendable.isdisjoint(range(number, len(self._table))):
            self._unsendable.add(number)
        is_sent = self._table[number][0] != "unsent"
        if not is_sent and self._is_replaceable(value, is_doubted=is_doubted):
            self._numbers[id(value)] = self._describe_own(value, path, number)
        elif not is_sent and self._allows_unsent:
            self.notes.append(f"{_name(path)} cannot travel, so the job uses its own, as you have allowed")
            self._numbers[id(value)] = self._describe_own(value, path, number)
        elif is_doubted:
            self._numbers[id(value)] = self._describe_doubted(value, path, number)
        return self._numbers[id(value)]

    def _is_replaceable(self, value: Any, *, is_doubted: bool) -> bool:
        """Return whether the job may use its own object in place of one that cannot be sent, however they differ."""
        is_unseeded = _is_random_generator(value) and not self._is_seeded.get(id(value))
        return _is_log(value) or (is_doubted and (is_unseeded or type(value) in _LOCKS))

    def _describe_doubted(self, value: Any, path: ObjectPath, number: int) -> int:
        """Let the job use its own object if that is equal to the value, and otherwise what `number` describes."""
        is_sent = self._table[number][0] != "unsent"
        details = (self._refer(path), b"" if is_sent else digest_of(value), number if is_sent else None)
        message = self._table[number][2].replace("which your program has changed", "which differs from the job's own")
        wrapper = self._add("equal", details, message)
        self._unsendable.update([wrapper] if number in self._unsendable else [])
        return wrapper

    def _describe_cache(self, cache: Any, path: ObjectPath) -> tuple[str, Any, str]:
        name = _name(path)
        message = f"the cached results of {name} cannot travel; fix: call {name}.cache_clear() before the job"
        entries = self._entries[id(cache)]
        described = [[self._describe(part, (*path, ("result", None))) for part in entry] for entry in entries]
        sendable = [numbers for numbers in described if self._unsendable.isdisjoint(numbers)]
        if sendable:
            self.notes.append(f"the results that your program has cached in {name} are sent to the job")
        if len(sendable) < len(described):
            self.notes.append(f"what your program has cached in {name} cannot travel, so the job makes its own")
        return "cache", (self._add("at", self._paths[id(cache)]), sendable), message

    def _describe_random(self, value: Any, path: ObjectPath) -> int | None:
        """Describe a random generator with its present state."""
        kind = type(value)
        if kind is random.Random:
            return self._add("generator", self._describe_plain(("Random", value.getstate(), None), path))
        if not _is_random_generator(value):
            return None
        is_legacy = kind.__name__ == "RandomState"
        state = value.get_state(legacy=False) if is_legacy else value.bit_generator.state
        seeds = None if is_legacy else getattr(value.bit_generator.seed_seq, "state", None)  # `spawn` uses them
        return self._add("generator", self._describe_plain((kind.__name__, state, seeds), path))

    def _describe_own(self, value: Any, path: ObjectPath, unsent: int) -> int:
        """Let the job use its own object for an unsendable one."""
        number = self._add("fallback", (self._refer(path), type(value).__name__), self._table[unsent][2])
        self._unsendable.add(number)
        return number

    def _describe_plain(self, value: Any, path: ObjectPath) -> int:
        """Describe a plain value, or raise NoPlainValue. A path in the program's directory maps to the job's file."""
        if type(value) in (str, PosixPath) and f"{value}/".startswith(f"{self._folder}/"):
            text = self._add("file", str(value).removeprefix(self._folder))
            return text if type(value) is str else self._add("call", [self._add("named", ("pathlib", ["Path"])), text])
        packed = pack(value)
        if len(packed) <= VALUE_BYTES_MAX:
            return self._add("value", packed, _explain(path, "the job's runtime cannot read it"))
        number = self._add("unsent", None, _explain(path, f"it has {len(packed):,} bytes", "put it into data="))
        self._unsendable.add(number)
        return number

    def _describe_new(self, node: Node, path: ObjectPath, is_doubted: bool) -> int | None:
        value = node.value
        if node.kind == "leaf":
            with suppress(NoPlainValue):
                return self._describe_plain(value, path)
        # The calls of a map would all draw the same numbers from a generator that is only suspected of having a seed.
        if node.kind == "leaf" and (not is_doubted or self._is_seeded.get(id(value))):
            with suppress(NoPlainValue):
                if (number := self._describe_random(value, path)) is not None:
                    return number
        if (named := self._describe_named(value)) is not None:
            return named
        if type(value) is FunctionType:
            if id(value) not in self._excerpt.added:
                self._request_definition(value)
                return None
            maker = self._add("named", (_HOME, [self._excerpt.added[id(value)]]))
        elif call := _find_constructor(node):
            numbers = [self._describe(each, path, is_doubted=is_doubted and each is not call[0]) for each in call]
            maker = self._add("call", numbers)
        else:
            return None
        if node.kind in ("leaf", "fixed"):
            return maker
        changes = []
        for place, step in enumerate(node.parts):
            number = self._describe_part(node, step, path, is_doubted=is_doubted)
            changes.append(self._change(node, place, step, number, path))
        return self._add("new", (maker, changes))

    def _describe_named(self, value: Any) -> int | None:
        """Describe a module, class or function by the name under which the job can import it."""
        if issubclass(type(value), ModuleType):
            module, names = value.__name__, []
        elif callable(value) and isinstance(getattr(value, "__qualname__", None), str):
            module, names = getattr(value, "__module__", None) or "builtins", value.__qualname__.split(".")
        else:
            return None
        is_home = module == self._globals.get("__name__")
        found = SimpleNamespace(**self._globals) if is_home else sys.modules.get(module)
        if functools.reduce(lambda owner, name: getattr(owner, name, None), names, found) is not value:
            return None
        is_lacking = not set(names[:1]) & self._excerpt.objects.keys() if is_home else module in self._now.modules
        if is_lacking and module not in self._modules:
            self._request_definition(value)
            return None
        return self._add("named", (_HOME if is_home else module, names))

    def _request_definition(self, value: Any) -> None:
        if id(value) not in self._refused:
            self.missing.append(value)


def _is_random_generator(value: Any) -> bool:
    kind = type(value)
    is_of_numpy = kind.__name__ in ("Generator", "RandomState") and kind.__module__.startswith("numpy.random.")
    return kind is random.Random or is_of_numpy


def _list_made_generators(source: str) -> list[tuple[str, ast.Call]]:
    """Return each variable or attribute to which the source assigns a new random generator, with that call."""
    found: list[tuple[str, ast.Call]] = []
    with suppress(SyntaxError, ValueError):
        for node in ast.walk(ast.parse(source)):
            match node:
                case ast.Assign([target], ast.Call() as made) | ast.AnnAssign(target, _, ast.Call() as made):
                    found.append((ast.unparse(target).rpartition(".")[2], made))
    return [(name, made) for name, made in found if ast.unparse(made.func).rpartition(".")[2] in _RANDOM_GENERATORS]


def _is_log(value: Any) -> bool:
    """Return whether the value only receives output, so that the job's own copy gives the same results."""
    is_file = isinstance(value, io.TextIOWrapper) and not value.closed
    return isinstance(value, logging.Handler) or (is_file and not value.readable())


def _find_constructor(node: Node) -> tuple[Any, ...]:
    """Return a callable and its arguments, which make the object without its parts. None of the user's code runs."""
    value = node.value
    kind = type(value)
    if issubclass(kind, Enum):
        return kind, value._value_
    if node.kind == "instance":
        return (kind,) if kind is SimpleNamespace else (object.__new__, kind)
    if issubclass(kind, tuple) and node.kind == "fixed":
        return tuple.__new__, kind, list(value)
    if kind in (dict, list, OrderedDict, Counter) and node.kind != "leaf":
        return (kind,)
    if kind is itertools.count and (found := _COUNT.match(repr(value))):  # only its repr shows the current count
        return kind, *map(int, found[1].split(","))
    is_plain_method = kind is MethodType and getattr(value.__self__, value.__name__, None) == value
    recipes: dict[type, Callable[[], tuple[Any, ...]]] = {
        defaultdict: lambda: (kind, value.default_factory) if node.kind == "dict" else (),
        deque: lambda: (kind, (), value.maxlen) if node.kind == "list" else (),
        staticmethod: lambda: (kind, value.__func__),
        classmethod: lambda: (kind, value.__func__),
        property: lambda: (kind, value.fget, value.fset, value.fdel),
        MethodType: lambda: (getattr, value.__self__, value.__name__) if is_plain_method else (),
        BuiltinMethodType: lambda: (getattr, value.__self__, value.__name__),
        Fraction: lambda: (kind, value.numerator, value.denominator),
        re.Pattern: lambda: (re.compile, value.pattern, value.flags),
        logging.Logger: lambda: (logging.getLogger, value.name),
        logging.LoggerAdapter: lambda: (kind, value.logger, value.extra),
    }
    return recipes[kind]() if kind in recipes else ()


def _explain(path: ObjectPath, reason: str, fix: str = "create it inside the function, or pass plain values") -> str:
    return f"the function reads {_name(path)}, which your program has changed, but {reason}; fix: {fix}"


def _name(path: ObjectPath, *further: Step) -> str:
    module, *steps = path
    forms = {"attribute": ".{}", "result": "()"}
    name: str = module + "".join(forms.get(kind, "[{!r}]").format(key) for kind, key in [*steps, *further])
    return name.lstrip(".")[:200]
