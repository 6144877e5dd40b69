"""Strips the comments from a model's code, so that rewording one does not change the digest that identifies it."""

from __future__ import annotations

import ast
import io
import threading
import tokenize

_PARSING = threading.Lock()
"""Early releases of Python 3.11 can raise SystemError if two threads build syntax trees at once."""


def without_comments(source: str) -> str:
    """Remove comments, docstrings and blank lines. Edit the text, since syntax trees vary by Python version."""
    lines = dict(enumerate(source.split("\n"), 1))
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        row, column = token.start
        if token.type == tokenize.COMMENT:
            lines[row] = lines[row][:column].rstrip()
        elif token.type == tokenize.NL and not lines[row]:
            del lines[row]
    docstrings: set[int] = set()
    with _PARSING:
        tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            rows = range(node.lineno, (node.end_lineno or node.lineno) + 1)
            if "\n".join(lines.get(row, "") for row in rows).strip() == f'"""{node.value.value!s}"""':
                docstrings.update(rows)
    return "\n".join(line for row, line in lines.items() if row not in docstrings)
