"""Defines the calls of WASI in a linker of wasmtime.

The package's `define_func` makes an object for each operand, which takes longer than the call itself. These functions
read the operands where the engine has left them.
"""

from __future__ import annotations

import ctypes
import struct
from typing import Any

import wasmtime
from wasmtime import _bindings as bindings

from quorate.execute.wasm.wasi.abi import CALL_SIGNATURES, MODULE, Errno
from quorate.execute.wasm.wasi.dispatch import answer_call
from quorate.execute.wasm.wasi.session import WasiSession

_NO_FINALIZER = ctypes.CFUNCTYPE(None, ctypes.c_void_p)()
_CALLBACK = ctypes.CFUNCTYPE(ctypes.c_size_t, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_size_t)
"""With the package's type, ctypes would make an object for each pointer."""
_WORDS_OF_PLACE = 4
_UNSIGNED = {"i32": "I12x", "i64": "Q8x"}
"""An operand lies at the start of a place of 16 bytes (wasmtime C API, val.h: wasmtime_val_raw_t)."""


class WasiImports:
    """Leads the calls of guests to `session`. It must live as long as anything that its linkers have linked."""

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
        # Each call has an operand or a result, so place 0 exists.
        places_at = (ctypes.c_uint32 * (_WORDS_OF_PLACE * max(1, len(params)))).from_address

        def call(environment: Any, caller: Any, address: int, count: int) -> int:
            places = places_at(address)
            places[0] = Errno.IO if self.session is None else answer_call(self.session, name, unpack(places))
            return 0

        return _CALLBACK(call)
