"""Finds the globals that the import of a module computes from the command line, which a job does not have."""

from __future__ import annotations

import ast
import re
from contextlib import suppress

_READ = re.compile(r"\bsys\.argv\b(?!\[0\])|\.parse_(known_)?args\(\)|^from sys import .*\bargv\b")
EFFECT = ""
"""Stands for what a call with the arguments does, which may be to change any global."""


def list_argument_globals(source: str) -> set[str]:
    """Return the names that top-level statements assign or fill from the arguments, also through other names."""
    body = list[ast.stmt]()
    with suppress(SyntaxError, ValueError):
        body = ast.parse(source).body
    found, readers = set[str](), set[str]()
    for statement in body:
        if isinstance(statement, ast.If) and ast.unparse(statement.test) == "__name__ == '__main__'":
            continue
        nodes = list(ast.walk(statement))
        names = {node.id for node in nodes if isinstance(node, ast.Name)}
        if not (_READ.search(ast.unparse(statement)) or names & (found | readers)):
            continue
        if isinstance(statement, ast.FunctionDef | ast.ClassDef):
            readers.add(statement.name)
        elif isinstance(statement, ast.ImportFrom):
            readers.add("argv")
        elif isinstance(statement, ast.Expr) and _READ.search(ast.unparse(statement)):
            found.add(EFFECT)
        else:
            targets = (node for node in nodes if isinstance(getattr(node, "ctx", None), ast.Store))
            found.update(re.split(r"\W", ast.unparse(target))[0] for target in targets)
    return found
