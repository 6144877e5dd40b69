"""Extracts the source that one function needs from its module. The rest of the module is neither sent nor run.

Each name that the function uses is looked up in the running program. A plain value is sent as it is now. For any other
value, the statement that created it is sent, on its original line number, and its names are looked up in turn.
"""

from __future__ import annotations

import ast
import copy
import inspect
import linecache
import logging
import re
import symtable
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from quorate.client.functions.caller_state.object_graph import ObjectGraph
from quorate.client.functions.excerpt import Excerpt
from quorate.client.functions.library_settings import list_format_settings, list_settings
from quorate.errors import InvalidField
from quorate.guest.values import NoPlainValue, pack

_Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef
_Import = ast.Import | ast.ImportFrom
_STATELESS = (type, re.Pattern, logging.Logger)


class FunctionSource(NamedTuple):
    """The source around a function: its file's name and text, and the root directory of its imports."""

    name: str
    text: str
    folder: Path


def origin_of(function: Callable[..., object]) -> FunctionSource:
    """Read the function's source now, because the file may be edited while the program runs."""
    inner = inspect.unwrap(function)
    name = getattr(inner, "__qualname__", type(inner).__name__)
    waits = inspect.iscoroutinefunction(inner) or inspect.isgeneratorfunction(inner)
    if not inspect.isfunction(inner) or waits or not name.rpartition("<locals>.")[2].isidentifier():
        fix = "write it with def and return, outside a class"
        raise InvalidField(f"{name} is not an ordinary function", field="function", fix=fix)
    path, module = Path(inner.__code__.co_filename), inner.__globals__
    linecache.checkcache(str(path))
    text = "".join(linecache.getlines(inner.__code__.co_filename, module))
    if not text or ("_ih" not in module and not _parses(text)):
        raise InvalidField(
            f"the source code of {name} is not available", field="function", fix="define the function in a file"
        )
    if "_ih" in module:  # the cells of IPython and Jupyter, in the order in which they ran
        return FunctionSource("notebook.py", "\n".join(filter(_parses, module["_ih"])), Path.cwd())
    if not path.is_file():
        return FunctionSource("notebook.py", text, Path.cwd())
    depth = len(module["__package__"].split(".")) if module.get("__package__") else 0
    parents = path.resolve().parents
    return FunctionSource(path.name, text, parents[min(depth, len(parents) - 1)])


def _parses(text: str) -> bool:
    with suppress(SyntaxError, ValueError):
        return bool(ast.parse(text))
    return False


def excerpt_of(
    function: Callable[..., object],
    origin: FunctionSource,
    decorator: object,
    classes: Mapping[str, type] | None = None,
    further: Sequence[Any] = (),
) -> Excerpt:
    """Return the source and values that `function` needs, without `decorator`. Also include the arguments' `classes`
    (by serialized name), and `further` functions, classes and modules that the function does not name.

    Raises InvalidField for a name whose value can be neither sent nor recreated.
    """
    described: list[str] = []
    while True:
        try:
            return _Cutter(inspect.unwrap(function), origin, described).cut(decorator, classes or {}, further)
        except _CannotRecreate as instance:
            described.append(instance.args[0])


class _CannotRecreate(Exception):
    """No statement recreates the named instance in its current state, so its attributes must be sent instead."""


class _Cutter:
    def __init__(self, function: Any, origin: FunctionSource, described: list[str]) -> None:
        self._described = described  # the instances that are sent as their attributes
        self._function = function
        self._origin = origin
        self._tree = ast.parse(origin.text)
        self._module = list(_statements(self._tree))
        self._taken: list[ast.stmt] = []
        self._seen: dict[str, object] = {}
        self._values: dict[str, object] = {}
        self._made_again: dict[str, NoPlainValue] = {}
        self._imported: list[str] = []
        self._added: dict[int, str] = {}

    def cut(self, decorator: object, classes: Mapping[str, type], further: Sequence[Any]) -> Excerpt:
        name = self._function.__name__
        named = [node for node in ast.walk(self._tree) if isinstance(node, ast.FunctionDef) and node.name == name]
        if not named:
            raise InvalidField(
                f"the definition of {name} was not found in {self._origin.name}",
                field="function",
                fix="define the function in a file",
            )
        node: Any = self._find_definition(named, self._function)
        # Drop our decorator and the decorators above it, because they apply only at the client.
        ours = [place for place, above in enumerate(node.decorator_list) if self._resolve(above) is decorator]
        del node.decorator_list[: max(ours, default=-1) + 1]
        self._seen[name] = self._function
        self._take(node, self._function)
        imports = sorted({self._include_class(*pair, node) for pair in classes.items()})
        imports += [self._include_further(value) for value in further]
        for setting in list_format_settings(self._tree, self._taken, self._function.__globals__):
            self._take(setting, self._function)
        self._refuse_shared_objects()
        future = [each for each in self._module if isinstance(each, ast.ImportFrom) and each.module == "__future__"]
        text = _lay_out([*future, *sorted(self._taken, key=_place)], self._origin.text)
        objects = {name: value for name, value in self._seen.items() if name not in self._values}
        settings = list(list_settings(self._tree, self._taken, self._function.__globals__))
        return Excerpt(
            text + "".join(imports), self._values, settings, objects, self._imported, self._described, self._added
        )

    def _include_further(self, value: Any) -> str:
        """Include the statement that defines the value, or return the lines that import or define it."""
        names = self._function.__globals__
        module = value.__name__ if inspect.ismodule(value) else value.__module__
        if inspect.isfunction(value) and value.__globals__ is names and names.get(value.__name__) is not value:
            return self._copy_function(value)
        if module not in (names.get("__name__"), "__main__"):
            return f"import {module} as _module_of_an_argument\n"
        outer = getattr(value, "__qualname__", "").partition(".")[0]
        if module != names.get("__name__") or outer not in names:
            raise InvalidField(f"the job cannot find {outer or module}", field=self._function.__name__)
        self._need(outer, names[outer], self._module)
        return ""

    def _copy_function(self, function: Any) -> str:
        """Return a renamed definition of a lambda or an inner function. Its defaults are sent separately as values."""
        code = function.__code__
        nodes = [each for each in ast.walk(self._tree) if isinstance(each, ast.Lambda | ast.FunctionDef)]
        nodes = [each for each in nodes if getattr(each, "name", "<lambda>") == code.co_name]
        if Path(code.co_filename).name == self._origin.name:  # not for a notebook, whose cells each start at line 1
            nodes = [each for each in nodes if _place(each)[0] == code.co_firstlineno]
        if len(nodes) != 1:
            raise InvalidField(f"the definition of {code.co_name} was not found", field=self._function.__name__)
        name = self._added[id(function)] = f"_function_{len(self._added)}"
        bare = copy.deepcopy(nodes[0])
        bare.args.defaults = []
        bare.args.kw_defaults = [None] * len(bare.args.kwonlyargs)
        for argument in ast.walk(bare.args):
            if isinstance(argument, ast.arg):
                argument.annotation = None
        if isinstance(bare, ast.Lambda):
            text = f"{name} = {ast.unparse(bare)}\n"
        else:
            bare.name = name
            bare.decorator_list = []
            bare.returns = None
            text = f"{ast.unparse(bare)}\n"
        self._need_names(ast.parse(text).body[0], function, nodes[0])
        return text

    def _include_class(self, name: str, kind: type, node: ast.stmt) -> str:
        """Include the statement that defines an argument's class, or return the line that imports its module."""
        module, _, path = name.partition(":")
        outer, *inner = path.split(".")
        if module:
            is_there = hasattr(sys.modules.get(module), outer)
        else:
            names = self._function.__globals__
            scope = (
                self._module if outer in names and "<locals>" not in kind.__qualname__ else self._enclosing_scope(node)
            )
            if is_there := any(outer in _names_bound(each) for each in scope):
                self._need(outer, self._seen.get(outer, names.get(outer) if inner else kind), scope)
        if not is_there:
            fix = f"define it at the top of a file, as {outer}"
            raise InvalidField(
                f"the job cannot find the class {path}, which the function's arguments use",
                field=self._function.__name__,
                fix=fix,
            )
        return f"import {module} as _module_of_an_argument\n" if module else ""

    def _resolve(self, node: ast.expr) -> object:
        if isinstance(node, ast.Call):
            return self._resolve(node.func)
        if isinstance(node, ast.Attribute):
            return getattr(self._resolve(node.value), node.attr, None)
        return self._function.__globals__.get(node.id) if isinstance(node, ast.Name) else None

    def _find_definition(self, candidates: Iterable[ast.stmt], value: object) -> ast.stmt:
        """Return the statement that created `value`: the candidate on the first line of its code, or else the last."""
        code = getattr(_unwrapped(value), "__code__", None)
        line = code.co_firstlineno if code and Path(code.co_filename).name == self._origin.name else 0
        return max(candidates, key=lambda node: (_place(node)[0] == line, _place(node)))

    def _take(self, node: ast.stmt, value: object) -> None:
        if node in self._taken:
            return
        self._taken.append(node)
        self._need_names(node, value, node)

    def _need_names(self, node: ast.stmt, value: object, original: ast.AST) -> None:
        enclosed, module = _enclosed(value), self._function.__globals__
        for name in sorted(_names_used(node)):
            if name in enclosed:
                self._need(name, enclosed[name], self._enclosing_scope(original))
            elif name in module and name not in ("__file__", "__name__", "__builtins__"):
                self._need(name, module[name], self._module)

    def _enclosing_scope(self, node: ast.AST) -> list[ast.stmt]:
        """Return the statements of the functions that enclose `node`."""
        outer = (each for each in ast.walk(self._tree) if isinstance(each, _Definition) and each is not node)
        return [found for each in outer if node in ast.walk(each) for found in _statements(each)]

    def _need(self, name: str, value: object, scope: list[ast.stmt]) -> None:
        if name in self._seen:
            if _unwrapped(self._seen[name]) is not _unwrapped(value):
                raise InvalidField(
                    f"the name {name} refers to two different objects in the code that is sent with the function",
                    field=self._function.__name__,
                    fix="rename one of them",
                )
            return
        self._seen[name] = value
        try:
            pack(value, name)
        except NoPlainValue as error:
            self._recreate(name, value, scope, error)
        else:
            self._values[name] = value

    def _recreate(self, name: str, value: object, scope: list[ast.stmt], error: NoPlainValue) -> None:
        if name in self._described:
            return
        makers = [node for node in scope if name in _names_bound(node)]
        makers = makers or [node for node in scope if "*" in _names_bound(node)]
        if not makers:
            raise self._refusal(name, error, "")
        maker = self._find_definition(makers, value)
        if isinstance(maker, _Import):  # `import a.b` and `import a.c` both add to `a`
            self._imported.append(name)
            self._taken += [_narrowed(node, name) for node in makers if isinstance(node, _Import)]
            return
        if not isinstance(maker, _Definition | ast.Try):
            if len({ast.dump(node) for node in makers}) > 1:
                raise self._refusal(name, error, ", and is assigned more than once")
            if not (isinstance(value, _STATELESS) or inspect.isroutine(value)):
                self._made_again[name] = error
        self._take(maker, value)

    def _refuse_shared_objects(self) -> None:
        """Reject objects that unsent code may have changed: a trained model would silently be recreated untrained."""
        sent = {node for statement in self._taken for node in ast.walk(statement)}
        for node in ast.walk(self._tree):
            if isinstance(node, ast.Name) and node.id in self._made_again and node not in sent:
                raise self._refusal(node.id, self._made_again[node.id], f", and line {node.lineno} may change it")

    def _refusal(self, name: str, error: NoPlainValue, why: str) -> Exception:
        if ObjectGraph(self._function.__globals__).node_of(self._seen[name]).kind == "instance":
            return _CannotRecreate(name)
        fix = "create it inside the function, or pass plain values as arguments"
        return InvalidField(f"{error}{why}", field=self._function.__name__, fix=fix)


def _unwrapped(value: object) -> object:
    return inspect.unwrap(value) if callable(value) else value


def _enclosed(value: object) -> dict[str, object]:
    function, found = _unwrapped(value), {}
    if inspect.isfunction(function):
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            with suppress(ValueError):  # not assigned yet
                found[name] = cell.cell_contents
    return found


def _statements(scope: ast.AST) -> Iterator[ast.stmt]:
    """Yield a scope's definitions, imports and assignments, including nested ones. A `try` of imports is one item."""
    for node in ast.iter_child_nodes(scope):
        tries_imports = isinstance(node, ast.Try) and all(isinstance(each, _Import) for each in node.body)
        if isinstance(node, _Definition | _Import | ast.Assign | ast.AnnAssign) or tries_imports:
            assert isinstance(node, ast.stmt)
            yield node
        elif not isinstance(node, ast.expr):
            yield from _statements(node)


def _names_bound(node: ast.stmt) -> set[str]:
    if isinstance(node, _Definition):
        return {node.name}
    if isinstance(node, _Import):
        return set(map(_bound_by, node.names))
    if isinstance(node, ast.Try):
        return {name for each in _statements(node) for name in _names_bound(each)}
    return {each.id for each in ast.walk(node) if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Store)}


def _bound_by(alias: ast.alias) -> str:
    return alias.asname or alias.name.partition(".")[0]


def _narrowed(node: ast.Import | ast.ImportFrom, name: str) -> ast.stmt:
    narrow = copy.copy(node)
    narrow.names = [alias for alias in node.names if _bound_by(alias) in (name, "*")]
    return narrow


def _names_used(node: ast.stmt) -> set[str]:
    """Return the names that a statement uses from outer scopes."""
    try:
        top = symtable.symtable(ast.unparse(node), "function", "exec")
    except SyntaxError as error:
        raise InvalidField(
            error.msg,
            field="function",
            fix="return the value instead, because a job cannot change its caller's variables",
        ) from None
    names, tables = {each.get_name() for each in top.get_symbols() if each.is_referenced()}, top.get_children()
    for table in tables:
        tables += table.get_children()
        if isinstance(table, symtable.Function):
            names.update(table.get_globals())
        else:
            names.update(each.get_name() for each in table.get_symbols() if each.is_referenced() and not each.is_free())
    return names


def _place(node: ast.stmt | ast.expr) -> tuple[int, int]:
    return min(each.lineno for each in (node, *getattr(node, "decorator_list", ()))), node.col_offset


def _lay_out(statements: list[ast.stmt], text: str) -> str:
    """Join the statements, each on its original line number in `text` if possible, so that tracebacks are correct."""
    source = text.split("\n")
    lines = list[str]()
    open_block = 0
    for node in statements:
        first, indent = _place(node)
        if isinstance(node, _Definition | ast.Try):
            # Keep the indentation under `if True:`, because dedenting would change triple-quoted strings.
            head = ["if True:"] if indent not in (0, open_block) else []
            piece = head + source[first - 1 : node.end_lineno]
            first = first - len(head)
            open_block = indent
        elif len(lines) == first and isinstance(node, _Import) and lines[-1].startswith(("import ", "from ")):
            piece = [f"{lines.pop()}; {ast.unparse(node)}"]
        else:
            segment = ast.unparse(node) if isinstance(node, _Import) else ast.get_source_segment(text, node) or ""
            piece, open_block = segment.split("\n"), 0
        lines += [""] * (first - 1 - len(lines)) + piece
    return "\n".join(lines) + "\n"
