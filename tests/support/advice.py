"""Finds the texts in the source that can reach a user, and the places that build a command for a fix."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from typing import NamedTuple

from tests.support.repository import SOURCE

from quorate.errors import Options

VALUE = "{}"
"""Stands for the part of a text that is computed."""
_BUILDERS = re.compile(r"\b(command_with|command_of|advise_options|advise)$")


class Text(NamedTuple):
    """`place` is the file and the outermost function or constant, as in `cli/undo.py:undo`."""

    place: str
    text: str
    is_fix: bool


def _render(node: ast.AST) -> str | None:
    match node:
        case ast.Constant(str(text)):
            return text
        case ast.JoinedStr(values):
            return "".join(_render(part) or VALUE for part in values)
        case ast.Call(func=ast.Name("Options") | ast.Attribute(attr="Options"), args=names, keywords=keywords):
            values = {one.arg: _render_value(one.value) for one in keywords if one.arg}
            return " ".join(Options(*filter(None, map(_render, names)), **values).as_words())
        case ast.Call(func=function) if _BUILDERS.search(ast.unparse(function)):
            return f"quorate {VALUE}"
    return None


def _render_value(node: ast.expr) -> bool | str | list[str]:
    if isinstance(node, ast.List):
        return [_render(item) or VALUE for item in node.elts]
    return True if isinstance(node, ast.Constant) and node.value is True else _render(node) or VALUE


def _walk(node: ast.AST, place: str, is_fix: bool) -> Iterator[Text]:
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):  # a docstring
        return
    if place.endswith(":") and isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Assign):
        place += ast.unparse(node.targets[0]) if isinstance(node, ast.Assign) else node.name
    match node:
        case ast.keyword(arg=str(name)) | ast.Assign(targets=[ast.Name(name) | ast.Attribute(attr=name)]):
            is_fix |= bool(re.search(r"(?i)(fix|fixes|way|advice|repair)$", name))
        case ast.Call(func=ast.Name(name) | ast.Attribute(attr=name)):
            is_fix |= name in ("Fix", "Options", "extend_fix") or bool(_BUILDERS.search(name))
    if text := _render(node):
        yield Text(place, text, is_fix or "fix: " in text)
    for child in ast.iter_child_nodes(node):
        if not (isinstance(node, ast.JoinedStr) and isinstance(child, ast.Constant)):
            yield from _walk(child, place, is_fix)


@cache
def list_texts() -> list[Text]:
    """Return each string of the package except docstrings, each `Options`, and each call that builds a command."""
    trees = ((path, ast.parse(path.read_text("utf-8"))) for path in sorted(SOURCE.rglob("*.py")))
    return [text for path, tree in trees for text in _walk(tree, f"{path.relative_to(SOURCE).as_posix()}:", False)]
