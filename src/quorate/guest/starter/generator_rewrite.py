"""Lets a function of the script pause in its middle: it is compiled once more, as a generator for `scheduler`.

The twin yields at each call that may wait, before each `with`, and now and then in a `while` loop. A wait anywhere else
runs the others on top of it, and `scheduler` stops the run if that would change their order.
"""

from __future__ import annotations

import builtins
import sys
from contextvars import Context
from functools import partial
from itertools import cycle
from types import BuiltinFunctionType, CodeType, FunctionType, MethodType

from . import scheduler

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

_SIGNS = ("sleep", "timeout", "Thread(", "Thread)", "Queue", "Event", "Condition", "Barrier", "Semaphore", "Pipe")
"""The functions of a file without these words run as they are, at their full speed."""
_WAITING = "sleep get put join wait wait_for acquire result exception recv poll start run map starmap apply shutdown"
_HERE = "<this module>"
ROUNDS_S = 0.001
is_due = cycle([False] * 9999 + [True]).__next__
"""A loop lets the others run after 10,000 rounds, which count as ROUNDS_S."""
_twins: dict[str, dict[CodeType, CodeType]] = {}


def call(function: Any, /, *arguments: Any, **keywords: Any) -> scheduler.Steps:
    while type(function) in (MethodType, partial):
        if type(function) is partial:
            arguments, keywords = (*function.args, *arguments), function.keywords | keywords
            function = function.func
        else:
            function, arguments = function.__func__, (function.__self__, *arguments)
    if type(function) is BuiltinFunctionType and type(function.__self__) is Context and function.__name__ == "run":
        return (yield from _within(function.__self__, call(*arguments, **keywords)))
    steps = None
    if type(function) is FunctionType or function is scheduler.real_sleep:
        steps = scheduler.STEPS.get(function) or _twin(function)
    if steps:
        return (yield from steps(*arguments, **keywords))
    return function(*arguments, **keywords)


def _within(context: Context, steps: scheduler.Steps) -> scheduler.Steps:
    """As `Context.run`, by which `asyncio.to_thread` calls its function."""
    task = scheduler.current
    earlier, task.context = task.context, context
    yield None, 0
    try:
        return (yield from steps)
    finally:
        task.context = earlier


def entering(manager: Any) -> scheduler.Steps:
    """Waits until `with` can take a lock at once."""
    if hasattr(type(manager), "_is_free"):
        yield from scheduler.until(manager._is_free)
    return manager


def watch_callers() -> None:
    """The main thread has no twin, but its loops must let the others run too: one may wait for a variable."""
    monitoring, frame = vars(sys)["monitoring"], sys._getframe()
    if scheduler.current.steps is None:
        monitoring.get_tool(4) or monitoring.use_tool_id(4, "scheduler")
        monitoring.register_callback(4, monitoring.events.JUMP, _jumped)
        while frame := frame.f_back:  # type: ignore[assignment]
            if scheduler.is_own(frame.f_globals):
                monitoring.set_local_events(4, frame.f_code, monitoring.events.JUMP)


def _jumped(code: CodeType, *_: int) -> None:
    if len(scheduler.tasks) == 1:
        vars(sys)["monitoring"].set_local_events(4, code, 0)
    elif is_due() and scheduler.current.steps is None:
        scheduler.block(None, ROUNDS_S)


def source_of(path: str, names: dict[str, Any]) -> str:
    import linecache

    return "".join(linecache.getlines(path, names))


def is_of_runtime(function: Any) -> bool:
    """A runtime has its libraries without their source."""
    return bool(getattr(function, "__globals__", {}).get("__file__", "").startswith("/usr/"))


def inner_codes(code: CodeType) -> list[CodeType]:
    return [each for each in code.co_consts if type(each) is CodeType]


def _twin(function: Any) -> Any:
    path = function.__code__.co_filename
    if path not in _twins:
        source = "" if is_of_runtime(function) else source_of(path, function.__globals__)
        _twins[path] = _compiled(source, path, function.__globals__) if _may_wait(source) else {}
    if not _twins[path] or not (code := _twins[path].get(function.__code__)):
        return None
    twin = FunctionType(code, function.__globals__, None, function.__defaults__, function.__closure__)
    twin.__kwdefaults__ = function.__kwdefaults__
    return twin


def _may_wait(source: str) -> bool:
    return any(map(source.__contains__, (*_SIGNS, *(f"{name}(" for name in _waiting_elsewhere(source)))))


def _waiting_elsewhere(source: str) -> set[str]:
    """The functions and methods of the user's other files that have a sign of waiting."""
    texts = (source_of(space.get("__file__") or "", space) for space in scheduler.own_modules())
    lines = (
        line for text in texts if text != source and any(map(text.__contains__, _SIGNS)) for line in text.split("\n")
    )
    return {line.partition("(")[0].split()[-1] for line in lines if line.lstrip().startswith("def ")}


def _compiled(source: str, path: str, names: dict[str, Any]) -> dict[CodeType, CodeType]:
    """Code is equal by its content, so a source that is not the function's gives it no twin."""
    import ast
    import warnings

    with warnings.catch_warnings(action="ignore"):
        try:
            tree = ast.parse(source)
            plain = compile(tree, path, "exec", dont_inherit=True)
        except SyntaxError:
            return {}
        _add_pauses(ast, tree, names, {*_WAITING.split(), *_waiting_elsewhere(source)})
        return dict(_paired(plain, compile(ast.fix_missing_locations(tree), path, "exec", dont_inherit=True)))


def _paired(plain: CodeType, twin: CodeType) -> Iterator[tuple[CodeType, CodeType]]:
    if len(inner_codes(plain)) != len(inner_codes(twin)):
        return
    pairs = dict(zip(inner_codes(twin), inner_codes(plain), strict=True))
    for inner_twin, inner in pairs.items():
        yield from _paired(inner, inner_twin)
    if _HERE in twin.co_consts and twin.co_freevars == plain.co_freevars:
        # The functions that a twin defines are plain ones.
        swapped: dict[object, object] = {_HERE: sys.modules[__name__], **pairs}  # type: ignore[dict-item]
        constants = (swapped.get(each, each) if type(each) in (str, CodeType) else each for each in twin.co_consts)
        yield plain, twin.replace(co_consts=tuple(constants))


def _add_pauses(ast: Any, tree: Any, names: dict[str, Any], waiting: set[str]) -> None:
    functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.Lambda)]
    bodies = {node: list(_own_nodes(ast, node)) for node in functions}
    bodies = {key: own for key, own in bodies.items() if not {ast.Yield, ast.YieldFrom} & set(map(type, own))}
    known = {*vars(builtins), *(getattr(node, "name", "") for node in functions)}

    def may_wait(node: Any) -> bool:
        if not isinstance(node, ast.Call):
            return isinstance(node, ast.While | ast.With)
        if not isinstance(node.func, ast.Name):
            return getattr(node.func, "attr", "run") in waiting
        is_function = type(names.get(node.func.id, call)) is FunctionType  # a local variable may hold any
        return node.func.id in waiting or (node.func.id not in known and is_function)

    def ours(name: str, *arguments: Any, keywords: Any = ()) -> Any:
        return ast.Call(ast.Attribute(ast.Constant(_HERE), name, ast.Load()), list(arguments), list(keywords))

    while more := {getattr(key, "name", "") for key, own in bodies.items() if any(map(may_wait, own))} - waiting:
        waiting |= more
    for node in [node for own in bodies.values() for node in own if may_wait(node)]:
        if isinstance(node, ast.While):
            pause = ast.Expr(ast.Yield(ast.Constant((None, ROUNDS_S))))
            node.body.insert(0, ast.If(ours("is_due"), [pause], []))
        elif isinstance(node, ast.With):
            for item in node.items:
                item.context_expr = ast.YieldFrom(ours("entering", item.context_expr))
        else:
            node.value = ours("call", node.func, *node.args, keywords=node.keywords)
            node.__class__ = ast.YieldFrom


def _own_nodes(ast: Any, function: Any) -> Iterator[Any]:
    """What runs in the function's own frame."""
    scopes = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda | ast.ClassDef
    scopes |= ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp
    due = list(function.body) if isinstance(function.body, list) else [function.body]
    for node in due:
        if not isinstance(node, scopes):
            yield node
            due += ast.iter_child_nodes(node)
