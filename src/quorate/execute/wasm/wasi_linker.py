"""Defines the calls of WASI in a linker of wasmtime.

The package's `define_func` makes an object for each operand, which takes longer than the call itself. These functions
read the operands where the engine has left them.
"""

from __future__ import annotations

import ctypes
from typing import Any

import wasmtime
from wasmtime import _bindings as bindings

from quorate.execute.wasm.wasi.abi import CALL_SIGNATURES, MODULE, Errno
from quorate.execute.wasm.wasi.calls import answer_call
from quorate.execute.wasm.wasi.session import WasiSession

_NO_FINALIZER = ctypes.CFUNCTYPE(None, ctypes.c_void_p)()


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
            error = bindings.wasmtime_linker_define_func_unchecked(
                linker.ptr(), *names, kind.ptr(), self._callbacks[name], None, _NO_FINALIZER
            )
            if error:
                raise wasmtime.WasmtimeError._from_ptr(error)
        return linker

    def _callback(self, name: str) -> Any:
        places = range(len(CALL_SIGNATURES[name].params))

        def call(environment: Any, caller: Any, values: Any, count: int) -> int:
            # `answer_call` cuts each operand to its width. Each call has an operand or a result, so place 0 exists.
            operands = (values[place].i64 for place in places)
            values[0].i32 = Errno.IO if self.session is None else answer_call(self.session, name, operands)
            return 0

        return bindings.wasmtime_func_unchecked_callback_t(call)
