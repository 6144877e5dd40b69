"""Runs WebAssembly contracts on wasmtime, with a new instance and store for each call. It reuses the settings, module
checks and memory of `wasm/wasmtime_engine.py`.

One cycle is one unit of wasmtime's fuel. The number of cycles is exact if the run returned, ended at `unreachable`, or
was ended by the host. After any other trap the exact number is unknown, so the outcome reports the whole limit.
`find_bill` then measures the cycles to bill, without changing the outcome. An outcome's `pc` is always 0.
"""

from __future__ import annotations

import ctypes
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import wasmtime
from wasmtime import _bindings as bindings

from quorate.errors import TooLarge, UnknownFunction
from quorate.execute.contract_wasm import abi
from quorate.execute.contract_wasm.declaration import Interface, interface_of
from quorate.execute.contract_wasm.host_functions import ContractSession
from quorate.execute.wasm.compile_limits import CONTRACTS
from quorate.execute.wasm.crash_fuel import find_crash_bill
from quorate.execute.wasm.wasi.meter import FUEL_RESERVE
from quorate.execute.wasm.wasmtime_engine import (
    TABLE_ELEMENTS_MAX,
    TABLES_MAX,
    CompiledProgram,
    HostFault,
    WasmtimeEngine,
    raw_export,
)
from quorate.language.arguments import Placed, check_arguments, place_arguments
from quorate.language.host import Call, CallEnd, CallStatus, Context, Trapped, Unresolved
from quorate.language.journal import RunJournal
from quorate.language.opcodes import Trap
from quorate.language.state import ContractState

_TRAPS: Final = {
    "OUT_OF_FUEL": Trap.OUT_OF_CYCLES,
    "MEMORY_OUT_OF_BOUNDS": Trap.MEMORY_RANGE,
    "TABLE_OUT_OF_BOUNDS": Trap.MEMORY_RANGE,
    "INTEGER_DIVISION_BY_ZERO": Trap.DIVISION_BY_ZERO,
    "INTEGER_OVERFLOW": Trap.OVERFLOW,
    "BAD_CONVERSION_TO_INTEGER": Trap.OVERFLOW,
    "INDIRECT_CALL_TO_NULL": Trap.INDIRECT_CALL,
    "BAD_SIGNATURE": Trap.INDIRECT_CALL,
}
_UNSIGNED: Final = 0xFFFF_FFFF
_NO_FINALIZER: Any = ctypes.cast(0, ctypes.CFUNCTYPE(None, ctypes.c_void_p))


class NativeStackOverflow(Exception):
    """The native stack overflowed. Stack use depends on the compiler, so this is a machine failure, not an outcome."""


class WasmContract(NamedTuple):
    """A contract with its machine code."""

    interface: Interface
    module: wasmtime.Module
    linked: wasmtime.InstancePre  # the module with its imports resolved
    memory_bytes_min: int
    body_bytes_max: int


class _Run(NamedTuple):
    """One run of a contract. `limit` is its maximum number of cycles, and `paid` the number used so far."""

    interface: Interface
    session: ContractSession
    store: wasmtime.Store
    limit: int

    @property
    def paid(self) -> int:
        return self.limit + FUEL_RESERVE - self.store.get_fuel()


class ContractEngine:
    """Compiles and runs contracts. It is not thread-safe: only one guest of any kind may run at a time."""

    def __init__(self) -> None:
        self._engine = WasmtimeEngine(CONTRACTS)
        self._linker = wasmtime.Linker(self._engine.native)
        self._session: ContractSession | None = None
        self._ending: BaseException | None = None
        self._stale_cycles: int | None = None
        """The engine's possibly outdated cycle count when the last call crashed, or None if the count is exact."""
        self._imports = [self._define(name, function) for name, function in abi.IMPORTS.items()]

    def compile(self, module: bytes) -> WasmContract:
        """Compile a contract. This may take long, so the caller must enforce a timeout by killing this process. Raise
        the errors of `declaration.interface_of`, and MalformedModule for an invalid module."""
        interface = interface_of(module)
        return self._link(interface, self._engine.compile(module))

    def load(self, module: bytes, artefact: bytes) -> WasmContract:
        """Load a contract from this engine's `artefact`. That is native code, so the caller must have verified it."""
        return self._link(interface_of(module), self._engine.load(module, artefact))

    def artefact(self, compiled: WasmContract) -> bytes:
        return bytes(compiled.module.serialize())

    @property
    def guest_memory_bytes(self) -> int:
        """Return the peak linear memory of the last run."""
        return self._engine.memory.held_bytes

    def run(self, compiled: WasmContract, call: Call, state: ContractState | None, context: Context) -> CallEnd:
        """Call a function. `state` is None if the node does not have it; a run that needs it then ends as UNRESOLVED.
        Raise UnknownFunction, WrongArguments, TooLarge, NativeStackOverflow, or HostFault if this machine fails. Every
        other result is returned as a CallEnd."""
        interface, contract = compiled.interface, compiled.interface.contract
        function = interface.function_named(call.function)
        if function is None:
            raise UnknownFunction(f"the contract has no function {call.function!r}", field="function")
        parameters = [(parameter.name, parameter.kind == "bytes") for parameter in function.parameters]
        check_arguments(function.name, parameters, call.arguments)
        if state is not None and state.size > contract.max_state_bytes:
            raise TooLarge(
                f"the contract's stored state has {state.size} bytes, which is more than the contract declares as its "
                "maximum",
                field="state",
                limit=f"{contract.max_state_bytes} bytes",
            )
        placed = place_arguments(call.arguments, interface.arguments_at, interface.arguments_end)
        limit = min(call.cycles_max, contract.max_cycles)
        memory = self._engine.memory
        memory.begin(contract.max_memory_bytes, compiled.memory_bytes_min)
        store = wasmtime.Store(self._engine.native)
        try:
            journal = RunJournal(state, context, contract.max_state_bytes)
            session = ContractSession(journal, contract.max_state_bytes, memory, store)
            outcome = self._run(_Run(interface, session, store, limit), compiled.linked, function.name, placed)
        finally:
            self._session = None
            store.close()
        if memory.host_failed:
            raise HostFault("this machine could not allocate the memory that the contract declares")
        return outcome

    def find_bill(self, compiled: WasmContract, outcome: CallEnd, repeat: Callable[[int], CallEnd]) -> int:
        """Return the cycles to bill for the last call, given its `outcome`. `repeat` reruns it with another limit."""
        if self._stale_cycles is None:
            return outcome.cycles

        def runs_out(cycles: int) -> bool:
            return repeat(cycles).trap is Trap.OUT_OF_CYCLES

        return find_crash_bill(self._stale_cycles, compiled.body_bytes_max, outcome.cycles, runs_out)

    def _run(self, run: _Run, linked: wasmtime.InstancePre, name: str, placed: Placed) -> CallEnd:
        run.store.set_limits(table_elements=TABLE_ELEMENTS_MAX, instances=1, tables=TABLES_MAX, memories=1)
        run.store.set_fuel(run.limit + FUEL_RESERVE)
        self._session, self._ending = run.session, None
        self._stale_cycles = None
        try:
            instance = linked.instantiate(run.store)
            for at, data in placed.data:
                self._engine.memory.write(at, data)
            function = wasmtime.Func._from_raw(raw_export(run.store, instance, name).of.func)
            results = function(run.store, *placed.cells)
        except wasmtime.Trap as trap:
            return self._trap_outcome(run, trap)
        except wasmtime.WasmtimeError as fault:
            raise HostFault(
                f"the engine failed: {str(fault)[:200]} (a failure of WebAssembly on this machine, not of the contract)"
            ) from None
        return self._success_outcome(run, results)

    def _link(self, interface: Interface, program: CompiledProgram) -> WasmContract:
        assert isinstance(program.module, wasmtime.Module)
        linked = self._linker.instantiate_pre(program.module)
        return WasmContract(interface, program.module, linked, program.memory_bytes_min, program.body_bytes_max)

    def _success_outcome(self, run: _Run, results: Any) -> CallEnd:
        """Return the outcome of a run that has returned or reported DONE."""
        answer, journal = self._read_answer(run), run.session.journal
        try:
            run.session.pay(0)
            if answer.emitted_size:
                run.session.emit(answer.emitted_at, answer.emitted_size)
        except Trapped as end:
            return _trap(run, end.trap)
        return CallEnd(
            CallStatus.OK,
            Trap.NONE,
            0,
            run.paid,
            results=tuple(results) if isinstance(results, list) else () if results is None else (results,),
            logs=tuple(journal.logs),
            emitted=bytes(journal.emitted),
            changes=journal.changes(),
            transfers=tuple(journal.transfers),
        )

    def _trap_outcome(self, run: _Run, trap: wasmtime.Trap) -> CallEnd:
        if self._ending is not None:
            return _ended_by_host(run, self._ending)
        code = trap.trap_code
        if code is wasmtime.TrapCode.STACK_OVERFLOW:
            raise NativeStackOverflow
        if code is wasmtime.TrapCode.UNREACHABLE:
            return self._unreachable_outcome(run)
        found = _TRAPS.get(code.name) if code is not None else None
        if found is None:
            raise HostFault(f"the engine stopped with an unknown trap: {trap.message[:200]}")
        if found is not Trap.OUT_OF_CYCLES:
            self._stale_cycles = run.paid
        return CallEnd(CallStatus.TRAP, found, 0, run.limit)

    def _unreachable_outcome(self, run: _Run) -> CallEnd:
        """Return the outcome of a run that ended at `unreachable`, according to the contract's `ContractAnswer`."""
        answer = self._read_answer(run)
        if answer.end == abi.DONE:
            return self._success_outcome(run, None)
        if run.paid > run.limit:
            return _trap(run, Trap.OUT_OF_CYCLES)
        if answer.end == 0 and self._engine.memory.refused:
            return _trap(run, Trap.MEMORY_RANGE)
        return _trap(run, abi.NAMED_TRAPS.get(answer.end, Trap.ABORTED), answer.code)

    def _read_answer(self, run: _Run) -> abi.ContractAnswer:
        at = run.interface.answer_at
        data = self._engine.memory.read(at, abi.ANSWER_FORM.size) if at is not None else None
        return abi.ContractAnswer(*abi.ANSWER_FORM.unpack(data)) if data is not None else abi.ContractAnswer(0, 0, 0, 0)

    def _define(self, name: str, function: abi.HostFunction) -> Any:
        """Define a host function through wasmtime's C interface, because exceptions in its Python host functions can
        disturb other threads. The caller must keep the returned callback, or it is garbage-collected."""
        kinds = [[getattr(wasmtime.ValType, kind)() for kind in side] for side in function.signature]
        kind, host = wasmtime.FuncType(*kinds), self._callback(name, function)
        error = bindings.wasmtime_linker_define_func_unchecked(
            self._linker.ptr(), *_c_string(abi.MODULE), *_c_string(name), kind.ptr(), host, None, _NO_FINALIZER
        )
        if error:
            raise HostFault(
                f"the WebAssembly engine refused to define the host function {name} for a contract, which is a bug in "
                "Quorate"
            )
        return host

    def _callback(self, name: str, function: abi.HostFunction) -> Any:
        wide = [kind == "i64" for kind in function.signature.params]

        @bindings.wasmtime_func_unchecked_callback_t  # type: ignore[untyped-decorator]
        def host(environment: Any, caller: Any, values: Any, count: int) -> int:
            # Exceptions must not unwind through native code, so store the exception and end the guest with a trap.
            try:
                assert self._session is not None
                operands = tuple(
                    values[at].i64 if is_wide else values[at].i32 & _UNSIGNED for at, is_wide in enumerate(wide)
                )
                result = self._session.call(name, operands)
                if function.signature.results == ("i64",):
                    values[0].i64 = result
                elif function.signature.results:
                    values[0].i32 = result
            except BaseException as ending:
                self._ending = ending
                trap = bindings.wasmtime_trap_new_code(wasmtime.TrapCode.INTERRUPT.value)
                return ctypes.cast(trap, ctypes.c_void_p).value or 0
            return 0

        return host


def _c_string(text: str) -> tuple[Any, int]:
    """Return a string as a buffer and a length, for the C interface."""
    return ctypes.create_string_buffer(text.encode()), len(text)


def _trap(run: _Run, trap: Trap, code: int = 0) -> CallEnd:
    paid = run.limit if trap is Trap.OUT_OF_CYCLES else run.paid
    return CallEnd(CallStatus.TRAP, trap, 0, paid, code if trap is Trap.ABORTED else 0)


def _ended_by_host(run: _Run, ending: BaseException) -> CallEnd:
    if isinstance(ending, Trapped):
        return _trap(run, ending.trap)
    if isinstance(ending, Unresolved):
        return CallEnd(CallStatus.UNRESOLVED, Trap.NONE, 0, run.paid)
    raise HostFault(
        "a host call failed: the contract called a function that Quorate provides, and that function had an internal "
        "error"
    ) from ending
