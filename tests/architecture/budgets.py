"""Sizes that code keeps to, measured on the syntax tree. A rule is a function from a module to its faults."""

from __future__ import annotations

import ast
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

FUNCTION_LINES_MAX = 70
PARAMETERS_MAX = 6
NESTING_MAX = 4

FunctionNode = ast.FunctionDef | ast.AsyncFunctionDef
BLOCKS = (ast.If, ast.For, ast.AsyncFor, ast.While, ast.Match, ast.Try, ast.TryStar)


@dataclass(frozen=True)
class Module:
    """One Python file: its name from the root, its text and its syntax tree."""

    name: str
    text: str
    tree: ast.Module

    @classmethod
    def read(cls, path: Path, root: Path) -> Module:
        text = path.read_text(encoding="utf-8")
        return cls(path.relative_to(root).as_posix(), text, ast.parse(text))

    @property
    def docstring(self) -> str:
        return ast.get_docstring(self.tree) or ""

    @cached_property
    def functions(self) -> list[FunctionNode]:
        return [node for node in ast.walk(self.tree) if isinstance(node, FunctionNode)]


def docstring_faults(module: Module) -> list[str]:
    return [] if module.docstring.strip() else [f"{module.name}: no docstring"]


def function_faults(module: Module) -> list[str]:
    """Count the lines from the first decorator to the last statement, without the docstring."""
    faults = []
    for node in module.functions:
        first = min([node.lineno, *(decorator.lineno for decorator in node.decorator_list)])
        lines = (node.end_lineno or node.lineno) - first + 1
        if ast.get_docstring(node) is not None:
            docstring = node.body[0]
            lines -= (docstring.end_lineno or docstring.lineno) - docstring.lineno + 1
        if lines > FUNCTION_LINES_MAX:
            faults.append(f"{module.name}: {node.name} has {lines} lines")
    return faults


def _is_command(node: FunctionNode) -> bool:
    """Whether the function is a verb of the command line, whose parameters are the options a user sees."""
    decorators = [item.func if isinstance(item, ast.Call) else item for item in node.decorator_list]
    return any(isinstance(item, ast.Attribute) and item.attr in {"command", "default"} for item in decorators)


def _is_documented_option(node: FunctionNode, name: str) -> bool:
    """Whether a public function explains this keyword under `Args:`, as the public API does for each of its options."""
    documented = (ast.get_docstring(node) or "").partition("\nArgs:")[2]
    return not node.name.startswith("_") and f"\n    {name}: " in documented


def parameter_faults(module: Module) -> list[str]:
    faults = []
    for node in module.functions:
        names = [item.arg for item in (*node.args.posonlyargs, *node.args.args)]
        names += [item.arg for item in node.args.kwonlyargs if not _is_documented_option(node, item.arg)]
        count = len(names) - (bool(names) and names[0] in {"self", "cls"})
        if count > PARAMETERS_MAX and not _is_command(node):
            faults.append(f"{module.name}: {node.name} has {count} parameters")
    return faults


def _depth(node: ast.AST, depth: int = 0) -> int:
    """How deep blocks lie in one another. `elif` is no deeper than its `if`; inner functions count for themselves."""
    deepest = depth
    for child in ast.iter_child_nodes(node):
        if isinstance(child, (FunctionNode, ast.ClassDef, ast.expr)):
            continue
        continues = isinstance(node, ast.If) and isinstance(child, ast.If) and node.orelse == [child]
        deepest = max(deepest, _depth(child, depth + (isinstance(child, BLOCKS) and not continues)))
    return deepest


def nesting_faults(module: Module) -> list[str]:
    depths = {node.name: _depth(node) for node in module.functions}
    return [f"{module.name}: {name} nests {depth} deep" for name, depth in depths.items() if depth > NESTING_MAX]
