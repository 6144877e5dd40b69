"""Finds the directories that a Python app serves publicly, by analysing its source."""

from __future__ import annotations

import ast
import posixpath
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from quorate.files.file_formatting import printable

_TOP = "/project/"  # stands for the app's directory while paths are evaluated
_SETTINGS = ("static_folder", "STATICFILES_DIRS", "STATIC_ROOT")
_MAY_SERVE = re.compile("|".join((*_SETTINGS, "StaticFiles", "send_from_directory")).encode())


def served_folders(path: str, source: bytes, note: Callable[[str], None]) -> Iterator[str]:
    """Yield the path prefix of each served directory. Report any that cannot be checked or are not uploaded."""
    with suppress(SyntaxError, ValueError, RecursionError):  # such a file does not run either
        nodes = list(ast.walk(ast.parse(source))) if _MAY_SERVE.search(source) else []
        values = {ast.unparse(one.targets[0]): one.value for one in nodes if isinstance(one, ast.Assign)}
        here = posixpath.dirname(_TOP + path)
        known = {"__file__": _TOP + path, "app.root_path": here, "os.getcwd()": _TOP, "Path.cwd()": _TOP}
        values |= {name: ast.Constant(text) for name, text in known.items()}
        for how, node in (use for one in nodes for use in _uses(one)):
            intro = printable(f"{path} publicly serves {(written := ast.unparse(node))[:80]}")
            base = here if how in ("static_folder", "send_from_directory") else _TOP
            try:
                folder = posixpath.normpath(posixpath.join(base, _eval_path(node, values))) + "/"
            except (LookupError, RecursionError):
                if not written.endswith(("None", *_SETTINGS)):
                    note(f"{intro}, which is computed at run time, so it was not checked for source code and secrets")
                continue
            if folder.startswith(_TOP):
                yield folder.removeprefix(_TOP)
            elif how != "STATIC_ROOT" and not folder.startswith(("/state/", "/app/", "/tmp/")):
                note(f"{intro}, which is outside the app's directory and is not uploaded; move it inside")


def _uses(node: ast.AST) -> list[tuple[str, ast.expr]]:
    match node:
        case ast.Assign([ast.Name("STATIC_ROOT")], ast.Constant("")):  # an empty string means "not set"
            return []
        case ast.keyword(how, value) | ast.Assign([ast.Name(how) | ast.Attribute(attr=how)], value) if how in _SETTINGS:
            return [(str(how), one) for one in getattr(value, "elts", [value])]
        case ast.Call(ast.Name(how) | ast.Attribute(attr=how), arguments, keywords):
            given = [*arguments, *(one.value for one in keywords if one.arg in ("directory", "path", "filename"))]
            is_any_file = not any(isinstance(one, ast.Constant) for one in given[1:])
            if how in ("StaticFiles", "send_from_directory") and is_any_file:
                return [(how, one) for one in given[:1]]
    return []


def _eval_path(node: ast.expr, values: Mapping[str, ast.expr]) -> str:
    """Evaluate a path expression statically. Raises LookupError if the value is known only at run time."""
    match node:
        case ast.Constant(str(text)):
            return text
        case ast.BinOp(left, ast.Div(), right):
            return posixpath.join(_eval_path(left, values), _eval_path(right, values))
        case ast.Attribute(inner, "parent") | ast.Call(ast.Attribute(attr="dirname"), [inner]):
            return posixpath.dirname(_eval_path(inner, values))
        case ast.Call(ast.Attribute(inner, "resolve")):
            return _eval_path(inner, values)
        case ast.Call(ast.Attribute(attr="join" | "abspath" | "realpath") | ast.Name("Path" | "str"), parts):
            return posixpath.join("", *(_eval_path(one, values) for one in parts))
    return _eval_path(values[ast.unparse(node)], values)
