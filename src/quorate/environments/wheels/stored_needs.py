"""Decides whether the needs in the metadata of a source archive are those that any build would give.

The metadata records what setup.py said on its author's machine. A script that computes its needs, for example from the
version of Python or from what is installed, may say something else in an empty environment."""

from __future__ import annotations

import ast
import re
import warnings
from collections.abc import Mapping

_NEEDS = ("install_requires", "extras_require")


def has_reliable_needs(members: Mapping[str, bytes]) -> bool:
    """Return whether any build would give the dependencies that the archive's metadata states.

    `members` are the files of the archive, without its top folder. None of them runs.
    """
    headers = members.get("PKG-INFO", b"").replace(b"\r", b"").partition(b"\n\n")[0]
    version = re.search(rb"(?mi)^Metadata-Version: *(\d{1,3})\.(\d{1,3})", headers)
    # Since version 2.2, a field that a build may change must be marked (PEP 643).
    is_marking = version is not None and (int(version[1]), int(version[2])) >= (2, 2)
    if is_marking and not re.search(rb"(?mi)^Dynamic: *requires-dist", headers):
        return True
    try:
        with warnings.catch_warnings(action="ignore"):  # old scripts have invalid escapes
            script = ast.parse(members.get("setup.py", b""))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return False
    return _states_constant_needs(script)


def _states_constant_needs(script: ast.Module) -> bool:
    nodes = list(ast.walk(script))
    calls = [node for node in nodes if isinstance(node, ast.Call) and _name_of(node.func) == "setup"]
    if not calls:  # an imported module may make the call
        return not any(isinstance(node, ast.Import | ast.ImportFrom) for node in nodes)
    if len(calls) > 1 or any(keyword.arg is None for keyword in calls[0].keywords):
        return False
    return all(_is_constant(keyword.value, script) for keyword in calls[0].keywords if keyword.arg in _NEEDS)


def _is_constant(value: ast.expr, script: ast.Module) -> bool:
    """Return whether the expression is a literal.

    A variable counts as one if its only other use is an assignment of a literal at the top level.
    """
    if isinstance(value, ast.Name):
        name = value.id
        assignments = [node for node in script.body if isinstance(node, ast.Assign) and len(node.targets) == 1]
        values = [node.value for node in assignments if _name_of(node.targets[0]) == name]
        if not values or sum(_name_of(node) == name for node in ast.walk(script)) != 2:
            return False
        value = values[0]
    return all(isinstance(node, ast.Constant | ast.List | ast.Tuple | ast.Dict | ast.Load) for node in ast.walk(value))


def _name_of(node: ast.AST) -> str:
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""
