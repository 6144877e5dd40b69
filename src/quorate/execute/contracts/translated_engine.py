"""Runs bytecode contracts that were translated to WebAssembly on wasmtime. Each run has its own instance and store.

The engine's settings cannot change outcomes: the module has no floats, uses no fuel, and counts its own cycles. Only
native stack use depends on the compiler. If the native stack overflows, which is unlikely with the bytecode's stack of
1,024 cells, the reference interpreter runs the call again from the start.
"""

from __future__ import annotations

import ctypes
from typing import Any, Final, NamedTuple

import wasmtime
from wasmtime import _bindings as bindings

from quorate.execute.wasm.settings import COMPACT_SETTINGS, address_space_is_wide
from quorate.language import reference
from quorate.language.host import Call, CallEnd, Context, EngineFault
from quorate.language.state import ContractState
from quorate.language.translate.host_run import TranslatedRun
from quorate.language.translate.module import IMPORT, Translation, translate
from quorate.language.verify import VerifiedContract

WASM_STACK_BYTES_MAX: Final = 1 << 20
SETTINGS: Final[dict[str, Any]] = {
    "cranelift_opt_level": "speed",
    "max_wasm_stack": WASM_STACK_BYTES_MAX,
    "parallel_compilation": False,
    "epoch_interruption": False,
    "consume_fuel": False,
}
_NO_FINALIZER: Any = ctypes.cast(0, ctypes.CFUNCTYPE(None, ctypes.c_void_p))


class CompiledTranslation(NamedTuple):
    """A translation with its machine code."""

    translation: Translation
    module: wasmtime.Module
    linked: wasmtime.InstancePre  # the module with its imports resolved


def _config() -> wasmtime.Config:
    config = wasmtime.Config()
    compact = {} if address_space_is_wide() else COMPACT_SETTINGS
    for name, value in {**SETTINGS, **compact}.items():
        setattr(config, name, value)
    bindings.wasmtime_config_wasm_branch_hinting_set(config.ptr(), True)
    return config


class TranslationEngine:
    """Compiles contracts and runs them. Not thread-safe: one run at a time."""

    def __init__(self) -> None:
        self._engine = wasmtime.Engine(_config())
        self._linker = wasmtime.Linker(self._engine)
        self._session: TranslatedRun | None = None
        self._failure: BaseException | None = None
        self._host = self._host_call()
        self._define_host()

    def compile(self, contract: VerifiedContract) -> CompiledTranslation:
        """Translate and compile a contract. Raise TooLarge if the translation is too large."""
        translation = translate(contract)
        return self._program(translation, wasmtime.Module(self._engine, translation.module))

    def artefact(self, program: CompiledTranslation) -> bytes:
        """Return the serialized machine code, for `load`."""
        return bytes(program.module.serialize())

    def load(self, contract: VerifiedContract, artefact: bytes) -> CompiledTranslation:
        """Load a contract from this engine's `artefact`. That is native code, so the caller must have verified it."""
        return self._program(translate(contract), wasmtime.Module.deserialize(self._engine, artefact))

    def _program(self, translation: Translation, module: wasmtime.Module) -> CompiledTranslation:
        return CompiledTranslation(translation, module, self._linker.instantiate_pre(module))

    def run(self, program: CompiledTranslation, call: Call, state: ContractState | None, context: Context) -> CallEnd:
        """Run a call, with the same outcome and errors as the reference interpreter. Raise EngineFault on failure."""
        session = TranslatedRun(program.translation, call, state, context)
        self._failure = None
        store = wasmtime.Store(self._engine)
        try:
            self._session = session
            outcome = self._run(store, program, session, call.function)
        except wasmtime.WasmtimeError as error:
            raise EngineFault(f"wasmtime failed: {str(error)[:200]}") from None
        finally:
            self._session = None
            store.close()
        if outcome is None:
            return reference.run(program.translation.contract, call, state, context)
        return outcome

    def _run(
        self, store: wasmtime.Store, program: CompiledTranslation, session: TranslatedRun, name: str
    ) -> CallEnd | None:
        """Return the outcome, or None if the native stack overflowed."""
        names = [export.name for export in program.translation.contract.binary.exports]
        exports: Any = program.linked.instantiate(store).exports(store)
        pointer = exports["memory"].data_ptr(store)
        size = exports["memory"].data_len(store)
        memory = memoryview((ctypes.c_ubyte * size).from_address(ctypes.addressof(pointer.contents))).cast("B")
        session.attach(memory)
        try:
            exports[f"call_{names.index(name)}"](store)
        except wasmtime.Trap as trap:
            if self._failure is not None:
                raise EngineFault(
                    "the host failed: Quorate had an internal error while it executed an instruction for the contract"
                ) from self._failure
            if trap.trap_code is wasmtime.TrapCode.STACK_OVERFLOW:
                return None
            if trap.trap_code is not wasmtime.TrapCode.UNREACHABLE:
                raise EngineFault(
                    f"the module trapped: {trap.message[:200]} (unexpected in a contract that Quorate translated to "
                    "WebAssembly)"
                ) from None
            return session.stopped()
        return session.returned()

    def _host_call(self) -> Any:
        @bindings.wasmtime_func_unchecked_callback_t  # type: ignore[untyped-decorator]
        def host(environment: Any, caller: Any, values: Any, count: int) -> int:
            # Exceptions must not unwind through native code. A negative result makes the module stop itself.
            try:
                assert self._session is not None
                values[0].i64 = self._session.host(values[0].i32, values[1].i64)
            except BaseException as failure:
                self._failure = failure
                values[0].i64 = -1
            return 0

        return host

    def _define_host(self) -> None:
        """Define the host function through the C interface, because wasmtime's Python wrapper takes 13 µs per call."""
        kind = wasmtime.FuncType([wasmtime.ValType.i32(), wasmtime.ValType.i64()], [wasmtime.ValType.i64()])
        module, name = (ctypes.create_string_buffer(part.encode()) for part in IMPORT)
        sizes = [len(part) for part in IMPORT]
        error = bindings.wasmtime_linker_define_func_unchecked(
            self._linker.ptr(), module, sizes[0], name, sizes[1], kind.ptr(), self._host, None, _NO_FINALIZER
        )
        if error:
            raise EngineFault(
                "wasmtime refused to define the host function that translated contracts call, which is a bug in Quorate"
            )
