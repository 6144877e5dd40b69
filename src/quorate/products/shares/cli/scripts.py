"""Finds the function to run in a script for `--privacy shares`. The script runs locally, and no provider gets it.

A script from a notebook often ends with `risk.run(...)`. That line must not start a job, especially when the user only
wants a quote, so statements that use the function are skipped.
"""

from __future__ import annotations

import ast
import contextlib
import symtable
import sys
import traceback
import types
from collections.abc import Iterator
from pathlib import Path

from quorate.errors import BadScript, BadTable, InvalidField, QuorateError
from quorate.files.script_source import python_source
from quorate.products.shares.client.program import SharesProgram
from quorate.tables.doubts import UnclearTable

MODULE = "__shares__"
DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef, ast.Import, ast.ImportFrom)


def _require_script(path: Path) -> None:
    """Raise InvalidField unless the path names a Python script."""
    if path.suffix.lower() == ".py":
        return
    said = f"{path.name} is not a Python script, and only a Python function can run on secret shares"
    fix = "write a function with @qs.program: see docs/guides/privacy/shares.md"
    if path.suffix.lower() == ".onnx":
        fix = f"split the model, with --privacy shares,split, --input and --epsilon, or {fix}"
    raise InvalidField(said, field="privacy", fix=fix)


def function_in(path: Path, entry: str) -> tuple[str, SharesProgram]:
    """Load the script, and return the name and value of its `@qs.program` function. Call it inside `as_script`."""
    _require_script(path)
    statements = ast.parse(python_source(path), str(path)).body
    module = sys.modules[MODULE] = types.ModuleType(MODULE)
    module.__file__ = str(path)
    try:
        exec(compile(ast.Module(_defining(statements), []), str(path), "exec", dont_inherit=True), vars(module))
    except UnclearTable as doubt:  # the command's options do not apply to a table that the script opens itself
        raise BadTable(doubt.message, field=doubt.field, fix=f"in {path.name}, {doubt.fix}") from None
    found = {name: value for name, value in vars(module).items() if isinstance(value, SharesProgram)}
    if not found:
        raise BadScript(
            "the script has no function marked with @qs.program",
            field=str(path),
            fix="add @qs.program above the function to run",
        )
    name = entry or (next(iter(found)) if len(found) == 1 else path.stem)
    if name not in found:
        raise InvalidField(
            f"the function to run is unknown or ambiguous; {path.name} defines {', '.join(found)}",
            field="entry",
            fix="choose one of them with --entry",
        )
    return name, found[name]


@contextlib.contextmanager
def as_script(path: Path) -> Iterator[None]:
    """Let the script import modules next to it, send its output to stderr, and report its errors with their line."""
    sys.path.insert(0, folder := str(path.absolute().parent))
    try:
        with contextlib.redirect_stdout(sys.stderr):
            yield
    except QuorateError:
        raise
    except SyntaxError as error:
        raise BadScript(error.msg, field=f"{error.filename}, line {error.lineno}", fix="correct that line") from None
    except Exception as error:
        lines = [frame.lineno for frame in traceback.extract_tb(error.__traceback__) if frame.filename == str(path)]
        if not lines:
            raise
        message = f"{type(error).__name__}: {error}"
        fix = "correct that line, or the arguments"
        raise BadScript(message, field=f"{path}, line {lines[-1]}", fix=fix) from None
    finally:
        sys.path.remove(folder)


def _defining(statements: list[ast.stmt]) -> list[ast.stmt]:
    """Return the statements, minus those that use a `@qs.program` function or a value derived from such a function."""
    statements = [one for one in statements if not _is_main(one)]
    functions = [one for one in statements if isinstance(one, ast.FunctionDef)]
    programs = [one for one in functions if any("program" in ast.unparse(mark) for mark in one.decorator_list)]
    names = [_names(one) for one in statements]
    tainted = _spread({one.name for one in programs}, names)
    first = programs[0].lineno if programs else 0
    pairs = zip(statements, names, strict=True)
    return [one for one, (read, _) in pairs if one.lineno < first or isinstance(one, DEFINITIONS) or not read & tainted]


def _is_main(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and not statement.orelse and "== '__main__'" in ast.unparse(statement.test)


def _spread(names: set[str], links: list[tuple[set[str], set[str]]]) -> set[str]:
    while more := {name for before, after in links if before & names for name in after} - names:
        names = names | more
    return names


def _names(statement: ast.stmt) -> tuple[set[str], set[str]]:
    """Return the global names that a statement reads, and the global names that it binds."""
    scopes = [symtable.symtable(ast.unparse(statement), MODULE, "exec")]
    for scope in scopes:
        scopes += scope.get_children()
    symbols = [one for scope in scopes for one in scope.get_symbols() if one.is_global()]
    read = {one.get_name() for one in symbols if one.is_referenced()}
    return read, {one.get_name() for one in symbols if one.is_assigned() or one.is_imported()}
