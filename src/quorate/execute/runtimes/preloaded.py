"""Lets each script of a preloaded edition begin in a Python that has already started and has compiled the starter.

The module of such a runtime is a plain command, which exports only `_start`. A worker runs it once with the function
`preload` of `preloaded_starter.py.txt`, and keeps its memory. For each script it maps that memory into a new instance
and calls `_start` again. CPython finds itself initialised, takes the new arguments, and goes on.

No job has a part in that memory, so every worker computes the same one. All of this decides votes: a change needs a
new edition.
"""

from __future__ import annotations

import contextlib
from functools import partial

import wasmtime

from quorate.execute.engine import COMMAND, Limits, Task
from quorate.execute.runtimes.published import Preloading
from quorate.execute.wasm.memory_reset import MemorySnapshot
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.execute.wasm.wasmtime_engine import CompiledProgram, GuestWorld, HostFault, WasmtimeEngine, call_export
from quorate.model.program import GIVEN
from quorate.model.runtime import Runtime
from quorate.model.trap import RunStatus
from quorate.model.units import MIB
from quorate.model.workspace import RunFile, Workspace

MODULES = ("types", "operator", "keyword", "reprlib", "collections", "functools", "enum", "copyreg", "re")
"""`re` and the files that it imports. Most scripts need them, if only for `csv`, `json` or `pathlib`."""
_LIMITS = Limits(memory_bytes=64 * MIB, fuel=10**10)
_PRELOAD, _HEAD, _SOURCES = "preload.py", "head", "sources"


class PreloadedPython:
    """Make it before the jail stands, and call `preload` after that."""

    def __init__(self, engine: WasmtimeEngine, runtime: Runtime, preloading: Preloading) -> None:
        self._engine = engine
        self._runtime = runtime
        self._preloading = preloading
        self._snapshot = MemorySnapshot(engine.memory)

    def preload(self, program: CompiledProgram) -> None:
        """Compute the memory from which scripts start. Raises HostFault."""
        runtime, starter = self._runtime, self._preloading.starter
        source = f"{runtime.starter}preload({MODULES!a}, {_HEAD!a}, {_SOURCES!a})"
        texts = {_HEAD: starter.head, _PRELOAD: f"exec({source!a}, {{}})", _SOURCES: starter.sources}
        files = tuple(RunFile(path, text.encode()) for path, text in texts.items())
        task = Task(
            id=b"preload",
            module=b"",
            digest=runtime.module,
            profile=COMMAND,
            entry="_start",
            args=(f"/{_PRELOAD}",),
            limits=_LIMITS,
            given=GIVEN,
            workspace=Workspace(name="python", environment=runtime.environment, files=files, data=()),
        )
        ended = self._engine.run_admitted(program, task, GuestWorld(enter=self._start_and_keep))
        if ended.status is not RunStatus.SUCCESS:
            raise HostFault(f"preloading {runtime.name} ended as {ended.status}: {ended.log[-200:]!r}")

    def resume(self, world: GuestWorld) -> GuestWorld:
        """Return the world of a run that starts from the preloaded memory."""
        return world._replace(attach=partial(_cover, self._snapshot), has_image=True)

    def _start_and_keep(self, store: wasmtime.Store, instance: wasmtime.Instance, session: WasiSession) -> int:
        with contextlib.suppress(wasmtime.Trap):  # this is how the engine leaves a guest that exits
            call_export(store, instance, "_start", (), 0)
        self._engine.memory.write(self._preloading.started_flag_address, bytes(4))
        return 0 if session.ending and self._snapshot.take() else 1


def resuming_source(task: Task) -> str:
    """Return the command of `python -c` that starts the script of the task in the preloaded memory."""
    workspace = task.workspace
    arguments = ([workspace.name, *task.args], workspace.environment, not _may_replace_module(workspace))
    return f"__import__('sys').stdout.resume{arguments!a}"


def _may_replace_module(workspace: Workspace) -> bool:
    """A job's own `enum.py` hides the standard one. Such a job must import all of `MODULES` itself."""
    paths = (file.path for holder in (workspace, *workspace.data) for file in holder.files)
    return any(name.removesuffix(".py").removesuffix(".pyc") in MODULES for path in paths for name in path.split("/"))


def _cover(snapshot: MemorySnapshot, store: wasmtime.Store, instance: wasmtime.Instance, _: WasiSession) -> None:
    memory = instance.exports(store)["memory"]
    assert isinstance(memory, wasmtime.Memory)
    if not snapshot.cover_new(store, memory):
        raise GuestStopped(RunStatus.MEMORY_LIMIT, "the runtime alone takes more memory")
