"""Finds what a script cannot do in a runtime, before it is sent. What a run surely reaches is refused. What it may
reach gets a warning."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from quorate.client.drafting.python.advice import JPEG, OBSTACLES, WITHOUT_STARTER, obstacle_named, where_to_get
from quorate.client.drafting.python.reading import PythonFile, Reach
from quorate.errors import BadScript, MissingPackage, UserError

_JPEG_NAME = re.compile(r"(?i)(.*\.)?jpe?g")
_OF_32_BITS = ("hash", "sys.getsizeof", "struct.calcsize")


class ScriptFault(NamedTuple):
    reach: Reach
    error: UserError


class ImportedModule(NamedTuple):
    """A top-level module that the runtime or a package must have, and the file and line that import it."""

    name: str
    place: str
    reach: Reach

    def missing(self, runtime: str) -> ScriptFault:
        obstacle = obstacle_named(self.name)
        fix = f"{obstacle.what}: {obstacle.instead}" if obstacle else where_to_get(self.name)
        what = f"the runtime {runtime} has no module {self.name}"
        return ScriptFault(self.reach, MissingPackage(what, field=self.place, fix=fix))


def problems_in(file: PythonFile, reach: Reach, sent: Iterable[str], is_alone: bool = False) -> Iterator[ScriptFault]:
    """`reach` says how surely the file is imported. `sent` has the paths of the job's files. A script that
    `is_alone` runs without the starter."""
    obstacles = (*OBSTACLES, *WITHOUT_STARTER) if is_alone else OBSTACLES
    for module, statement in file.imports(""):
        if f"{module}.".startswith("quorate.shares."):
            what = "this is written for shares, but in an ordinary job each provider would read your files"
            place = f"{file.path}, line {statement.lineno}"
            yield ScriptFault(Reach.SURELY, BadScript(what, field=place, fix="add --privacy shares"))
    has_jpeg = any(map(_JPEG_NAME.fullmatch, sent))
    has_pillow = any(name.startswith(("PIL", "matplotlib")) for name, _ in file.imports(""))
    methods = (node for node in file.reach if isinstance(node, ast.FunctionDef) and node.name == "__hash__")
    unseen = {node for method in methods for node in ast.walk(method)}
    for call in sorted((node for node in file.reach if isinstance(node, ast.Call)), key=lambda node: node.lineno):
        name, surely = file.dotted(call.func), min(reach, file.reach[call])
        obstacle = obstacle_named(name, obstacles)
        if has_pillow and name.endswith(("Image.open", ".save", ".savefig", ".imread", ".imsave")):
            texts = [_end_of(given) for given in (*call.args, *(keyword.value for keyword in call.keywords))]
            if any(map(_JPEG_NAME.fullmatch, texts)):
                obstacle = JPEG
            elif has_jpeg and name.endswith("open") and not any(texts):
                obstacle, surely = JPEG, min(surely, Reach.PERHAPS)
        if name in _OF_32_BITS and call not in unseen:
            what = f"this runtime has 32 bits, so {name}() gives other numbers than on your machine"
            yield ScriptFault(Reach.PERHAPS, BadScript(what, field=f"{file.path}, line {call.lineno}"))
        if obstacle:
            place = f"{file.path}, line {call.lineno}"
            yield ScriptFault(surely, BadScript(obstacle.what, field=place, fix=obstacle.instead))


def _end_of(node: ast.expr) -> str:
    """How a text ends, if the script states it."""
    last = node.values[-1] if isinstance(node, ast.JoinedStr) and node.values else node
    return last.value if isinstance(last, ast.Constant) and isinstance(last.value, str) else ""
