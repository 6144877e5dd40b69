"""Runs contract calls as tasks of a worker.

A WebAssembly contract runs on wasmtime. A bytecode contract runs on one of two engines with the same outcomes, which
the operator chooses in the pool's settings. The C interpreter ("machine") starts any contract at once. The translation
to WebAssembly compiles each contract first, and is then about ten times faster.

The C interpreter is compiled at the first call (30 ms), because most workers never run a contract. A jailed worker
cannot open files, so the interpreter is read, and the translation imported if selected, before the jail is applied.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

from quorate.errors import TooLarge
from quorate.execute.contract_wasm.engine import ContractEngine, NativeStackOverflow, WasmContract
from quorate.execute.contract_wasm.section import is_wasm_contract
from quorate.execute.contracts.c_interpreter import MODULE, MachineEngine
from quorate.execute.contracts.outcomes import arguments_of, context_of, ended, state_of
from quorate.execute.engine import MACHINE, TRANSLATION, RunEnd, Task
from quorate.execute.wasm.wasmtime_engine import HostFault
from quorate.language.binary import MAGIC, declared_memory
from quorate.language.host import Call, CallEnd, Context, EngineFault
from quorate.language.state import ContractState
from quorate.model.contracts.contract_call import CallWorld
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest

CYCLES_MOST: Final = (1 << 63) - 1
AHEAD_OF_TIME: Final = "full"
"""The `wasm_tier` (size class) whose machine code is cached. Each worker compiles a "light" contract again."""

Calling: TypeAlias = Callable[[Call, ContractState, Context, Digest], CallEnd]


def is_contract(program: bytes) -> bool:
    """Return whether the bytes are a bytecode or WebAssembly contract. May raise a UserError for an invalid module."""
    return program.startswith(MAGIC) or is_wasm_contract(program)


class LoadedContract(NamedTuple):
    """A contract ready to `call`. `artefact` is its machine code, if that is to be cached. Bytecode has no `module`."""

    memory_bytes: int
    call: Calling
    artefact: bytes = b""
    module: WasmContract | None = None


class CallRunner:
    """Loads contracts, and runs one call at a time. Not thread-safe."""

    def __init__(self, contract_engine: str = MACHINE) -> None:
        self._modules = ContractEngine()
        self._machine_code = MODULE.read_bytes()
        self._machine: MachineEngine | None = None
        self._translated = _translator() if contract_engine == TRANSLATION else None

    def load(self, program: bytes, artefact: bytes, *, wants_artefact: bool) -> LoadedContract:
        """Load a contract, or raise a UserError if it is invalid. Bytecode too large to translate is interpreted."""
        if not program.startswith(MAGIC):
            return self._load_module(program, artefact, wants_artefact)
        memory_bytes = declared_memory(program)
        if self._translated is not None:
            with contextlib.suppress(TooLarge):
                return LoadedContract(memory_bytes, self._translated(program))
        return LoadedContract(memory_bytes, lambda *given: self._on_machine(program, *given))

    def _load_module(self, module: bytes, artefact: bytes, wants_artefact: bool) -> LoadedContract:
        compiled = self._modules.load(module, artefact) if artefact else self._modules.compile(module)
        contract = compiled.interface.contract

        def call(call: Call, state: ContractState, context: Context, address: Digest) -> CallEnd:
            if contract.program != address:
                raise HostFault("the loaded contract does not have the requested address")
            return self._modules.run(compiled, call, state, context)

        kept = wants_artefact and contract.wasm_tier == AHEAD_OF_TIME
        stored = self._modules.artefact(compiled) if kept else b""
        return LoadedContract(contract.max_memory_bytes, call, stored, compiled)

    def _on_machine(
        self, binary: bytes, call: Call, state: ContractState, context: Context, address: Digest
    ) -> CallEnd:
        if self._machine is None:
            self._machine = MachineEngine(self._machine_code)
        try:
            return self._machine.run(binary, call, state, context, address)
        except EngineFault as error:
            raise HostFault(str(error)) from None

    def run(self, ready: LoadedContract, task: Task, on_repeat: Callable[[], None] = lambda: None) -> RunEnd:
        """Run a call. Raise a UserError for an invalid contract, function or arguments, and HostFault if this machine
        fails. `on_repeat` is called before a crashed call is repeated to measure the cycles to bill."""
        world = decode(task.world, CallWorld)
        state = state_of(world)
        if ready.memory_bytes > task.limits.memory_bytes:
            return RunEnd(RunStatus.MEMORY_LIMIT, 0)
        call = Call(task.entry, arguments_of(task.stdin), min(task.limits.fuel, CYCLES_MOST))
        try:
            outcome = ready.call(call, state, context_of(world), task.digest)
        except NativeStackOverflow:
            return RunEnd(RunStatus.NATIVE_STACK_OVERFLOW, 0)
        status, output = ended(outcome, state, task.limits.output_bytes)

        def repeat(cycles: int) -> CallEnd:
            on_repeat()
            return ready.call(Call(call.function, call.arguments, cycles), state, context_of(world), task.digest)

        bill = outcome.cycles
        if ready.module is not None and task.limits.bills_crashes_by_use:
            bill = self._modules.find_bill(ready.module, outcome, repeat)
        return RunEnd(status, bill, output, guest_memory_bytes=ready.memory_bytes)


def _translator() -> Callable[[bytes], Calling]:
    """Return a function that translates and compiles a bytecode binary into a callable."""
    from quorate.execute.contracts.translated_engine import TranslationEngine
    from quorate.language.verify import load

    engine = TranslationEngine()

    def translated(binary: bytes) -> Calling:
        contract = load(binary)
        program = engine.compile(contract)

        def run(call: Call, state: ContractState, context: Context, address: Digest) -> CallEnd:
            if contract.address != address:
                raise HostFault("the loaded contract does not have the requested address")
            try:
                return engine.run(program, call, state, context)
            except EngineFault as error:
                raise HostFault(str(error)) from None

        return run

    return translated
