"""Runs contracts on the C bytecode interpreter, compiled to WebAssembly (`mhr.wasm`, built by `device/build_wasm.py`).

It gives the same outcomes as the reference interpreter, about a hundred times faster. One instance serves all runs and
keeps no state: the interpreter has no global variables, clears the contract's memory before each run, and reads only
what it wrote in the same run. A run that needs more memory than the instance has is restarted with more.
"""

from __future__ import annotations

import ctypes
import struct
from pathlib import Path
from typing import Any, Final

import wasmtime
from wasmtime import _bindings as bindings

from quorate.execute.engine import WASM_PAGE_BYTES
from quorate.execute.wasm.settings import COMPACT_SETTINGS, HOST_SETTINGS, address_space_is_wide
from quorate.language.flat_call_encoding import ANSWER_BYTES, NeedsRoom, answer_size, decode_answer, encode_request
from quorate.language.host import Call, CallEnd, Context, EngineFault
from quorate.language.state import ContractState
from quorate.model.units import MIB

MODULE: Final = Path(__file__).with_name("mhr.wasm")  # the C interpreter, compiled to WebAssembly
AREA_BYTES_FIRST: Final = MIB
AREA_BYTES_MAX: Final = 1024 * MIB
KEPT_BYTES_MAX: Final = 64 * MIB
"""If a run makes the instance larger than this, the instance is replaced afterwards."""
_ALIGNMENT: Final = 8
_HEAD: Final = struct.Struct("<II")
"""The request header: the sizes of the request and of the working area (see device/freestanding/wasm.c)."""


def _config() -> wasmtime.Config:
    config = wasmtime.Config()
    compact = {} if address_space_is_wide() else COMPACT_SETTINGS
    for name, value in {**HOST_SETTINGS, **compact}.items():
        setattr(config, name, value)
    return config


class MachineEngine:
    """Runs one contract at a time on the C interpreter. Not thread-safe."""

    def __init__(self, module: bytes = b"") -> None:
        """Compile the interpreter. Pass the bytes of `mhr.wasm` as `module` if this process may not read files."""
        self._engine = wasmtime.Engine(_config())
        self._module = wasmtime.Module(self._engine, module or MODULE.read_bytes())
        self._instantiate()

    def _instantiate(self) -> None:
        self._view = memoryview(b"")
        self._store = wasmtime.Store(self._engine)
        exports: Any = wasmtime.Instance(self._store, self._module, []).exports(self._store)
        self._memory, self._entry = exports["memory"], exports["answer"]._func
        self._base: int = exports["__heap_base"].value(self._store)
        self._refresh_view()

    def _refresh_view(self) -> None:
        """Cache a view of the instance's memory, which moves only when `_ensure_memory` grows it. Looking it up at each
        access would take a third of the run time of a small contract."""
        self._view = memoryview(self._memory.get_buffer_ptr(self._store)).cast("B")

    @property
    def memory_bytes(self) -> int:
        return len(self._view)

    def run(
        self, binary: bytes, call: Call, state: ContractState | None, context: Context, address: bytes | None = None
    ) -> CallEnd:
        """Load, verify and run a contract, like the reference interpreter's `load` and `run`. Raise BadContract,
        UnknownFunction, WrongArguments, TooLarge, or EngineFault if this machine lacks memory."""
        request = encode_request(binary, call, state, context, address)
        area_bytes = AREA_BYTES_FIRST
        while area_bytes <= AREA_BYTES_MAX:
            try:
                return decode_answer(self._exchange(request, area_bytes))
            except NeedsRoom as needed:
                area_bytes = max(2 * area_bytes, needed.size)
            finally:
                self._shrink()
        raise EngineFault(
            f"the contract call needs more than {AREA_BYTES_MAX} bytes of working area, the maximum memory of the "
            "bytecode interpreter"
        )

    def _exchange(self, request: bytes, area_bytes: int) -> bytes:
        sent = bytearray(_HEAD.pack(len(request), area_bytes) + request)
        area_at = self._base + len(sent) + -len(sent) % _ALIGNMENT
        self._ensure_memory(area_at + area_bytes)
        self._view[self._base : self._base + len(sent)] = sent
        try:
            at = self._enter()
        except wasmtime.Trap as trap:
            self._instantiate()
            raise EngineFault(f"the bytecode interpreter failed: {str(trap)[:200]}") from None
        end = area_at + area_bytes
        if not area_at <= at <= end - ANSWER_BYTES:
            raise EngineFault("the bytecode interpreter's response is outside of its working area")
        size = answer_size(bytes(self._view[at : at + ANSWER_BYTES]))
        if size > end - at:
            raise EngineFault("the bytecode interpreter's response is larger than its working area")
        return bytes(self._view[at : at + size])

    def _enter(self) -> int:
        """Call the export `answer` through the C interface, and return its i32 result. Raise Trap or WasmtimeError.
        wasmtime's Python wrapper would look up the type on every call, which costs as much as a small contract."""
        result, trap = bindings.wasmtime_val_t(), ctypes.POINTER(bindings.wasm_trap_t)()
        error = bindings.wasmtime_func_call(self._store._context(), self._entry, None, 0, result, 1, trap)
        if error:
            raise wasmtime.WasmtimeError._from_ptr(error)
        if trap:
            raise wasmtime.Trap._from_ptr(trap)
        return int(result.of.i32) & 0xFFFF_FFFF

    def _ensure_memory(self, size: int) -> None:
        missing = size - self.memory_bytes
        if missing <= 0:
            return
        try:
            self._memory.grow(self._store, -(-missing // WASM_PAGE_BYTES))
        except wasmtime.WasmtimeError:
            raise EngineFault(f"this machine could not allocate {size} bytes of memory") from None
        self._refresh_view()

    def _shrink(self) -> None:
        if self.memory_bytes > KEPT_BYTES_MAX:
            self._instantiate()
