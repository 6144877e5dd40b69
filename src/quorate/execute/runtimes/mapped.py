"""Runs a runtime in a worker. Its files are memory-mapped before the jail is set up; each script gets a new store.

A runtime with a prelude (start-up imports) exports `turn`, which runs source code and returns. Between two such calls
all of its state is in its memory, so a snapshot of the memory, the image, can be mapped into a new wasmtime store. A
runtime without a prelude is a plain command that starts afresh each time. `preloaded.py` speeds up both kinds.
"""

from __future__ import annotations

import mmap
import struct
import zipfile
import zlib
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from quorate.errors import InvalidField
from quorate.execute.engine import COMMAND, WASM_PAGE_BYTES, RunEnd, Task
from quorate.execute.runtimes.chunk_format import chunk_in
from quorate.execute.runtimes.chunk_run import ChunkRun
from quorate.execute.runtimes.preloaded import PreloadedPython
from quorate.execute.runtimes.published import FONTS, IMAGE, LIBRARY, PRELUDE_ENTRY, SCRIPT_ENTRY, PublishedRuntime
from quorate.execute.wasm.machine_code import MAC_BYTES
from quorate.execute.wasm.memory_reset import MemorySnapshot
from quorate.execute.wasm.wasi.file_content import HeldContent
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.execute.wasm.wasmtime_engine import CompiledProgram, GuestWorld, HostFault, Libraries, WasmtimeEngine
from quorate.model.locks.runtime import Runtime
from quorate.model.runs.trap import RunStatus

if TYPE_CHECKING:
    import wasmtime

FONTS_FOLDER = "/usr/share/matplotlib"
CRASHED = b"quorate: Python crashed, probably in a deep recursion; use a loop, or --runtime python\n"
_ZIP_HEADER = struct.Struct("<26xHH")
"""A zip member's local header. It ends with the lengths of the two fields that follow it."""


class MappedRuntime:
    """Runs scripts through the same methods as the engine. `files` are the runtime's verified descriptors."""

    def __init__(self, engine: WasmtimeEngine, known: PublishedRuntime, files: Mapping[str, int]) -> None:
        self._engine = engine
        runtime = self._runtime = known.runtime
        self._pages = MemorySnapshot(engine.memory) if known.runs_chunks else None  # chunks are batches of calls
        self._image = files.get(IMAGE, -1)
        self._image_bytes = len(_mapped(self._image)) if IMAGE in files else 0
        self._entry = PRELUDE_ENTRY if runtime.prelude and IMAGE not in files else SCRIPT_ENTRY
        self._contents = library_of(runtime, files)
        self._preloaded = PreloadedPython(engine, runtime, known.preloading) if known.preloading else None

    def preload(self, program: CompiledProgram) -> None:
        """Compute the memory in which Python has already started, if the edition is a preloaded one. Call this once,
        inside the jail. Raises HostFault."""
        if self._preloaded:
            self._preloaded.preload(program, GuestWorld((lambda meter: self._contents,)), self._from_image)

    def run(self, program: CompiledProgram, task: Task, dependencies: Libraries, world: GuestWorld) -> RunEnd:
        """Run the script that the workspace names. During installation the runtime has no image yet, so this runs only
        the prelude, and the output is the compressed image."""
        if task.entry != self._entry or task.profile != COMMAND or dependencies:
            raise InvalidField(
                "a runtime runs only scripts, but the job specifies another entry function, another profile or "
                "dependencies",
                field="entry",
                limit=self._entry,
            )
        if self._pages is None or (chunk := chunk_in(task.stdin)) is None:
            return self._run(program, task, world)
        return ChunkRun(task, chunk, self._pages, partial(self._refine_status, task)).run_and_bill(
            lambda one, attach: self._run(program, one, GuestWorld(world.mounts, attach=attach)),
            program,
            world.on_repeat,
        )

    def _run(self, program: CompiledProgram, task: Task, world: GuestWorld) -> RunEnd:
        world = world._replace(mounts=(lambda meter: self._contents, *world.mounts))
        source = _describe_start(self._runtime, task)
        if self._preloaded:
            # A seed must give the same random numbers in the plain and in the preloaded edition.
            plain = self._preloaded.plain
            seed_task = replace(task, digest=plain.program.digest)
            if not self._runtime.prelude:
                seed_task = self._as_command(seed_task, _describe_start(plain.runtime, task))
            source = self._preloaded.describe_resumption(task)
            world = world._replace(attach=partial(self._preloaded.cover, seed_task), has_image=True)
        if task.entry == PRELUDE_ENTRY:
            # Seed random numbers with the module's digest, because the runtime's digest depends on the image.
            workspace = replace(task.workspace, name="python", environment=self._runtime.environment)
            task = replace(task, workspace=workspace, digest=self._runtime.module)
            world = world._replace(enter=self._make_image)
        elif self._runtime.prelude:
            enter = self._next_turn if self._preloaded else self._from_image
            world = world._replace(enter=partial(enter, source), has_image=True)
        else:
            task = self._as_command(task, source)
        return self._refine_status(task, self._engine.run_admitted(program, task, world))

    def _as_command(self, task: Task, source: str) -> Task:
        """Return the task with which a runtime without an image runs this source code."""
        workspace = replace(task.workspace, name="python", environment=self._runtime.environment)
        return replace(task, workspace=workspace, entry="_start", args=("-c", source))

    def _refine_status(self, task: Task, ended: RunEnd) -> RunEnd:
        if self._engine.memory.refused and ended.exit_code == 1 and b"MemoryError" in ended.log[-1024:]:
            return replace(ended, status=RunStatus.MEMORY_LIMIT, exit_code=0, files=(), removed=(), symlinks=())
        if ended.status is RunStatus.OUT_OF_BOUNDS:
            return replace(ended, log=(ended.log + CRASHED)[: task.limits.log_bytes])
        return ended

    def run_each(
        self, program: CompiledProgram, task: Task, inputs: Sequence[bytes], dependencies: Libraries, world: GuestWorld
    ) -> Iterator[RunEnd]:
        for stdin in inputs:
            yield self.run(program, replace(task, stdin=stdin), dependencies, world)

    def _from_image(self, source: str, store: wasmtime.Store, instance: wasmtime.Instance, session: WasiSession) -> int:
        exports: Any = instance.exports(store)
        memory = self._engine.memory
        lacking_bytes = self._image_bytes - exports["memory"].data_len(store)
        if memory.held_bytes + lacking_bytes > memory.limit_bytes:
            raise GuestStopped(RunStatus.MEMORY_LIMIT, f"the runtime alone takes {self._image_bytes >> 20} MiB")
        exports["memory"].grow(store, lacking_bytes // WASM_PAGE_BYTES)
        if not memory.cover(self._image):
            raise HostFault("the image cannot be mapped: this machine failed to load the runtime's memory snapshot")
        return self._next_turn(source, store, instance, session)

    def _next_turn(self, source: str, store: wasmtime.Store, instance: wasmtime.Instance, session: WasiSession) -> int:
        self._mount_fonts(session)
        return self._turn(store, instance.exports(store), source)

    def _make_image(self, store: wasmtime.Store, instance: wasmtime.Instance, session: WasiSession) -> int:
        exports: Any = instance.exports(store)
        self._mount_fonts(session)
        open_before = len(session.descriptors)
        if exit_code := self._turn(store, exports, f"exec({self._runtime.prelude!a}, {{}})"):
            return exit_code
        if len(session.descriptors) != open_before or session.streams.output:
            raise GuestStopped(RunStatus.NONZERO_EXIT, "the prelude has printed, or left a file open", 1)
        session.streams.output += zlib.compress(session.read(0, exports["memory"].data_len(store)), 1)
        return 0

    def _mount_fonts(self, session: WasiSession) -> None:
        """Expose matplotlib's data files, which it opens as plain files beside its code inside the archive."""
        session.preopen(FONTS_FOLDER, fonts_path(self._runtime))

    def _turn(self, store: wasmtime.Store, exports: Any, source: str) -> int:
        data = source.encode()
        pointer = exports["host_alloc"](store, len(data)) & 0xFFFFFFFF
        if not pointer or not self._engine.memory.write(pointer, data):
            raise GuestStopped(RunStatus.MEMORY_LIMIT, "the arguments do not fit into the memory")
        return int(exports["turn"](store, pointer, len(data)) != 0)


def library_of(runtime: Runtime, files: Mapping[str, int]) -> list[tuple[str, HeldContent]]:
    """Return the files that a guest of the runtime sees under `/usr`: the zipped library and matplotlib's data."""
    if LIBRARY not in files:
        return []
    return [(_library_path(runtime), HeldContent(_mapped(files[LIBRARY]))), *_fonts(files[FONTS])]


def fonts_path(runtime: Runtime) -> str:
    """Return the path at which the guest looks for the files of `FONTS_FOLDER`."""
    return f"{_library_path(runtime)}/matplotlib/mpl-data"


def _library_path(runtime: Runtime) -> str:
    return f"/usr/local/lib/python{runtime.version.replace('.', '')}.zip"


def _describe_start(runtime: Runtime, task: Task) -> str:
    call = f"start({[task.workspace.name, *task.args]!a}, {task.workspace.environment!a})"
    return f"exec({runtime.starter + call!a}, {{}})"


def _mapped(descriptor: int) -> memoryview:
    return memoryview(mmap.mmap(descriptor, 0, mmap.MAP_PRIVATE, mmap.PROT_READ))[:-MAC_BYTES]


def _fonts(descriptor: int) -> Iterator[tuple[str, HeldContent]]:
    """Yield the files of an uncompressed zip archive, without copying them. The archive is reopened, because all
    workers share the descriptor and its file position."""
    data = _mapped(descriptor)
    with zipfile.ZipFile(f"/proc/self/fd/{descriptor}") as archive:
        for member in archive.infolist():
            start = member.header_offset + _ZIP_HEADER.size + sum(_ZIP_HEADER.unpack_from(data, member.header_offset))
            yield f"{FONTS_FOLDER}/{member.filename}", HeldContent(data[start : start + member.file_size])
