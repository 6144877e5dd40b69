"""Lets each script of a preloaded edition begin in a Python that has already started and has compiled the starter.

A worker runs the function `preload` of `preloaded_starter.py.txt` once, and keeps the memory. It maps that memory into
a new instance for each script. A runtime with an image then goes on with its next `turn`. A plain command exports only
`_start`, so that is called again: CPython finds itself initialised, takes the new arguments, and goes on.

No job has a part in that memory, so every worker computes the same one. All of this decides votes: a change needs a
new edition.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from functools import partial

import wasmtime

from quorate.execute.engine import COMMAND, Limits, Task
from quorate.execute.runtimes.published import Preloading
from quorate.execute.wasm.memory_reset import MemorySnapshot
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.execute.wasm.wasmtime_engine import CompiledProgram, GuestWorld, HostFault, WasmtimeEngine, call_export
from quorate.model.locks.runtime import Runtime
from quorate.model.program import GIVEN
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile, Workspace
from quorate.model.units import MIB

MODULES = ("types", "operator", "keyword", "reprlib", "collections", "functools", "enum", "copyreg", "re")
"""A runtime without an image also imports `re` and what that needs. Most scripts do, if only for `csv` or `json`."""
_LIMITS = Limits(memory_bytes=256 * MIB, fuel=10**10)
_HEAD, _PRELOAD, _SOURCES = "head", "preload.py", "sources"

RunInImage = Callable[[str, wasmtime.Store, wasmtime.Instance, WasiSession], int]
"""Runs source code in the image of the runtime, and returns the exit code."""


class PreloadedPython:
    """Make it before the jail stands, and call `preload` after that."""

    def __init__(self, engine: WasmtimeEngine, runtime: Runtime, preloading: Preloading) -> None:
        self._engine = engine
        self._runtime = runtime
        self._preloading = preloading
        self.plain = preloading.plain
        self._snapshot = MemorySnapshot(engine.memory)

    def preload(self, program: CompiledProgram, world: GuestWorld, run_in_image: RunInImage) -> None:
        """Compute the memory from which scripts start. Raises HostFault."""
        runtime, starter = self._runtime, self._preloading.starter
        calls = f"preload({_HEAD!a}, {_SOURCES!a})" + ("" if runtime.image else f"; preload_command({MODULES!a})")
        source = f"exec({runtime.starter + calls!a}, {{}})"
        texts = {_HEAD: starter.head, _PRELOAD: source, _SOURCES: starter.sources}
        files = tuple(RunFile(path, text.encode()) for path, text in texts.items())
        task = Task(
            id=b"preload",
            module=b"",
            digest=runtime.module,
            profile=COMMAND,
            args=(f"/{_PRELOAD}",),
            limits=_LIMITS,
            given=GIVEN,
            workspace=Workspace(name="python", environment=runtime.environment, files=files, data=()),
        )

        def run_and_keep(store: wasmtime.Store, instance: wasmtime.Instance, session: WasiSession) -> int:
            run = partial(run_in_image, source) if runtime.image else self._run_command
            return run(store, instance, session) or int(not self._snapshot.take())

        world = world._replace(enter=run_and_keep, has_image=bool(runtime.image))
        ended = self._engine.run_admitted(program, task, world)
        if ended.status is not RunStatus.SUCCESS:
            raise HostFault(f"preloading {runtime.name} ended as {ended.status}: {ended.log[-200:]!r}")

    def describe_resumption(self, task: Task) -> str:
        """Return the source code that starts the script of the task in the preloaded memory."""
        workspace = task.workspace
        dropped = MODULES if not self._runtime.image and _may_replace_module(workspace) else ()
        arguments = ([workspace.name, *task.args], workspace.environment, self._find_settings(workspace), dropped)
        return f"vars(__import__('sys')).pop('_resume'){arguments!a}"

    def cover(self, seed_task: Task, store: wasmtime.Store, instance: wasmtime.Instance, session: WasiSession) -> None:
        """Give a new instance the preloaded memory, and the random numbers of `seed_task`. Raises GuestStopped and
        HostFault."""
        session.seed_task = seed_task
        memory = instance.exports(store)["memory"]
        assert isinstance(memory, wasmtime.Memory)
        if not self._snapshot.cover_new(store, memory):
            raise GuestStopped(RunStatus.MEMORY_LIMIT, "the runtime alone takes more memory")

    def _find_settings(self, workspace: Workspace) -> tuple[int, int] | None:
        """Return where the settings before the sources lie in the job's starter. None for any other first file."""
        starter = self._preloading.starter
        head, end = starter.head.encode(), f"'sources': {starter.sources}, 'patterns': []}})".encode()
        first = next((file.content for file in workspace.files if file.path == workspace.name), b"")
        return (len(head), -len(end)) if first.startswith(head) and first.endswith(end) else None

    def _run_command(self, store: wasmtime.Store, instance: wasmtime.Instance, session: WasiSession) -> int:
        with contextlib.suppress(wasmtime.Trap):  # this is how the engine leaves a guest that exits
            call_export(store, instance, "_start", (), 0)
        self._engine.memory.write(self._preloading.started_flag_address, bytes(4))
        return int(session.ending is None)


def _may_replace_module(workspace: Workspace) -> bool:
    """A job's own `enum.py` hides the standard one. Such a job must import all of `MODULES` itself."""
    paths = [*(file.path for file in workspace.files), *(file.path for data in workspace.data for file in data.files)]
    return any(name.removesuffix(".py").removesuffix(".pyc") in MODULES for path in paths for name in path.split("/"))
