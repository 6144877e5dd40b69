"""Starts each script of a preloaded edition in a Python that is already initialised and has compiled the starter.

The starter is the code that runs before a user's script. A worker runs `preload` from `preloaded_starter.py.txt` once,
and maps the resulting memory into a new instance for each script. A runtime with a memory image then continues by
calling its export `turn`. A plain command exports only `_start`, so that is called again: CPython is already
initialised, reads the new arguments, and continues.

No job influences that memory, so it is the same in every worker. It affects votes, so a change needs a new edition.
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
"""A runtime without an image also preloads `re` and its imports. Most scripts need it, if only for `csv` or `json`."""
_LIMITS = Limits(memory_bytes=256 * MIB, fuel=10**10)
_HEAD, _PRELOAD, _SOURCES = "head", "preload.py", "sources"

RunInImage = Callable[[str, wasmtime.Store, wasmtime.Instance, WasiSession], int]
"""A function that runs source code in the runtime's memory image, and returns the exit code."""


class PreloadedPython:
    """The memory from which scripts start. Create it before entering the jail, and call `preload` inside."""

    def __init__(self, engine: WasmtimeEngine, runtime: Runtime, preloading: Preloading) -> None:
        self._engine = engine
        self._runtime = runtime
        self._preloading = preloading
        self.plain = preloading.plain  # the same edition without preloading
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
        """Give a new instance the preloaded memory and the seed of `seed_task`. Raises GuestStopped or HostFault."""
        session.seed_task = seed_task
        memory = instance.exports(store)["memory"]
        assert isinstance(memory, wasmtime.Memory)
        if not self._snapshot.cover_new(store, memory):
            raise GuestStopped(RunStatus.MEMORY_LIMIT, "the runtime alone takes more memory")

    def _find_settings(self, workspace: Workspace) -> tuple[int, int] | None:
        """Return the slice of the job's starter that holds its per-job settings, or None for an unknown starter."""
        starter = self._preloading.starter
        head, end = starter.head.encode(), f"'sources': {starter.sources}, 'patterns': []}})".encode()
        first = next((file.content for file in workspace.files if file.path == workspace.name), b"")
        return (len(head), -len(end)) if first.startswith(head) and first.endswith(end) else None

    def _run_command(self, store: wasmtime.Store, instance: wasmtime.Instance, session: WasiSession) -> int:
        """Run `_start`, and clear the flag by which it refuses to run twice. Return 0 if the guest exited, or else
        1."""
        with contextlib.suppress(wasmtime.Trap):  # the engine ends an exiting guest with a trap
            call_export(store, instance, "_start", (), 0)
        self._engine.memory.write(self._preloading.started_flag_address, bytes(4))
        return int(session.ending is None)


def _may_replace_module(workspace: Workspace) -> bool:
    """Return whether a job's file, such as `enum.py`, may shadow one of `MODULES`, which must then be unloaded."""
    paths = [*(file.path for file in workspace.files), *(file.path for data in workspace.data for file in data.files)]
    return any(name.removesuffix(".py").removesuffix(".pyc") in MODULES for path in paths for name in path.split("/"))
