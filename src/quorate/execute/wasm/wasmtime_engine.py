"""The wasmtime engine for programs. Untrusted WebAssembly runs only here and in two users of this file,
`contract_wasm/engine.py` and `products/services/runtime/machine.py`. The engines for bytecode are in `contracts/`.

Each worker process has one `WasmtimeEngine`, which runs one guest at a time. Each guest has its own store, so no state
carries over to the next run. The module `settings` holds the configuration that makes outcomes repeatable.

These rules decide how a run ends. Votes depend on them, so they are part of the engine's behaviour:
- The status is `memory_limit` if the declared minimum exceeds the limit, or if the limit ever refused a growth and the
  run then trapped with `unreachable` (as allocators and panics do), an out-of-bounds access or an uncaught exception. A
  program that handles the refusal, or exits by itself, is not affected.
- A run that returns, exits or reaches `unreachable` is billed the fuel that it used. At any other trap, the exact count
  is lost in a register. With `bills_crashes_by_use`, `crash_fuel` then finds the bill by repeating the run. Without it,
  such a trap is billed the whole budget.
- Thrown values count towards the memory limit. An uncaught one ends the run as `uncaught_exception`.
- Traps that are new in the second engine version get the closest existing status, and the log's last line names them.
- All memories and the garbage-collected heap count together. That heap doubles when it grows, and half of it is kept
  free for copying. Collections cost no fuel, so only the time limit bounds them.
- Stack overflow depends on the compiler, so it counts as a failure and not as a vote.

This file works around these quirks of wasmtime, each with a test in tests/hostile: it aborts the process if
`max_wasm_stack` exceeds its async stack; it parses bytes that are no module as WAT text; it deadlocks in a child forked
after a parallel compilation; host functions that raise can disturb other threads; a store accepts no falsy data.
"""

from __future__ import annotations

import atexit
import ctypes
import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple, TypeAlias

import msgspec
import wasmtime
from wasmtime import _bindings as bindings
from wasmtime import _ffi
from wasmtime.component import Component

from quorate.errors import MalformedModule, UserError
from quorate.execute.engine import COMMAND, WASM_PAGE_BYTES, Limits, RunEnd, Task
from quorate.execute.wasm import import_policy, settings
from quorate.execute.wasm.admission import admit_module, describe_invalid
from quorate.execute.wasm.compile_limits import DEFAULT as GUARD_DEFAULT
from quorate.execute.wasm.compile_limits import GuardLimits, inspect, inspect_together
from quorate.execute.wasm.components import structure
from quorate.execute.wasm.components.command import (
    BROKEN_RULE,
    OVERSIZED_CALL,
    ComponentRuntime,
    ComponentTrap,
    LinkedComponent,
    last_line_of,
)
from quorate.execute.wasm.components.session import ComponentSession
from quorate.execute.wasm.crash_fuel import find_crash_bill
from quorate.execute.wasm.data_segments import joined
from quorate.execute.wasm.linear_memory import LinearMemories, MemoryRefused
from quorate.execute.wasm.link_check import IMPORT_FUEL, LIBRARY_FUEL, dependency_named, link_fuel, link_order
from quorate.execute.wasm.machine_code import executable_path, outline_in
from quorate.execute.wasm.sections import NUMBERS_FORMAT, Outline
from quorate.execute.wasm.settings import (
    COMPACT_SETTINGS,
    COMPONENT_SWITCHES,
    HOST_SETTINGS,
    MAX_WASM_STACK_BYTES,
    address_space_is_wide,
)
from quorate.execute.wasm.wasi import abi
from quorate.execute.wasm.wasi.abi import CALL_SIGNATURES, MODULE, Errno
from quorate.execute.wasm.wasi.checkpoints import SaveTaker
from quorate.execute.wasm.wasi.dispatch import answer_call
from quorate.execute.wasm.wasi.file_content import Mount
from quorate.execute.wasm.wasi.meter import FUEL_RESERVE, PRICES, GuestStopped
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.execute.wasm.wasi.streams import GuestListener
from quorate.model.program import FIRST_ENGINE
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB, Digest

TABLE_ELEMENTS_MAX = GUARD_DEFAULT.table_elements
TABLES_MAX = GUARD_DEFAULT.tables
MEMORIES_MAX = GUARD_DEFAULT.memories

_TRAPS = {
    "OUT_OF_FUEL": RunStatus.OUT_OF_FUEL,
    "UNREACHABLE": RunStatus.UNREACHABLE,
    "MEMORY_OUT_OF_BOUNDS": RunStatus.OUT_OF_BOUNDS,
    "TABLE_OUT_OF_BOUNDS": RunStatus.OUT_OF_BOUNDS,
    "INTEGER_DIVISION_BY_ZERO": RunStatus.DIVISION_BY_ZERO,
    "INTEGER_OVERFLOW": RunStatus.INTEGER_OVERFLOW,
    "BAD_CONVERSION_TO_INTEGER": RunStatus.BAD_CONVERSION,
    "INDIRECT_CALL_TO_NULL": RunStatus.INDIRECT_CALL,
    "BAD_SIGNATURE": RunStatus.INDIRECT_CALL,
    "NULL_REFERENCE": RunStatus.UNCAUGHT_EXCEPTION,
    "STACK_OVERFLOW": RunStatus.NATIVE_STACK_OVERFLOW,
    "CAST_FAILURE": RunStatus.UNCAUGHT_EXCEPTION,
    "ARRAY_OUT_OF_BOUNDS": RunStatus.OUT_OF_BOUNDS,
    "HEAP_MISALIGNED": RunStatus.OUT_OF_BOUNDS,
    "ALLOCATION_TOO_LARGE": RunStatus.MEMORY_LIMIT,
    "ATOMIC_WAIT_NON_SHARED_MEMORY": RunStatus.NOT_GIVEN,
    "UNCAUGHT_EXCEPTION": RunStatus.UNCAUGHT_EXCEPTION,
    BROKEN_RULE: RunStatus.ABORTED,
    OVERSIZED_CALL: RunStatus.ABORTED,
}
_REMARKS = {
    "NULL_REFERENCE": "the program used a null reference",
    "CAST_FAILURE": "the program cast a reference to a type that it does not have",
    "ARRAY_OUT_OF_BOUNDS": "the program accessed an array out of its bounds",
    "HEAP_MISALIGNED": "the program used an atomic instruction on a misaligned address",
    "ALLOCATION_TOO_LARGE": "the program allocated an array that no memory limit can hold",
    "ATOMIC_WAIT_NON_SHARED_MEMORY": "the program waited for another thread, but a job has only one",
    BROKEN_RULE: "the program broke a rule of the component model, with an invalid handle, pointer or text; "
    "correct the program, or update its toolchain",
    OVERSIZED_CALL: "the program passed too much to WASI in one call; write at most 2 MiB at a time",
}
"""The messages that the second engine version adds to the log. Providers vote on the log, so they must never change."""
_CAUSES = {"thrown Wasm exception": RunStatus.UNCAUGHT_EXCEPTION, "GC heap out of memory": RunStatus.MEMORY_LIMIT}
"""The statuses of errors without a trap code, by the start of the last line of their message."""
_MEMORY_TRAPS = (RunStatus.UNREACHABLE, RunStatus.OUT_OF_BOUNDS, RunStatus.UNCAUGHT_EXCEPTION)
# Call these two C functions directly. The wasmtime package's type checks and GIL release take longer than they do.
_library = ctypes.PyDLL(_ffi.dll._name, handle=_ffi.dll._handle)
_get_fuel, _set_fuel = _library.wasmtime_context_get_fuel, _library.wasmtime_context_set_fuel
_get_fuel.restype = _set_fuel.restype = ctypes.c_void_p

_NO_FINALIZER = ctypes.CFUNCTYPE(None, ctypes.c_void_p)()
_CALLBACK = ctypes.CFUNCTYPE(ctypes.c_size_t, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_size_t)
"""The callback type. With the wasmtime package's own type, ctypes would create an object for each pointer."""
_WORDS_PER_SLOT = 4
_UNSIGNED = {"i32": "I12x", "i64": "Q8x"}
"""Each operand is at the start of a 16-byte slot (wasmtime C API, val.h: wasmtime_val_raw_t)."""


class FuelStore(wasmtime.Store):
    """A wasmtime store with fast access to its fuel, which each host call reads and sets once. If the direct call
    fails, the base class repeats it in order to raise the error."""

    def __init__(self, engine: wasmtime.Engine) -> None:
        super().__init__(engine)
        self._fuel = ctypes.c_uint64()
        self._fuel_at = ctypes.byref(self._fuel)

    def get_fuel(self) -> int:
        return super().get_fuel() if _get_fuel(self._context(), self._fuel_at) else self._fuel.value

    def set_fuel(self, fuel: int) -> None:
        self._fuel.value = fuel
        if _set_fuel(self._context(), self._fuel):
            super().set_fuel(fuel)


class HostFault(Exception):
    """This machine, and not the guest, has caused the run to fail. The worker exits."""


class CompiledProgram(NamedTuple):
    """A compiled module or component, and its outline (parsed declarations). `linked` is set if it imports from no
    dependency. `libraries` has its dependencies, in the order in which they are instantiated."""

    outline: Outline
    module: wasmtime.Module | Component
    linked: wasmtime.InstancePre | LinkedComponent | None
    libraries: tuple[tuple[Digest, CompiledProgram], ...] = ()
    link_fuel: int = 0  # what each run pays for linking the dependencies

    @property
    def memory_bytes_min(self) -> int:
        """The initial size of all of the program's memories together."""
        outlines = (self.outline, *(library.outline for _, library in self.libraries))
        return sum(outline.memory_pages_min for outline in outlines) * WASM_PAGE_BYTES

    @property
    def body_bytes_max(self) -> int:
        """The size of the largest function, which bounds the instructions that can run without a loop or call."""
        outlines = (self.outline, *(library.outline for _, library in self.libraries))
        return max((end - start for outline in outlines for start, end in outline.bodies), default=0)


Libraries: TypeAlias = Mapping[Digest, CompiledProgram]
"""Compiled dependencies by the digests of their modules."""
NO_LIBRARIES: Libraries = MappingProxyType({})
Attach: TypeAlias = Callable[[wasmtime.Store, wasmtime.Instance, WasiSession], None]


class GuestWorld(NamedTuple):
    """The mounts and callbacks for running a command.

    `enter` replaces the call of the entry function, and returns the exit code. `attach` runs before the entry. With
    `has_image`, one of these two must map a snapshot over the whole memory before the guest runs. `on_repeat` is called
    before a crashed run is repeated. A repeat calls `mounts`, `enter` and `attach` again.
    """

    mounts: Sequence[Mount] = ()
    listener: GuestListener | None = None
    enter: Callable[[wasmtime.Store, wasmtime.Instance, WasiSession], int] | None = None
    taker: SaveTaker | None = None  # receives the saved states of a job that can be stopped and resumed
    has_image: bool = False
    attach: Attach | None = None
    on_repeat: Callable[[], None] = lambda: None


PLAIN_WORLD = GuestWorld()


class _Stop(Exception):
    """Ends a run of the pure profile whose input or output buffer is out of bounds or too large."""

    def __init__(self, status: RunStatus) -> None:
        self.status = status


def engine_version() -> str:
    """Return wasmtime's version and a digest of our settings. Offers name the engine by `engine_fingerprint`
    instead."""
    ours = {
        "prices": PRICES,
        "tables": [TABLES_MAX, TABLE_ELEMENTS_MAX],
        "links": [LIBRARY_FUEL, IMPORT_FUEL],
    }
    return settings.version_with(ours)


def wat_to_wasm(text: str) -> bytes:
    """Translate WebAssembly text to binary. Use it only on the local user's own text. Raises MalformedModule."""
    try:
        return bytes(wasmtime.wat2wasm(text))
    except wasmtime.WasmtimeError as error:
        first = str(error).strip().splitlines()[0]
        raise MalformedModule(
            f"the text is not a module in the WebAssembly text format: {first}", field="module"
        ) from None


class WasmtimeEngine:
    """Compiles modules and runs tasks, one guest at a time. It is not thread-safe. With `is_parallel`, compilations
    start threads, so the process must never fork."""

    def __init__(self, guard: GuardLimits = GUARD_DEFAULT, *, is_parallel: bool = False) -> None:
        self.guard = guard
        self.version = engine_version()
        self.artefact_kind = settings.artefact_kind()
        self._memory = LinearMemories()
        self._creator = creator_of(self._memory)
        self._engine = engine_with(self._creator, _choose_settings(guard), is_parallel=is_parallel)
        self._wasi = WasiImports()
        component_settings = settings.SETTINGS | settings.SECOND_FEATURES | settings.COMPONENT_SWITCHES
        self._components = ComponentRuntime(engine_with(self._creator, component_settings, is_parallel=is_parallel))
        self._is_fuel_stale = False
        """Whether the last run ended in a trap before which the engine had not stored its fuel count."""
        self._linker = self._wasi.linker(self._engine)
        atexit.register(self._close)

    def _close(self) -> None:
        """Free the native objects at exit. Native code calls back into this object, so it must live until then, but the
        wasmtime package prints an error if they are freed later, during Python's shutdown."""
        self._linker.close()
        self._engine.close()
        self._components.engine.close()

    @property
    def native(self) -> wasmtime.Engine:
        """The wasmtime engine itself, which contracts also use."""
        return self._engine

    @property
    def memory(self) -> LinearMemories:
        return self._memory

    def validate(self, module: bytes) -> Outline:
        """Check `module` without compiling it. Raises TooLarge, NotWasm or MalformedModule."""
        outline = self.read_outline(module)
        try:
            if outline.is_component:
                self._components.validate(module, outline)
            elif self.guard.engine == FIRST_ENGINE:
                wasmtime.Module.validate(self._engine, module)
        except wasmtime.WasmtimeError as error:
            raise describe_invalid(error) from None
        return outline

    def read_outline(self, module: bytes) -> Outline:
        """Check the compile limits and return the outline. If two engine versions are allowed, validate too."""
        if self.guard.engine == FIRST_ENGINE:
            return inspect(module, self.guard)
        return admit_module(module, self.guard)

    def compile(self, module: bytes, outline: Outline | None = None) -> CompiledProgram:
        """Compile a module. This may take long, so the caller must enforce a timeout by killing this process. Pass
        `outline` if it was already read. Raises TooLarge, NotWasm or MalformedModule."""
        outline = outline or self.read_outline(module)
        try:
            if outline.is_component:
                return self._program(outline, self._components.compile(module, outline))
            # Joining data segments changes the fuel for filling the memory, and a contract's cost must not change.
            code = module if self.guard.contract else joined(module)
            return self._program(outline, wasmtime.Module(self._engine, code))
        except wasmtime.WasmtimeError as error:
            raise describe_invalid(error) from None

    def load(self, module: bytes, artefact: bytes) -> CompiledProgram:
        """Like `compile`, but load an artefact of this engine. It is native code, so the caller must verify it."""
        outline = self.read_outline(module)
        kind, engine = self._loader_of(outline)
        return self._program(outline, kind.deserialize(engine, artefact))

    def map(self, descriptor: int, has_functions: bool = True) -> CompiledProgram:
        """Like `load`, but map a verified file from the compiler process. This opens the file, so it must happen before
        entering the jail. Raises ValueError or OSError if the code does not fit this machine."""
        outline = outline_in(descriptor, has_functions)
        kind, engine = self._loader_of(outline)
        try:
            with executable_path(descriptor) as path:
                module = kind.deserialize_file(engine, path)
        except wasmtime.WasmtimeError as error:
            raise ValueError(f"the machine code cannot be used: {str(error)[:200]}") from None
        return self._program(outline, module)

    def _loader_of(self, outline: Outline) -> tuple[type[wasmtime.Module | Component], wasmtime.Engine]:
        """Return the class that loads a program's machine code, and the engine that runs it."""
        if outline.is_component:
            return Component, self._components.engine
        return wasmtime.Module, self._engine

    def as_runtime(self, program: CompiledProgram) -> CompiledProgram:
        """Link a runtime. Its extra import for calling the host's tools gets a stub that refuses every call."""
        assert isinstance(program.module, wasmtime.Module)
        linker = self._wasi.linker(self._engine)
        for item in program.module.imports:
            if item.module != abi.MODULE and isinstance(item.type, wasmtime.FuncType):
                linker.define_func(item.module, item.name or "", item.type, lambda *operands: -1)
        return program._replace(linked=linker.instantiate_pre(program.module))

    def artefact(self, program: CompiledProgram) -> bytes:
        return bytes(program.module.serialize())

    def link(self, program: CompiledProgram, digest: Digest, dependencies: Libraries) -> CompiledProgram:
        """Add the dependencies to the program, whose module has `digest`. Raises TooLarge or as `link_order` does."""
        if program.linked is not None and not dependencies:
            return program
        outlines = {name: library.outline for name, library in dependencies.items()}
        order = link_order(digest, program.outline, outlines)
        inspect_together((program.outline, *outlines.values()), self.guard)
        return program._replace(
            libraries=tuple((name, dependencies[name]) for name in order),
            link_fuel=link_fuel(program.outline, outlines.values()),
        )

    def run(
        self,
        program: CompiledProgram,
        task: Task,
        dependencies: Libraries = NO_LIBRARIES,
        world: GuestWorld = PLAIN_WORLD,
    ) -> RunEnd:
        """Run `task` in a new store. Raises a UserError if its profile or linking fails, or a HostFault."""
        import_policy.admit(program.outline, task)
        _require_engine(task, program, *dependencies.values())
        return self.run_admitted(self.link(program, task.digest, dependencies), task, world)

    def run_each(
        self,
        program: CompiledProgram,
        task: Task,
        inputs: Sequence[bytes],
        dependencies: Libraries = NO_LIBRARIES,
        world: GuestWorld = PLAIN_WORLD,
    ) -> Iterator[RunEnd]:
        """Run `task` once for each input, each in a new store. Invalid tasks raise before the first run."""
        longest = max(inputs, key=len, default=b"")
        import_policy.admit(program.outline, msgspec.structs.replace(task, stdin=longest))
        _require_engine(task, program, *dependencies.values())
        linked = self.link(program, task.digest, dependencies)
        for stdin in inputs:
            yield self.run_admitted(linked, msgspec.structs.replace(task, stdin=stdin), world)

    def run_admitted(self, program: CompiledProgram, task: Task, world: GuestWorld) -> RunEnd:
        """Like `run`, for a linked program whose imports and entry the caller has checked."""
        ended = self._run_once(program, task, world)
        if not (task.limits.bills_crashes_by_use and self._is_fuel_stale):
            return ended
        if world.taker is not None and world.taker.has_notice():
            # The guest may have seen the notice to stop, so a repeat could differ. Such a job is not voted on.
            return ended
        # The guest's clocks depend on the fuel used and not on the budget, so a repeat takes the same path.
        quiet = world._replace(listener=None, taker=None)

        def runs_out(fuel: int) -> bool:
            world.on_repeat()
            repeat = msgspec.structs.replace(task, limits=msgspec.structs.replace(task.limits, fuel=fuel))
            return self._run_once(program, repeat, quiet).status is RunStatus.OUT_OF_FUEL

        bill = find_crash_bill(ended.fuel_used, program.body_bytes_max, task.limits.fuel, runs_out)
        return msgspec.structs.replace(ended, fuel_used=bill)

    def _run_once(self, program: CompiledProgram, task: Task, world: GuestWorld) -> RunEnd:
        limits = task.limits
        self._is_fuel_stale = False
        if program.memory_bytes_min > limits.memory_bytes:
            return RunEnd(RunStatus.MEMORY_LIMIT, 0)
        if program.link_fuel > limits.fuel:
            return RunEnd(RunStatus.OUT_OF_FUEL, limits.fuel)
        store = self.store_for(program, limits.memory_bytes)
        try:
            store.set_fuel(limits.fuel + FUEL_RESERVE - program.link_fuel)
            if task.profile == COMMAND:
                ended = self._run_command(store, program, task, world)
            else:
                ended = self._run_pure(store, program, task)
        finally:
            self._wasi.session = None
            store.close()
        if self._memory.host_failed:
            raise HostFault("this machine could not allocate the memory that the limit allows")
        return msgspec.structs.replace(ended, guest_memory_bytes=self._memory.peak_bytes)

    def store_for(self, program: CompiledProgram, memory_bytes: int) -> wasmtime.Store:
        """Return a new store for the program. The previous store must already be closed."""
        self._memory.begin(memory_bytes, program.memory_bytes_min)
        if program.outline.is_component:
            # Its instances were counted when it was validated. The engine adds more, as adapters between components.
            store = FuelStore(self._components.engine)
            store.set_limits(table_elements=TABLE_ELEMENTS_MAX, instances=structure.DEFINITIONS_MAX)
            return store
        store, parts = FuelStore(self._engine), 1 + len(program.libraries)
        store.set_limits(table_elements=TABLE_ELEMENTS_MAX, instances=parts, tables=TABLES_MAX, memories=MEMORIES_MAX)
        return store

    def _run_pure(self, store: wasmtime.Store, program: CompiledProgram, task: Task) -> RunEnd:
        try:
            output = self._call_pure(store, program, task)
        except (wasmtime.Trap, wasmtime.WasmtimeError) as trap:
            ended = self._trapped(store, trap, task.limits)
            if remark := _explain_trap(trap, task.limits):
                return msgspec.structs.replace(ended, log=f"quorate: {remark}\n".encode()[: task.limits.log_bytes])
            return ended
        except _Stop as stop:
            return _enforce_fuel(
                task.limits, RunEnd(self._blame_memory(stop.status), _count_used_fuel(store, task.limits))
            )
        return _enforce_fuel(task.limits, RunEnd(RunStatus.SUCCESS, _count_used_fuel(store, task.limits), output))

    def _call_pure(self, store: wasmtime.Store, program: CompiledProgram, task: Task) -> bytes:
        instance = self._instantiate(store, program)
        outline, entry = program.outline, import_policy.entry_of(task)
        if outline.function_named("_initialize") == import_policy.NOTHING and entry != "_initialize":
            call_export(store, instance, "_initialize", (), 0)
        if not import_policy.takes_buffer(outline, entry):
            signature = outline.function_named(entry)
            assert signature is not None
            exports: Any = instance.exports(store)
            return _little_endian(signature.results, exports[entry](store))
        pointer = call_export(store, instance, "alloc", (len(task.stdin),), 1).i32 & 0xFFFFFFFF
        if not self._memory.write(pointer, task.stdin):
            raise _Stop(RunStatus.OUT_OF_BOUNDS)
        packed = call_export(store, instance, entry, (pointer, len(task.stdin)), 1).i64 & 0xFFFFFFFFFFFFFFFF
        pointer, size = packed >> 32, packed & 0xFFFFFFFF
        if size > task.limits.output_bytes:
            raise _Stop(RunStatus.OUTPUT_LIMIT)
        output = self._memory.read(pointer, size)
        if output is None:
            raise _Stop(RunStatus.OUT_OF_BOUNDS)
        return output

    def _run_command(self, store: wasmtime.Store, program: CompiledProgram, task: Task, world: GuestWorld) -> RunEnd:
        session_type = ComponentSession if program.outline.is_component else WasiSession
        session = session_type(task, store, self._memory, world.mounts, world.listener)
        session.taker = world.taker
        try:
            code = self._enter(store, program, session, world)
            status = RunStatus.NONZERO_EXIT if code else RunStatus.SUCCESS
            ended = _enforce_fuel(task.limits, RunEnd(status, _count_used_fuel(store, task.limits), exit_code=code))
        except (wasmtime.Trap, wasmtime.WasmtimeError) as trap:
            ended = session.ending or self._trapped(store, trap, task.limits)
            if session.ending is None:
                session.hint = _explain_trap(trap, task.limits) or session.hint
        except GuestStopped as stop:
            ended = session.stop(stop)
        ended = session.finish(ended)
        if isinstance(session.fault, UserError):
            raise session.fault
        if session.fault is not None:
            raise HostFault(
                "a host call failed: the program called a system function that Quorate provides, and that function "
                "had an internal error"
            ) from session.fault
        return ended

    def _enter(self, store: wasmtime.Store, program: CompiledProgram, session: WasiSession, world: GuestWorld) -> int:
        """Instantiate and run a command, and return the exit code if it returns."""
        if isinstance(program.linked, LinkedComponent):
            assert isinstance(session, ComponentSession)
            return self._components.run(store, program.linked, session)
        self._wasi.session = session
        self._memory.will_be_covered = world.has_image
        instance = self._instantiate(store, program)
        if world.has_image:
            self._memory.set_pages_aside()
        if world.attach is not None:
            world.attach(store, instance, session)
        if world.enter is not None:
            return world.enter(store, instance, session) & abi.U32_MAX
        call_export(store, instance, import_policy.entry_of(session.task), (), 0)
        return 0

    def _instantiate(self, store: wasmtime.Store, program: CompiledProgram) -> wasmtime.Instance:
        """Instantiate and initialise each library once, and then instantiate the program itself."""
        instances: dict[Digest, wasmtime.Instance] = {}
        for digest, library in program.libraries:
            instances[digest] = self._instance(store, library, instances)
            if library.outline.function_named("_initialize") == import_policy.NOTHING:
                call_export(store, instances[digest], "_initialize", (), 0)
        kind, index = program.outline.exports.get("memory", ("", 0))
        if kind == "memory":  # a start function may call the host before the export can be looked up
            self._memory.memories_after_own = program.outline.memories - 1 - index
        instance = self._instance(store, program, instances)
        if self._memory.count > 1 and kind == "memory":
            data = bindings.wasmtime_memory_data(store._context(), raw_export(store, instance, "memory").of.memory)
            self._memory.choose(ctypes.addressof(data.contents))
        return instance

    def _instance(
        self, store: wasmtime.Store, program: CompiledProgram, instances: Mapping[Digest, wasmtime.Instance]
    ) -> wasmtime.Instance:
        if isinstance(program.linked, wasmtime.InstancePre):
            return program.linked.instantiate(store)
        assert isinstance(program.module, wasmtime.Module)
        imports = []
        for item in program.outline.imports:
            digest = dependency_named(item.module)
            if digest is None:
                imports.append(self._linker.get(store, item.module, item.name))
            else:
                imports.append(wasmtime.Func._from_raw(raw_export(store, instances[digest], item.name).of.func))
        return wasmtime.Instance(store, program.module, imports)

    def _trapped(self, store: wasmtime.Store, trap: Exception, limits: Limits) -> RunEnd:
        cause = _cause_of(trap)
        status = _TRAPS.get(cause) or _CAUSES.get(cause.partition(":")[0])
        if status is None:
            raise HostFault(f"the engine stopped with an unknown trap: {cause[:200]}")
        if status is RunStatus.UNREACHABLE:
            used = _count_used_fuel(store, limits)
        elif status is RunStatus.OUT_OF_FUEL or not limits.bills_crashes_by_use:
            used = limits.fuel
        else:
            used = min(_count_used_fuel(store, limits), limits.fuel)
            # A stack overflows at a call, where the engine has just stored its fuel.
            self._is_fuel_stale = status is not RunStatus.NATIVE_STACK_OVERFLOW
        return _enforce_fuel(limits, RunEnd(self._blame_memory(status), used))

    def _blame_memory(self, status: RunStatus) -> RunStatus:
        return RunStatus.MEMORY_LIMIT if self._memory.refused and status in _MEMORY_TRAPS else status

    def _program(self, outline: Outline, module: wasmtime.Module | Component) -> CompiledProgram:
        settings.ensure_stack()
        if isinstance(module, Component):
            return CompiledProgram(outline, module, self._components.link(module, outline))
        imports = {(item.module, item.name) for item in outline.imports}
        linkable = all(module_name == abi.MODULE and name in abi.CALL_SIGNATURES for module_name, name in imports)
        # Pre-link only if all imports are valid WASI functions. Forbidden imports are reported later, by `admit`.
        correct = linkable and all(item.signature == abi.CALL_SIGNATURES[item.name] for item in outline.imports)
        return CompiledProgram(outline, module, self._linker.instantiate_pre(module) if correct else None)


def _count_used_fuel(store: wasmtime.Store, limits: Limits) -> int:
    return limits.fuel + FUEL_RESERVE - store.get_fuel()


def _enforce_fuel(limits: Limits, ended: RunEnd) -> RunEnd:
    """Turn a result that exceeds the fuel budget into `out_of_fuel`. The engine checks fuel only in loops and calls, so
    straight-line code can exceed the budget and still return."""
    return ended if ended.fuel_used <= limits.fuel else RunEnd(RunStatus.OUT_OF_FUEL, limits.fuel)


def _choose_settings(guard: GuardLimits) -> Mapping[str, Any]:
    if guard.contract:
        return settings.CONTRACT_SETTINGS
    if guard.engine == FIRST_ENGINE:
        return settings.SETTINGS
    return settings.SETTINGS | settings.SECOND_FEATURES


def _require_engine(task: Task, *programs: CompiledProgram) -> None:
    """Raise MalformedModule if a module needs a newer engine than the job names, which other providers may lack."""
    if any(program.outline.engine > task.limits.engine for program in programs):
        raise MalformedModule(
            "the module needs the second WebAssembly engine, but its job names the first",
            field="module",
            fix="submit it with the command or the Python package of Quorate 0.6.0 or later",
        )


def _explain_trap(trap: Exception, limits: Limits) -> str:
    """Return the log message for a trap that has no status of its own, or ""."""
    return "" if limits.engine == FIRST_ENGINE else _REMARKS.get(_cause_of(trap), "")


def _cause_of(trap: Exception) -> str:
    """Return the name of a trap, or else the last line of its message."""
    code = trap.trap_code if isinstance(trap, wasmtime.Trap) else None
    if code is not None:
        return code.name
    return trap.name if isinstance(trap, ComponentTrap) else last_line_of(trap)


def _signed_32(value: int) -> int:
    return value - (1 << 32) if value >= 1 << 31 else value


def raw_export(store: wasmtime.Store, instance: wasmtime.Instance, name: str) -> Any:
    """Look up one export. The wasmtime package would create objects for all, and a module may have thousands."""
    item, encoded = bindings.wasmtime_extern_t(), name.encode()
    if not bindings.wasmtime_instance_export_get(store._context(), instance._instance, encoded, len(encoded), item):
        raise HostFault(
            f"the WebAssembly engine does not find {name[:80]!r} among the exports of the running module, which is an "
            "internal error"
        )
    return item


def call_export(
    store: wasmtime.Store, instance: wasmtime.Instance, name: str, operands: tuple[int, ...], results: int
) -> Any:
    """Call an export that takes 32-bit numbers and has at most one result, and return the union with the result.

    The wasmtime package would look up the type and wrap each number on every call, which costs twice as much as a whole
    small run. Raises Trap or WasmtimeError, like that package.
    """
    item = raw_export(store, instance, name)
    # Kind 0, which fresh values have, is a 32-bit integer (wasmtime C API, val.h: WASMTIME_I32).
    given, answer = (bindings.wasmtime_val_t * len(operands))(), bindings.wasmtime_val_t()
    for value, operand in zip(given, operands, strict=True):
        value.of.i32 = _signed_32(operand)
    trap = ctypes.POINTER(bindings.wasm_trap_t)()
    error = bindings.wasmtime_func_call(store._context(), item.of.func, given, len(operands), answer, results, trap)
    if error:
        raise wasmtime.WasmtimeError._from_ptr(error)
    if trap:
        raise wasmtime.Trap._from_ptr(trap)
    return answer.of


def _little_endian(kinds: tuple[str, ...], values: Any) -> bytes:
    """Encode the results as bytes. NaNs are canonicalised, because Python does not preserve their payload."""
    listed = values if len(kinds) > 1 else [values] if kinds else []
    parts = []
    for kind, value in zip(kinds, listed, strict=True):
        if value != value:
            value = float("nan")
        parts.append(struct.pack(NUMBERS_FORMAT[kind], value))
    return b"".join(parts)


class WasiImports:
    """Defines the WASI functions in a wasmtime linker, and routes the guest's calls to `session`.

    The wasmtime package's `define_func` creates an object for each operand, which takes longer than the call itself, so
    these functions read the operands in place. This object must outlive everything that its linkers have linked.
    """

    def __init__(self) -> None:
        self.session: WasiSession | None = None
        self._callbacks = {name: self._callback(name) for name in CALL_SIGNATURES}

    def linker(self, engine: wasmtime.Engine) -> wasmtime.Linker:
        linker = wasmtime.Linker(engine)
        for name, signature in CALL_SIGNATURES.items():
            kind = wasmtime.FuncType(*([getattr(wasmtime.ValType, word)() for word in side] for side in signature))
            names = (MODULE.encode(), len(MODULE), name.encode(), len(name))
            callback = ctypes.cast(self._callbacks[name], bindings.wasmtime_func_unchecked_callback_t)
            error = bindings.wasmtime_linker_define_func_unchecked(
                linker.ptr(), *names, kind.ptr(), callback, None, _NO_FINALIZER
            )
            if error:
                raise wasmtime.WasmtimeError._from_ptr(error)
        return linker

    def _callback(self, name: str) -> Any:
        params = CALL_SIGNATURES[name].params
        unpack = struct.Struct("<" + "".join(_UNSIGNED[kind] for kind in params)).unpack_from
        # Each call has an operand or a result, so slot 0 exists.
        places_at = (ctypes.c_uint32 * (_WORDS_PER_SLOT * max(1, len(params)))).from_address

        def call(environment: Any, caller: Any, address: int, count: int) -> int:
            places = places_at(address)
            places[0] = Errno.IO if self.session is None else answer_call(self.session, name, unpack(places))
            return 0

        return _CALLBACK(call)


# The C callbacks with which wasmtime gets its memory from `LinearMemories`.


def engine_with(creator: Any, settings: Mapping[str, Any], *, is_parallel: bool = False) -> wasmtime.Engine:
    """Return an engine that gets its memory from `creator`, which the caller must keep alive as long as it."""
    config = wasmtime.Config()
    # No guest runs on this stack, but the process aborts if it is smaller than the WebAssembly stack.
    bindings.wasmtime_config_async_stack_size_set(config.ptr(), MAX_WASM_STACK_BYTES + MIB)
    compact = {} if address_space_is_wide() else COMPACT_SETTINGS
    for name, value in {**settings, **HOST_SETTINGS, **compact}.items():
        if name in COMPONENT_SWITCHES:  # wasmtime.Config has no attributes for these
            getattr(bindings, f"wasmtime_config_{name}_set")(config.ptr(), value)
        else:
            setattr(config, name, value)
    config.parallel_compilation = is_parallel
    bindings.wasmtime_config_host_memory_creator_set(config.ptr(), ctypes.byref(creator))
    return wasmtime.Engine(config)


def creator_of(memories: LinearMemories) -> Any:
    """Return the memory creator for the engine's configuration (wasmtime C API, config.h: wasmtime_memory_creator_t).
    Its callbacks return errors and never raise."""

    def failure(reason: str) -> int:
        error = bindings.wasmtime_error_new(ctypes.create_string_buffer(reason.encode()))
        return ctypes.cast(error, ctypes.c_void_p).value or 0

    @bindings.wasmtime_memory_get_callback_t  # type: ignore[untyped-decorator]
    def get(handle: int, size: Any, capacity: Any) -> int:
        region = memories.region(handle)
        size[0], capacity[0] = region.size, region.capacity
        return region.address

    @bindings.wasmtime_memory_grow_callback_t  # type: ignore[untyped-decorator]
    def grow(handle: int, size: int) -> int:
        try:
            memories.grow(handle, size)
        except MemoryRefused as refusal:
            return failure(str(refusal))
        except BaseException:
            memories.host_failed = True
            return failure("the host failed")
        return 0

    finalizer_type: Any = ctypes.CFUNCTYPE(None, ctypes.c_void_p)

    @finalizer_type  # type: ignore[untyped-decorator]
    def release(handle: int) -> None:
        memories.release(handle)

    @bindings.wasmtime_new_memory_callback_t  # type: ignore[untyped-decorator]
    def create(*call: Any) -> int:
        # The C signature: environment, memory type, minimum, maximum, reserved, guard, where to put the memory.
        _, _, minimum, _, reserved, guard, slot = call
        try:
            handle = memories.create(minimum, reserved, guard)
        except MemoryRefused as refusal:
            return failure(str(refusal))
        except BaseException:
            memories.host_failed = True
            return failure("the host failed")
        callbacks = slot.contents
        callbacks.env, callbacks.get_memory, callbacks.grow_memory, callbacks.finalizer = handle, get, grow, release
        return 0

    creator: Any = bindings.wasmtime_memory_creator_t()
    creator.env = 0
    creator.new_memory = create
    creator.finalizer = ctypes.cast(0, finalizer_type)
    # Keep a reference to the callbacks: ctypes frees callbacks that only native code uses.
    creator.kept = (get, grow, release, create)
    return creator
