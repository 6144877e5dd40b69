"""Finds the top-level statements that configure a library which a function uses, such as `getcontext().prec = 50`.

They are not sent, because they may hold a key, and the state of a library cannot be compared with the job's.
"""

from __future__ import annotations

import ast
import inspect
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from quorate.client.functions.caller_state.object_graph import list_own_modules
from quorate.client.functions.excerpt import Setting

_SETTER = re.compile(r"(manual_)?seed|set(_\w+|err|context|locale)?")
_OF_THE_PROCESS = frozenset({"sys", "os", "gc", "logging", "warnings", "multiprocessing", "socket", "signal", "tqdm"})
_OF_FORMATS = re.compile(r"display\.|printoptions")
_WATCHED_GENERATORS = ("random", "numpy")
_WITHOUT_EFFECT = re.compile(
    r"(?i)thread|log(g|_?level)|verbos|warn|backend|progress|chained_assignment|cache|api_?key"
    r"|seterr(?!.*raise)|setlocale.*''"
)
"""Matches settings for messages, speed or the network. Without them, a function returns the same or fails."""


def list_format_settings(tree: ast.Module, sent: Sequence[ast.stmt], names: Mapping[str, Any]) -> list[ast.stmt]:
    """Return the statements that set how a library in use writes its values as text. They hold no key, and are sent."""
    unsent = _list_unsent(tree, sent, names)
    return [node for node, _, is_used in unsent if is_used and _OF_FORMATS.search(_name_setting(node))]


def list_settings(tree: ast.Module, sent: Sequence[ast.stmt], names: Mapping[str, Any]) -> Iterator[Setting]:
    """Yield the settings that may change the result, and that the `sent` code lacks. `names` are its globals."""
    nodes = [node for statement in sent for node in ast.walk(statement)]
    for node, library, is_used in _list_unsent(tree, sent, names):
        if _name_setting(node).endswith("seed") and library in _WATCHED_GENERATORS:
            yield Setting(node.lineno, "" if _draws_from(library, nodes, names) else library)
        elif is_used and not (library in _OF_THE_PROCESS or _WITHOUT_EFFECT.search(ast.unparse(node))):
            yield Setting(node.lineno)


def _list_unsent(
    tree: ast.Module, sent: Sequence[ast.stmt], names: Mapping[str, Any]
) -> Iterator[tuple[ast.stmt, str, bool]]:
    """Yield each setting that the module has made so far, its library, and whether the `sent` code imports that."""
    libraries = dict(_list_imports(tree))
    nodes = [node for statement in sent for node in ast.walk(statement)]
    used = {library for statement in sent for _, library in _list_imports(statement)} - list_own_modules().keys()
    repeated = set(map(_name_setting, nodes))
    for node in _list_executed(tree, names):
        if (setting := _name_setting(node)) in repeated or not setting:
            continue
        name = re.split(r"\W", setting)[0]
        is_assigned = any(isinstance(one, ast.Name) and one.id == name for one in _list_targets(tree))
        library = libraries.get(name) or (None if is_assigned else libraries.get("*"))
        if library:
            yield node, library, library in used


def _list_imports(tree: ast.AST) -> Iterator[tuple[str, str]]:
    """Yield each name that an absolute import binds, with its top-level package."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import) or (isinstance(node, ast.ImportFrom) and not node.level):
            for alias in node.names:
                module = getattr(node, "module", alias.name)
                yield alias.asname or alias.name.partition(".")[0], module.partition(".")[0]


def _list_targets(tree: ast.AST) -> Iterator[ast.AST]:
    return (node for node in ast.walk(tree) if isinstance(getattr(node, "ctx", None), ast.Store))


def _list_executed(tree: ast.Module, names: Mapping[str, Any]) -> list[ast.stmt]:
    """Return the top-level statements that have certainly run."""
    statements = list[ast.stmt]()
    for node in tree.body:
        is_main = isinstance(node, ast.If) and ast.unparse(node.test) == f"__name__ == {names.get('__name__')!r}"
        statements += node.body if is_main and isinstance(node, ast.If) else [node]
    frame = inspect.currentframe()
    while frame and not (frame.f_globals is names and frame.f_code.co_name == "<module>"):
        frame = frame.f_back
    if frame is None or "_ih" in names:  # the lines of a notebook's frame count from the start of its cell
        return statements
    return [node for node in statements if node.lineno < frame.f_lineno]


def _name_setting(node: ast.AST) -> str:
    """Return what the statement sets, without the value, or "" if it is no setting."""
    match node:
        case ast.Assign([ast.Attribute() | ast.Subscript() as target]):
            return ast.unparse(target)
        case ast.Expr(ast.Call(ast.Attribute(_, name) | ast.Name(name) as setter, values)) if _SETTER.fullmatch(name):
            option = ast.unparse(values[0]) if values[1:] and not name.endswith("seed") else ""
            return f"{ast.unparse(setter)} {option}".strip()
    return ""


def _draws_from(library: str, nodes: Sequence[ast.AST], names: Mapping[str, Any]) -> bool:
    """Return whether the code names a method of the library's global generator, such as `numpy.random.normal`."""
    module = sys.modules.get(library if library == "random" else f"{library}.random")
    generator = getattr(getattr(module, "random", None), "__self__", None)
    values = (_resolve(node, names) for node in nodes)
    return generator is not None and any(getattr(one, "__self__", None) is generator for one in values if callable(one))


def _resolve(node: ast.AST, names: Mapping[str, Any]) -> object:
    """Return a global or a member of a module. The attributes of other objects are not read, as that may run code."""
    if isinstance(node, ast.Attribute):
        owner = _resolve(node.value, names)
        return vars(owner).get(node.attr) if inspect.ismodule(owner) else None
    return names.get(node.id) if isinstance(node, ast.Name) else None
