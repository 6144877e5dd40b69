"""Parses a contract's source, and builds the errors for Python outside of the supported subset.

A contract is a file with constants, static buffers, state fields and functions. The compiler rejects everything else
instead of ignoring it. The error has the file, line and column, and says what to write instead.
"""

from __future__ import annotations

import ast
import re
import warnings
from typing import Final

from quorate.errors import CompileError

SOURCE_CHARACTERS_MAX: Final = 1 << 20

_REDUCED: Final = "write a loop, or put it into sum, any, all, min or max"  # the fix for a comprehension
_INSTEAD: Final[dict[type[ast.AST], tuple[str, str]]] = {
    ast.ClassDef: ("a class", "write functions, and keep persistent data in the state"),
    ast.FunctionDef: ("a function inside a function", "define it at the top of the file"),
    ast.AsyncFunctionDef: ("`async def`", "write `def`"),
    ast.Lambda: ("`lambda`", "write a function with `def`"),
    ast.Try: ("`try`", "test beforehand and `assert`; a failed run leaves nothing behind"),
    ast.With: ("`with`", "remove it: there is nothing to open in a contract"),
    ast.Import: ("an import inside a function", "write `from mhr import name` at the top of the file"),
    ast.ImportFrom: ("an import inside a function", "write `from mhr import name` at the top of the file"),
    ast.List: ("a list as a value", "use bytes, or a static buffer: `NAME = buffer(64)` at the top of the file"),
    ast.Dict: ("a dict", "use `state[key]`, or a constant tuple of pairs"),
    ast.Set: ("a set as a value", "use `state[key]`, or a constant tuple"),
    ast.ListComp: ("a list comprehension as a value", _REDUCED),
    ast.GeneratorExp: ("a generator as a value", _REDUCED),
    ast.DictComp: ("a dict comprehension", "write a loop"),
    ast.SetComp: ("a set comprehension", "write a loop"),
    ast.JoinedStr: ("an f-string as a value", "join bytes: b'text' + data"),
    ast.Delete: ("this `del`", "use only `del state[key]`"),
    ast.Yield: ("`yield`", "emit bytes, or call a function"),
    ast.YieldFrom: ("`yield from`", "emit bytes, or call a function"),
    ast.Starred: ("`*` before a value", "write each value out"),
    ast.Tuple: ("a tuple as a value", "give each item a name: `a, b = x, y`"),
}
"""For each unsupported syntax node, its description in the error and the advice on what to write instead."""
_HIDDEN_PREFIX: Final = re.compile(r"\$[0-9]+\$")  # begins the names of the compiler's temporaries


def refuse(file: str, node: ast.AST, message: str, fix: str = "") -> CompileError:
    """Return a CompileError at the location of `node`."""
    line, column = getattr(node, "lineno", 1), getattr(node, "col_offset", 0) + 1
    message, fix = (_HIDDEN_PREFIX.sub("", text) for text in (message, fix))
    return CompileError(message, field=f"{file}:{line}:{column}", fix=fix)


def outside(file: str, node: ast.AST) -> CompileError:
    """Return the error for syntax that contracts do not support."""
    what, fix = _INSTEAD.get(type(node)) or (quoted(node), "see docs/spec/contract-python.md")
    return refuse(file, node, f"{what} is outside the subset of Python that contracts support", fix)


def too_large(file: str, node: ast.AST) -> CompileError:
    return refuse(file, node, f"{quoted(node)} does not fit 64 bits", "stay within -2**63 to 2**63 - 1")


def quoted(node: ast.AST) -> str:
    """Return the beginning of the source of `node` in backticks, for an error message."""
    try:
        return f"`{ast.unparse(node).splitlines()[0][:60]}`"
    except ValueError:  # Python refuses to format an int with thousands of digits
        return "this number"


def parse(source: str, file: str) -> ast.Module:
    """Return the syntax tree of a contract. Raises CompileError if the source is not valid Python."""
    if len(source) > SOURCE_CHARACTERS_MAX:
        raise CompileError("the source file is too long", field=file, limit=f"{SOURCE_CHARACTERS_MAX} characters")
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            tree = ast.parse(source, file)
            compile(tree, file, "exec", dont_inherit=True)
            return tree
    except SyntaxError as error:
        place = f"{file}:{error.lineno or 1}:{error.offset or 1}"
        raise CompileError(f"the source is not valid Python: {error.msg}", field=place) from None
    except (ValueError, RecursionError, MemoryError) as error:
        raise CompileError(f"the source cannot be parsed as Python: {error}", field=f"{file}:1:1") from None
