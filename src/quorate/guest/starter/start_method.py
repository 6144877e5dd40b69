"""The start method of a script that chooses none. Python forks on Linux up to 3.13; elsewhere a process imports the
script anew, and knows nothing of what its main block did."""

from __future__ import annotations

import ast
import sys
from functools import cache

from . import generator_rewrite, record

_CHANGING = ("append", "extend", "insert", "update", "add", "setdefault", "pop", "remove", "clear", "sort", "fit")


@cache
def default() -> str:
    """That of this Python where it can matter. `fork` costs less, and some scripts can work with no other."""
    names = vars(sys.modules["__main__"])
    path = names.get("__file__", "")
    source = generator_rewrite.source_of(path, names) if path.lower().endswith(".py") else ""
    if "__main__" not in source:
        return "fork"
    tree = ast.parse(source)
    guards = [node for node in tree.body if isinstance(node, ast.If) and "__main__" in ast.unparse(node.test)]
    functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]
    imported = set().union(*(_bound(node) for node in tree.body if node not in guards))
    guarded = set().union(*map(_bound, guards))
    read = set().union(*map(_free, functions))
    changed = guarded.union(*map(_changed, guards), *(_changed(node) & _free(node) for node in functions))
    if not read & imported & changed - sys.stdlib_module_names:
        return "fork"
    record["start_method"] = True
    needs_fork = read & guarded - imported or not _is_within(guards, names)
    return "fork" if needs_fork or sys.version_info < (3, 14) else "forkserver"


def _is_within(guards: list[ast.If], names: dict[str, object]) -> bool:
    frame = sys._getframe()
    while frame.f_back and not (frame.f_globals is names and frame.f_code.co_name == "<module>"):
        frame = frame.f_back
    return any(guard.lineno <= frame.f_lineno <= (guard.end_lineno or 0) for guard in guards)


def _bound(node: ast.AST) -> set[str]:
    """The names that this binds in the scope where it stands."""
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        return {node.name}
    if isinstance(node, ast.alias | ast.arg):
        return {node.arg if isinstance(node, ast.arg) else node.asname or node.name}
    if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        return {node.id}
    return set().union(*map(_bound, ast.iter_child_nodes(node)))


def _free(function: ast.AST) -> set[str]:
    nodes = list(ast.walk(function))
    local = set().union(*(_bound(node) for node in nodes if isinstance(node, ast.Name | ast.arg)))
    declared = {name for node in nodes if isinstance(node, ast.Global) for name in node.names}
    return {node.id for node in nodes if isinstance(node, ast.Name)} - local | declared


def _changed(block: ast.AST) -> set[str]:
    found: set[str] = set()
    for node in ast.walk(block):
        if isinstance(node, ast.Global):
            found.update(node.names)
        is_change = isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load)
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
            node = node.value.func
            is_change = getattr(node, "attr", "") in _CHANGING
        while isinstance(node, ast.Attribute | ast.Subscript):
            node = node.value
        if is_change and isinstance(node, ast.Name):
            found.add(node.id)
    return found
