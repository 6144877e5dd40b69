"""Finds the operations of a script that a runtime does not support, before the script is sent.

An operation that a run surely reaches is an error. An operation that it only may reach causes a warning.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from quorate.environments.import_reach import Reach
from quorate.errors import BadScript, MissingPackage, UserError
from quorate.scripts.languages.python import unsupported_calls
from quorate.scripts.languages.python.source_analysis import PythonFile

_JPEG_NAME = re.compile(r"(?i)(.*\.)?jpe?g")
_WORD_SIZE_CALLS = ("hash", "sys.getsizeof", "struct.calcsize")
_PROCESSES = unsupported_calls.obstacle_named("subprocess.run")  # the obstacle to starting a process
_C_LONG = re.compile(r"ctypes\.c_(u?long|s?size_t)")
_TAKES_FORMAT = re.compile(r"array\.array|struct\.(Struct|(iter_)?(un)?pack(_from|_into)?)")
_NATIVE_LONG = re.compile(r"(?=.*[lLnNP])@?[\d\s%{}xcbB?hHiIlLqQnNefdspP]+")


class ScriptProblem(NamedTuple):
    """A problem in a script, and how surely a run reaches it."""

    reach: Reach
    error: UserError


class ImportedModule(NamedTuple):
    """A top-level module that the runtime or a package must have, and the file and line that import it."""

    name: str
    place: str
    reach: Reach

    def missing(self, runtime: str) -> ScriptProblem:
        obstacle = unsupported_calls.obstacle_named(self.name)
        fix = f"{obstacle.what}: {obstacle.instead}" if obstacle else unsupported_calls.where_to_get(self.name)
        what = f"the runtime {runtime} has no module {self.name}"
        return ScriptProblem(self.reach, MissingPackage(what, field=self.place, fix=fix))


def problems_in(
    file: PythonFile, reach: Reach, sent: Iterable[str], lacks_starter: bool = False
) -> Iterator[ScriptProblem]:
    """Yield the operations of the file that fail or behave differently in a WebAssembly runtime.

    `reach` is how surely the file is imported, and `sent` lists the job's files. `lacks_starter` is set if the script
    runs without Quorate's startup code, which emulates features such as threads.
    """
    obstacles = (
        (*unsupported_calls.OBSTACLES, *unsupported_calls.WITHOUT_STARTER)
        if lacks_starter
        else unsupported_calls.OBSTACLES
    )
    yield from _find_shares_imports(file)
    has_jpeg = any(map(_JPEG_NAME.fullmatch, sent))
    has_pillow = any(name.startswith(("PIL", "matplotlib")) for name, _ in file.imports(""))
    methods = (node for node in file.reach if isinstance(node, ast.FunctionDef) and node.name == "__hash__")
    unseen = {node for method in methods for node in ast.walk(method)}
    tries = (node for node, surely in file.reach.items() if isinstance(node, ast.Try) and surely)
    caught = {node for attempt in tries for node in ast.walk(attempt)}
    for call in sorted((node for node in file.reach if isinstance(node, ast.Call)), key=lambda node: node.lineno):
        name = file.dotted(call.func)
        surely = min(reach, file.reach[call])
        obstacle = unsupported_calls.obstacle_named(name, obstacles)
        if has_pillow and name.endswith(("Image.open", ".save", ".savefig", ".imread", ".imsave")):
            texts = [_end_of(given) for given in (*call.args, *(keyword.value for keyword in call.keywords))]
            if any(map(_JPEG_NAME.fullmatch, texts)):
                obstacle = unsupported_calls.JPEG
            elif has_jpeg and name.endswith("open") and not any(texts):
                obstacle = unsupported_calls.JPEG
                surely = min(surely, Reach.PERHAPS)
        if obstacle is _PROCESSES and call in caught:  # the script would silently use its fallback
            surely = min(reach, Reach.PERHAPS)
        if (name in _WORD_SIZE_CALLS and call not in unseen) or _has_c_long(file, name, call):
            what = f"this runtime is 32-bit, so {name}() returns other numbers than on your machine"
            yield ScriptProblem(Reach.PERHAPS, BadScript(what, field=f"{file.path}, line {call.lineno}"))
        if getattr(call.func, "attr", "") == "__subclasses__" and _names_root_class(file):
            what = "a runtime may have loaded more modules than your Python, so __subclasses__() may find more classes"
            yield ScriptProblem(Reach.PERHAPS, BadScript(what, field=f"{file.path}, line {call.lineno}"))
        if obstacle:
            place = f"{file.path}, line {call.lineno}"
            yield ScriptProblem(surely, BadScript(obstacle.what, field=place, fix=obstacle.instead))


def native_problems_in(file: PythonFile, reach: Reach) -> Iterator[ScriptProblem]:
    yield from _find_shares_imports(file)


def _find_shares_imports(file: PythonFile) -> Iterator[ScriptProblem]:
    for module, statement in file.imports(""):
        if f"{module}.".startswith("quorate.shares."):
            what = (
                "this script is written for secret shares, but in an ordinary job each provider would read your files"
            )
            place = f"{file.path}, line {statement.lineno}"
            yield ScriptProblem(Reach.SURELY, BadScript(what, field=place, fix="add --privacy shares"))


def _names_root_class(file: PythonFile) -> bool:
    """Return whether a call uses `object`, `BaseException` or `Exception` as an argument or as its receiver."""
    calls = (node for node in file.reach if isinstance(node, ast.Call))
    values = (value for call in calls for value in (*call.args, getattr(call.func, "value", None)))
    return any(getattr(value, "id", "") in ("object", "BaseException", "Exception") for value in values)


def _has_c_long(file: PythonFile, name: str, call: ast.Call) -> bool:
    """Return whether the call uses a C type whose size depends on the platform, such as `long`.

    If its format is in a variable, every string of the file is checked.
    """
    if not (_TAKES_FORMAT.fullmatch(name) and call.args):
        return bool(_C_LONG.fullmatch(name))
    nodes = ast.walk(file.tree if isinstance(call.args[0], ast.Name | ast.Attribute) else call.args[0])
    texts = [node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)]
    is_standard = isinstance(call.args[0], ast.JoinedStr | ast.BinOp) and any(
        text[:1] in tuple("<>=!") for text in texts
    )
    return not is_standard and any(map(_NATIVE_LONG.fullmatch, texts))


def _end_of(node: ast.expr) -> str:
    """Return a string literal or the constant end of an f-string, or "" for any other node."""
    last = node.values[-1] if isinstance(node, ast.JoinedStr) and node.values else node
    return last.value if isinstance(last, ast.Constant) and isinstance(last.value, str) else ""
