"""An abstract interpreter that traces a script without running it, and records how the script uses files.

It tracks strings, paths, small numbers and lists of them through variables, functions, objects and the user's own
modules. Every other value is UNKNOWN. A file use is "sure" unless it depends on an unknown condition. The analysis may
miss a file, because the real run records missing files, but it must never report an unused file as surely used.
"""

from __future__ import annotations

import ast
import operator
import posixpath
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from quorate.errors import BadScript
from quorate.scripts.languages.python import file_calls
from quorate.scripts.languages.python.abstract_argparse import ScriptParser, converted
from quorate.scripts.languages.python.abstract_values import (
    ITEMS_MAX,
    Bindings,
    Foreign,
    OwnFunction,
    Several,
    bounded,
    builtin_result,
    combined,
    forget,
    held,
    item_of,
    merge_branches,
    truth_of,
)
from quorate.scripts.languages.python.file_calls import (
    ANY,
    RESOURCE_CALL,
    UNKNOWN,
    PathText,
    PathUse,
    is_known,
    resource_of,
    text_of,
)

STEPS_MAX = 30_000
DEPTH_MAX = 8
_COMPARISONS: Mapping[type, Callable[[Any, Any], Any]] = {
    **dict.fromkeys((ast.Eq, ast.Is), operator.eq),
    **dict.fromkeys((ast.NotEq, ast.IsNot), operator.ne),
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
    ast.In: lambda item, items: item in items,
    ast.NotIn: lambda item, items: item not in items,
}


class Scene(NamedTuple):
    """The environment in which a script is interpreted.

    `sources` holds the script and its modules by job path, and `file_of` maps such a path to its `__file__`. `answer`
    predicts a check such as `os.path.exists` from the function's name, the path and the uses so far, or returns None.
    """

    sources: Mapping[str, bytes]
    file_of: Callable[[str], str]
    argv: Sequence[str]
    environment: Mapping[str, str]
    answer: Callable[[str, str, Sequence[PathUse]], bool | None]


class _Leave(Exception):
    """Raised to skip the rest of a block, as `return`, `raise`, `break` and `continue` do."""

    def __init__(self, how: type, value: Any = None) -> None:
        self.how = how
        self.value = value


class _TooLong(Exception):
    pass


def file_uses(scene: Scene, script: str, function: str = "", calls: Sequence[Any] = ()) -> list[PathUse]:
    """Interpret the script, and return its uses of files.

    If `function` is given, also interpret calls to that function of the script. `calls[0]` then holds its globals, and
    each further item holds the positional and keyword arguments of one call.
    """
    interpreter = _Interpreter(scene)
    with suppress(_TooLong, RecursionError):
        interpreter.whole(script, function, calls)
    return interpreter.uses


class _Interpreter:
    def __init__(self, scene: Scene) -> None:
        self.uses: list[PathUse] = []
        self._scene = scene
        self._modules: dict[str, Bindings] = {}
        self._uncalled: dict[ast.AST, OwnFunction] = {}
        self._calling: list[ast.AST] = []
        self._steps = 0
        self._is_sure = True
        self._is_exact = True  # whether it is known how often the current code runs
        self._is_guarded = False  # whether an enclosing `try` or `suppress` catches errors
        self._argv = list(scene.argv)

    def whole(self, script: str, function: str, calls: Sequence[Any]) -> None:
        main = Bindings({"__name__": "__main__", **held(calls[0] if calls else {})})
        with suppress(_Leave):
            self._module(script, main)
            for given, named in calls[1:]:
                self._call(main.get(function), list(map(held, given)), held(named))
        self._is_sure = False
        self._is_exact = False
        count = len(self.uses)
        while self._uncalled:
            with suppress(_Leave):
                self._run(self._uncalled.popitem()[1], None, {})
        # The analysis may have missed calls to these functions, so assume that their writes precede every read.
        self.uses[:0] = [use for use in self.uses[count:] if use.kind == "write" and use.name.strip(ANY + "/")]

    def _module(self, path: str, names: Bindings) -> Bindings:
        self._modules[path] = names
        names.path = path
        names.values["__file__"] = self._scene.file_of(path)
        names.values["__package__"] = posixpath.dirname(path).replace("/", ".")
        with suppress(BadScript, ValueError):
            self._block(file_calls.tree_of(self._scene.sources[path]).body, names)
        return names

    def _imported(self, name: str, folder: str | None = None) -> Any:
        """Return the bindings of the user's module `name`, or else a Foreign. A relative import starts from
        `folder`."""
        stem = posixpath.normpath(posixpath.join(folder or "", name.replace(".", "/")))
        ends = (f"/{stem}.py", f"/{stem}/__init__.py")
        paths = (path for path in self._scene.sources if f"/{path}".endswith(ends))
        if not (path := min(paths, key=len, default="")):
            return Foreign(name)
        return self._modules.get(path) or self._module(path, Bindings({"__name__": name}))

    def _import(self, node: ast.Import | ast.ImportFrom, names: Bindings) -> None:
        for alias in node.names:
            if isinstance(node, ast.Import):
                whole = self._imported(alias.name)
                top = alias.name.partition(".")[0]
                names.values[alias.asname or top] = whole if alias.asname else self._imported(top)
                continue
            folder = posixpath.join(names.path, *[".."] * node.level) if node.level else None
            module = self._imported(node.module or "", folder)
            inner = self._imported(f"{node.module or ''}.{alias.name}".strip("."), folder)
            if alias.name != "*":
                value = inner if isinstance(inner, Bindings) else self._attribute(module, alias.name)
                names.values[alias.asname or alias.name] = value
            elif isinstance(module, Bindings):
                names.values |= {name: value for name, value in module.values.items() if name[0] != "_"}

    def _block(self, body: Sequence[ast.stmt], names: Bindings) -> None:
        for node in body:
            self._statement(node, names)

    def _statement(self, node: ast.stmt, names: Bindings) -> None:
        match node:
            case ast.Import() | ast.ImportFrom():
                self._import(node, names)
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                names.values[node.name] = self._uncalled[node] = OwnFunction(node, names)
            case ast.ClassDef():
                names.values[node.name] = inner = Bindings({}, names, names.path, is_class=True)
                self._block(node.body, inner)
            case ast.Assign(targets, value):
                result = self._value(value, names)
                for target in targets:
                    self._assign(target, result, names)
            case ast.AnnAssign(target, _, ast.expr() as value):
                self._assign(target, self._value(value, names), names)
            case ast.AugAssign(target, op, value):
                self._assign(target, self._value(ast.BinOp(target, op, value), names), names)
            case ast.Global(changed) | ast.Nonlocal(changed) if names.outer:
                names.outer.values |= dict.fromkeys(changed, UNKNOWN)
            case ast.Return(value):
                raise _Leave(ast.Return, value and self._value(value, names))
            case ast.Raise() | ast.Break() | ast.Continue():
                raise _Leave(type(node))
            case ast.Expr(value) | ast.Assert(value):
                self._value(value, names)
            case _:
                self._compound(node, names)

    def _compound(self, node: ast.stmt, names: Bindings) -> None:
        match node:
            case ast.If(test, body, orelse):
                if (holds := truth_of(self._value(test, names))) is not None:
                    self._block(body if holds else orelse, names)
                else:
                    self._run_branches([body, orelse], names)
            case ast.For(target, items, body) | ast.AsyncFor(target, items, body):
                self._loop(target, self._value(items, names), lambda: self._block(body, names), names)
            case ast.While(test, body) if truth_of(self._value(test, names)) is not False:
                self._loop(ast.Constant(None), UNKNOWN, lambda: self._block(body, names), names)
            case ast.With(items, body) | ast.AsyncWith(items, body):
                for item in items:
                    self._assign(item.optional_vars, self._value(item.context_expr, names), names)
                self._guarded(body, names, "suppress" in ast.dump(items[0].context_expr))
            case ast.Try(body, handlers, orelse, finalbody) | ast.TryStar(body, handlers, orelse, finalbody):
                self._guarded(body, names, bool(handlers))
                self._run_branches([orelse, *(handler.body for handler in handlers)], names, first_is_sure=True)
                self._block(finalbody, names)
            case ast.Match(_, cases):
                self._run_branches([[], *(case.body for case in cases)], names)

    def _guarded(self, body: Sequence[ast.stmt], names: Bindings, catches: bool) -> None:
        before = self._is_guarded
        self._is_guarded = self._is_guarded or catches
        try:
            self._block(body, names)
        finally:
            self._is_guarded = before

    @contextmanager
    def _inexact(self, *, is_sure: bool) -> Iterator[None]:
        """Treat the code in the `with` block as running an unknown number of times."""
        before = self._is_sure, self._is_exact
        self._is_sure = self._is_sure and is_sure
        self._is_exact = False
        try:
            yield
        finally:
            self._is_sure, self._is_exact = before

    def _run_branches(self, bodies: list[list[ast.stmt]], names: Bindings, *, first_is_sure: bool = False) -> None:
        """Interpret alternative branches when it is unknown which of them runs.

        A variable stays known if all branches that reach their end agree on its value.
        """
        before = names.values
        ends = []
        may_skip = False
        for index, body in enumerate(bodies):
            names.values = dict(before)
            try:
                with self._inexact(is_sure=first_is_sure and not index):
                    self._block(body, names)
                ends.append(names.values)
            except _Leave as left:
                # Error exits are rare, so later code stays sure. Skipping an item or returning early is common.
                gives_up = left.how is ast.Raise or (left.how is ast.Return and isinstance(left.value, int | None))
                may_skip |= not gives_up and not (first_is_sure and index)
        names.values = merge_branches(ends or [before])
        if may_skip or not ends:
            self._is_sure = self._is_exact = False

    def _loop(self, target: ast.expr, items: Any, body: Callable[[], object], names: Bindings) -> None:
        items = list(items) if isinstance(items, dict) else items
        is_counted = isinstance(items, list) and len(items) <= ITEMS_MAX and self._steps < STEPS_MAX // 3
        before = dict(names.values)
        state = (self._is_sure, self._is_exact)
        for item in items if is_counted else [items.item if isinstance(items, Several) else UNKNOWN]:
            self._is_exact &= is_counted and item is not UNKNOWN
            self._assign(target, item, names)
            try:
                body()
            except _Leave as left:
                if left.how is ast.Break or (left.how is not ast.Continue and not self._is_exact):
                    break
                if left.how is not ast.Continue:
                    raise
        if not self._is_exact:
            names.values = merge_branches([names.values | before, names.values])
        self._is_sure, self._is_exact = state

    def _assign(self, target: ast.expr | None, value: Any, names: Bindings) -> None:
        match target:
            case ast.Name(name):
                names.values[name] = value
            case ast.Tuple(parts) | ast.List(parts):
                fits = isinstance(value, list) and len(value) == len(parts)
                for part, each in zip(parts, value if fits else [UNKNOWN] * len(parts), strict=True):
                    self._assign(part, each, names)
            case ast.Starred(inner):
                self._assign(inner, UNKNOWN, names)
            case ast.Attribute(owner, name) if isinstance(instance := self._value(owner, names), Bindings):
                instance.values[name] = value if self._is_exact else UNKNOWN
            case ast.Subscript(owner):
                forget(self._value(owner, names))

    def _value(self, node: ast.expr, names: Bindings) -> Any:
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise _TooLong
        match node:
            case ast.Constant(value):
                return value if isinstance(value, str | int | None) else UNKNOWN
            case ast.Name(name):
                return names.get(name, Foreign(name))
            case ast.Attribute(owner, name):
                return self._attribute(self._value(owner, names), name)
            case ast.Call(function, arguments, keywords):
                called = self._value(function, names)
                given = self._items(arguments, names)
                named = {each.arg or "**": self._value(each.value, names) for each in keywords}
                if any(isinstance(each, ast.Starred) for each in arguments):
                    given = [UNKNOWN]
                    named = named | {"**": UNKNOWN}
                return self._call(called, given, named)
            case ast.JoinedStr(parts):
                return bounded("".join(text_of(self._value(part, names)) for part in parts))
            case ast.FormattedValue(value, conversion, form):
                text = text_of(self._value(value, names), self._value(form, names) if form else "")
                return text if conversion in (-1, ord("s")) else ANY
            case ast.BinOp(left, op, right):
                return bounded(combined(self._value(left, names), op, self._value(right, names)))
            case ast.List(items) | ast.Tuple(items) | ast.Set(items):
                return self._items(items, names)
            case ast.Dict(keys, values):
                pairs = [
                    (key and self._value(key, names), self._value(value, names))
                    for key, value in zip(keys, values, strict=True)
                ]
                return dict(pairs) if all(isinstance(key, str) for key, _ in pairs) else UNKNOWN
            case ast.Subscript(owner, index):
                return item_of(self._value(owner, names), self._value(index, names))
            case ast.Slice(lower, upper, step):
                return slice(*(part and self._value(part, names) for part in (lower, upper, step)))
            case ast.Lambda():
                return OwnFunction(node, names)
            case ast.NamedExpr(target, value):
                self._assign(target, result := self._value(value, names), names)
                return result
            case ast.Await(value):
                return self._value(value, names)
        return self._choice(node, names)

    def _choice(self, node: ast.expr, names: Bindings) -> Any:
        match node:
            case ast.UnaryOp(ast.Not(), operand):
                return UNKNOWN if (holds := truth_of(self._value(operand, names))) is None else not holds
            case ast.UnaryOp(ast.USub(), ast.Constant(int(number))):
                return -number
            case ast.Compare(left, [op], [right]):
                pair = [self._value(left, names), self._value(right, names)]
                with suppress(TypeError):
                    return _COMPARISONS[type(op)](*pair) if is_known(pair) else UNKNOWN
            case ast.BoolOp(op, [first, *rest]):
                holds = truth_of(value := self._value(first, names))
                if not rest or holds is isinstance(op, ast.Or):
                    return value
                return self._value(ast.BoolOp(op, rest), names) if holds is not None else self._either(rest, names)
            case ast.IfExp(test, body, orelse):
                holds = truth_of(self._value(test, names))
                return (
                    self._either([body, orelse], names)
                    if holds is None
                    else self._value(body if holds else orelse, names)
                )
            case ast.ListComp() | ast.SetComp() | ast.GeneratorExp() | ast.DictComp():
                return self._comprehension(node, names)
            case _:
                self._items([part for part in ast.iter_child_nodes(node) if isinstance(part, ast.expr)], names)
        return UNKNOWN

    def _either(self, nodes: list[ast.expr], names: Bindings) -> Any:
        with self._inexact(is_sure=False):
            self._items(nodes, names)
        return UNKNOWN

    def _comprehension(
        self, node: ast.ListComp | ast.SetComp | ast.GeneratorExp | ast.DictComp, names: Bindings
    ) -> Any:
        """Interpret a comprehension as the equivalent nested loops."""
        item = ast.Tuple([node.key, node.value]) if isinstance(node, ast.DictComp) else node.elt
        body: ast.stmt = ast.Expr(ast.Call(ast.Attribute(ast.Name(ANY), "append"), [item], []))
        for each in reversed(node.generators):
            for test in reversed(each.ifs):
                body = ast.If(test, [body], [])
            body = ast.For(each.target, each.iter, [body], [])
        inner = Bindings({ANY: (items := list[Any]())}, names, names.path)
        self._statement(body, inner)
        return UNKNOWN if isinstance(node, ast.DictComp) else items

    def _items(self, nodes: Sequence[ast.expr], names: Bindings) -> list[Any]:
        return [self._value(node, names) for node in nodes]

    def _attribute(self, owner: Any, name: str) -> Any:
        if isinstance(owner, Bindings):
            holder = owner.outer if name not in owner.values and owner.outer and owner.outer.is_class else owner
            value = holder.values.get(name, UNKNOWN)
            if isinstance(value, OwnFunction) and holder.is_class and not isinstance(value.node, ast.Lambda):
                marks = [getattr(each, "id", "") for each in value.node.decorator_list]
                is_bound = "classmethod" in marks or (holder is not owner and "staticmethod" not in marks)
                return UNKNOWN if "property" in marks else value._replace(bound=(owner,) if is_bound else ())
            return Foreign(f".{name}", UNKNOWN) if value is UNKNOWN else value
        if isinstance(owner, Foreign) and owner.owner is None:
            known = {"sys.argv": self._argv, "os.environ": dict(self._scene.environment), "os.sep": "/"}
            known |= {"os.pardir": "..", "os.curdir": ".", "os.path.sep": "/"}
            return known.get(f"{owner.name}.{name}", Foreign(f"{owner.name}.{name}"))
        if isinstance(owner, PathText) and (value := file_calls.path_attribute(owner, name)) is not UNKNOWN:
            return value
        return Foreign(f"{'Path' if isinstance(owner, PathText) else ''}.{name}", UNKNOWN if owner is None else owner)

    def _call(self, called: Any, given: list[Any], named: dict[str, Any]) -> Any:
        if isinstance(called, OwnFunction):
            return self._run(called, given, named)
        if isinstance(called, Bindings) and called.is_class:
            made = Bindings({}, called, called.path)
            if "__init__" in called.values:
                self._call(self._attribute(made, "__init__"), given, named)
            else:  # assume a dataclass, whose defaults apply unless arguments override them
                made.values = dict.fromkeys(called.values if given else (), UNKNOWN) | named
            return made
        if not isinstance(called, Foreign):
            return UNKNOWN
        if called.name in ("sys.exit", "exit", "quit", "os._exit"):
            raise _Leave(ast.Raise)
        if isinstance(called.owner, ScriptParser):
            return self._parse(called.owner, called.name[1:], given, named)
        if isinstance(called.owner, list | dict):
            return self._container_method(called.owner, called.name[1:], given)
        if called.name.endswith(("map", ".submit", ".run", ".Fire")) and given and isinstance(given[0], OwnFunction):
            return self._call_back(called.name, given[0], given[1:])
        if called.name in ("os.getenv", "os.environ.get"):
            return self._container_method(dict(self._scene.environment), "get", given)
        if RESOURCE_CALL.fullmatch(called.name):
            path = resource_of(given, self._scene.sources, self._scene.file_of) or UNKNOWN
            return path if called.name.endswith(".files") else self._use(Foreign("open"), [path], {})
        return self._use(called, given, named)

    def _call_back(self, caller: str, function: OwnFunction, given: list[Any]) -> Any:
        if caller.endswith("map") and len(given) == 1:
            inner = Bindings()
            self._loop(ast.Name(ANY), given[0], lambda: self._run(function, [inner.get(ANY)], {}), inner)
        else:
            self._run(function, given if caller.endswith(".submit") else None, {})
        return UNKNOWN

    def _run(self, function: OwnFunction, given: list[Any] | None, named: dict[str, Any]) -> Any:
        """Interpret a call of the user's function, and return its value. `given` is None for unknown arguments."""
        node = function.node
        signature = function.node.args
        outer = function.names
        if node in self._calling or len(self._calling) >= DEPTH_MAX:
            return UNKNOWN
        self._uncalled.pop(node, None)
        ordered = [each.arg for each in (*signature.posonlyargs, *signature.args)]
        every = (each.arg for each in ast.walk(signature) if isinstance(each, ast.arg))
        names = Bindings(dict.fromkeys(every, UNKNOWN), outer.outer if outer.is_class else outer, outer.path)
        is_wrapped = "(" in "".join(map(ast.unparse, getattr(node, "decorator_list", ())))  # such as click.option
        if given is not None and "**" not in named and not is_wrapped:
            defaults = [*zip(reversed(ordered), reversed(signature.defaults), strict=False)]
            defaults += [
                (each.arg, value)
                for each, value in zip(signature.kwonlyargs, signature.kw_defaults, strict=True)
                if value
            ]
            names.values |= {name: self._value(value, outer) for name, value in defaults}
        names.values |= dict(zip(ordered, (*function.bound, *(given or ())), strict=False)) | named
        state = self._is_sure, self._is_exact
        self._calling.append(node)
        try:
            self._block([ast.Return(node.body)] if isinstance(node, ast.Lambda) else node.body, names)
        except _Leave as left:
            if left.how is ast.Raise and self._is_exact and not self._is_guarded:
                raise
            return (
                left.value
                if left.how is ast.Return and self._is_sure == state[0] and left.value is not None
                else UNKNOWN
            )
        finally:
            self._calling.pop()
            self._is_sure, self._is_exact = state
        return UNKNOWN

    def _container_method(self, owner: Any, name: str, given: list[Any]) -> Any:
        if name == "append" and len(given) == 1 and isinstance(owner, list):
            owner += [given[0]] if self._is_exact else [given[0] if self._is_sure else UNKNOWN, UNKNOWN]
        elif isinstance(owner, dict) and name in ("items", "keys", "values"):
            return [list(each) if name == "items" else each for each in getattr(owner, name)()]
        elif name == "get" and given and isinstance(owner, dict) and ANY not in owner and ANY not in text_of(given[0]):
            return owner.get(*given[:2])
        elif name not in ("sort", "get", "index", "count", "copy"):
            forget(owner)
        return UNKNOWN

    def _parse(self, parser: ScriptParser, name: str, given: list[Any], named: dict[str, Any]) -> Any:
        if name == "add_argument":
            parser.add(given, named)
        elif name == "set_defaults":
            parser.set_defaults(named)
        elif name == "add_subparsers":
            parser.give_up()
        elif name == "error":
            raise _Leave(ast.Raise)
        elif name.startswith("parse_"):
            words = (*given, named.get("args"))[0]
            options = Bindings(parser.parsed(self._argv[1:] if words is None else words))
            for option, value in options.values.items():
                kind = parser.types.get(option) or Foreign("str")
                if isinstance(kind, Foreign) and kind.name == "argparse.FileType" and isinstance(value, str):
                    self._use(Foreign("open"), [value, kind.owner], {})
                options.values[option] = converted(value, kind.name if isinstance(kind, Foreign) else "")
            return [options, UNKNOWN] if "known" in name else options
        return parser if name.endswith("_group") else UNKNOWN

    def _use(self, called: Foreign, given: list[Any], named: dict[str, Any]) -> Any:
        name, owner = called
        if name == "argparse.FileType":
            return Foreign(name, (*given, named.get("mode", "r"))[0])
        if (
            isinstance(owner, str)
            and (text := file_calls.text_method(owner, name.rpartition(".")[2], given, named)) is not UNKNOWN
        ):
            return bounded(text)
        if (value := builtin_result(name, given)) is not UNKNOWN:
            return value
        given = [owner, *given] if isinstance(owner, PathText) else given
        if owner is UNKNOWN and name in (".read_text", ".read_bytes", ".write_text", ".write_bytes"):
            name = f"Path{name}"
            given = [UNKNOWN]
        uses = file_calls.uses_of(name, given, named)
        answer = self._scene.answer(name, uses[0].name, self.uses) if uses and uses[0].kind == "check" else None
        for use in uses:
            is_sure = use.is_sure and self._is_sure
            is_optional = use.is_optional or self._is_guarded
            self.uses.append(use._replace(is_sure=is_sure, is_optional=is_optional))
        if uses and uses[0].kind == "list":
            return Several(file_calls.entry_of(name, uses[0]))
        return UNKNOWN if answer is None else answer
