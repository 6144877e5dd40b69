"""Compiles the modules of one package to .pyc files, with the Python interpreter that a job supplies.

Only that interpreter can write its bytecode, and it is untrusted. So its jail can only read the runtime's /usr (the
*root*), the package `python` and the package to compile. It prints the .pyc files, and this module chooses their paths
and limits their sizes. The jail uses the determinism shim like a job, so every provider gets the same bytes.
"""

from __future__ import annotations

import functools
import io
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.errors import InvalidField, WorldError
from quorate.execute.determinism.pinning import pinned
from quorate.execute.engine import OUTPUT_BYTES_MAX
from quorate.execute.native.conda_unpack import BLOCK_BYTES
from quorate.execute.native.editions import SECOND_EDITION
from quorate.execute.native.environment_tree import place_of
from quorate.execute.native.jailed import SOURCE_BYTES_MAX, bytecode_bytes_max
from quorate.execute.native.jailed_local import ANY_SITE, PACKAGE_TIME_S, PREFIX
from quorate.execute.native.wheel_trees import LIMITS, TREE, normalise
from quorate.execute.packages.cache import in_thread
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.runs.trap import RunStatus

SHIM_EDITION = SECOND_EDITION.number
"""All editions share the bytecode of a package, so it is always compiled under the same shim."""
LENGTH_BYTES = 4
COMPILED = re.compile(r"(?!.*/(tests?|lib2to3|ensurepip|pydoc_data|__pycache__)/)[ -~]*/[\w.-]{1,200}\.py", re.ASCII)
"""The modules that get bytecode. Tests are half of the sources of pandas and scipy, and jobs rarely import them."""
PROGRAM = f"""
import gc, marshal, sys
from _frozen_importlib_external import MAGIC_NUMBER
gc.disable()
words = sys.stdin.buffer.read().decode().split("\\0")
for path, name, bytes_max in zip(words[::3], words[1::3], words[2::3]):
    with open(b"/in/" + path.encode(), "rb") as file:
        source = file.read()
    fields = ({PACKAGE_TIME_S}, len(source)) if sys.version_info < (3, 7) else (1, 0, 0)
    try:
        code = marshal.dumps(compile(source, name, "exec", dont_inherit=True))
        code = MAGIC_NUMBER + b"".join(field.to_bytes(4, "little") for field in fields) + code
    except (SyntaxError, ValueError, RecursionError, MemoryError, OverflowError):
        code = b""
    code = code if len(code) <= int(bytes_max) else b""
    sys.stdout.buffer.write(len(code).to_bytes({LENGTH_BYTES}, "little") + code)
"""
"""The compiling script, for Python 3.6 to 3.15. From 3.7 on, its .pyc header turns off the source check (PEP 552)."""


class Source(NamedTuple):
    """A module, by its path in the tree of its package."""

    path: str
    size_bytes: int


def list_sources(tree: Path, python: str) -> list[Source]:
    """Return the modules for this Python that came without bytecode, in a fixed order. No link is followed."""
    files = dict(_walk(str(tree), "", (f"{ANY_SITE}/", f"lib/python{python}/")))
    sources = [
        Source(path, entry.stat(follow_symlinks=False).st_size)
        for path, entry in sorted(files.items())
        if COMPILED.fullmatch(path) and _bytecode_path(path, python) not in files
    ]
    return [source for source in sources if source.size_bytes <= SOURCE_BYTES_MAX]


def _walk(tree: str, folder: str, tops: tuple[str, ...]) -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Yield the regular files below the directories `tops`, with their paths in the tree."""
    for entry in os.scandir(f"{tree}/{folder}"):
        path = folder + entry.name
        if entry.is_file(follow_symlinks=False) and path.startswith(tops):
            yield path, entry
        elif entry.is_dir(follow_symlinks=False) and (path == "lib" or f"{path}/".startswith(tops)):
            yield from _walk(tree, f"{path}/", tops)


def room_for(sources: list[Source]) -> int:
    """Return the maximum disk space that the bytecode of these modules and its directories can take."""
    return _count_folders(sources) * BLOCK_BYTES + sum(BLOCK_BYTES + bytecode_bytes_max(size) for _, size in sources)


class Compiler(NamedTuple):
    """Compiles with a job's Python. `interpreter` is its unpacked conda package, and `python` its version (3.x)."""

    supervisors: JailSupervisors
    root: Path
    interpreter: Path
    python: str

    async def compile(self, tree: Path, sources: list[Source], target: Path) -> int:
        """Write the .pyc files of the sources in `tree` below `target`, and return their disk usage. Raise InvalidField
        if the interpreter misbehaves, and WorldError if this machine fails."""
        target.mkdir()
        size_bytes = _count_folders(sources) * BLOCK_BYTES
        for batch in _split(sources):
            output = await self._run(tree, batch)
            size_bytes += await in_thread(functools.partial(self._write, batch, output, target))
        return size_bytes

    async def _run(self, tree: Path, batch: list[Source]) -> bytes:
        base = self.root.parent
        rows = [
            (path, f"{PREFIX}/{place_of(path, self.python)}", str(bytecode_bytes_max(size))) for path, size in batch
        ]
        folders = {"/usr": self.root / TREE, "/python": self.interpreter, "/in": tree}
        command = JailCommand(
            argv=(f"/python/bin/python{self.python}", "-sSB", "-Wignore", "-c", PROGRAM),
            limits=msgspec.structs.replace(LIMITS, output_bytes=sum(map(_output_bytes_max, batch))),
            environment=("LANG=C.UTF-8", "PYTHONHOME=/python"),
            stdin="\0".join(word for row in rows for word in row).encode(),
            started_ms=PACKAGE_TIME_S * 1000,
            mounts=tuple(JailMount(str(source.relative_to(base)), place) for place, source in folders.items()),
            links={"/lib64": "usr/lib64", "/lib": "usr/lib", "/bin": "usr/bin"},
        )
        ended = await self.supervisors.run(base, pinned(command, b"", SHIM_EDITION))
        if ended.status in (RunStatus.WALL_CLOCK, RunStatus.CPU_SHARE):
            raise WorldError(
                f"compiling a Python package to bytecode timed out ({ended.status})", field="runtime", fix="try again"
            )
        if ended.status is not RunStatus.SUCCESS:
            detail = "".join(filter(str.isprintable, ended.log[-120:].decode(errors="replace")))
            raise InvalidField(f"it ended as {ended.status} ({detail})" if detail else f"it ended as {ended.status}")
        return ended.output

    def _write(self, batch: list[Source], output: bytes, target: Path) -> int:
        stream = io.BytesIO(output)
        size_bytes = 0
        for source in batch:
            header = stream.read(LENGTH_BYTES)
            length = int.from_bytes(header, "little")
            code = stream.read(length)
            if len(header) + len(code) != LENGTH_BYTES + length or length > bytecode_bytes_max(source.size_bytes):
                raise InvalidField("it printed something other than bytecode")
            if code:
                path = target / _bytecode_path(source.path, self.python)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(code)
                normalise(path, 0o644)
                size_bytes += -(-length // BLOCK_BYTES) * BLOCK_BYTES
        return size_bytes


def _bytecode_path(source: str, python: str) -> str:
    folder, _, name = source.rpartition("/")
    return f"{folder}/__pycache__/{name.removesuffix('.py')}.cpython-{python.replace('.', '')}.pyc"


def _count_folders(sources: list[Source]) -> int:
    parents = {source.path.rpartition("/")[0] for source in sources}
    return 1 + len({folder for parent in parents for folder in Path(parent, "_").parents}) + len(parents)


def _output_bytes_max(source: Source) -> int:
    return LENGTH_BYTES + bytecode_bytes_max(source.size_bytes)


def _split(sources: list[Source]) -> Iterator[list[Source]]:
    """Split the sources into batches whose bytecode fits into the output of one jail."""
    batch: list[Source] = []
    size_bytes = 0
    for source in sources:
        if size_bytes + _output_bytes_max(source) > OUTPUT_BYTES_MAX:
            yield batch
            batch, size_bytes = [], 0
        batch.append(source)
        size_bytes += _output_bytes_max(source)
    yield batch
