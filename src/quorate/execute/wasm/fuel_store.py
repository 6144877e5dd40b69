"""A store of wasmtime whose fuel is cheap to reach. Each call of a guest reads it once and sets it once."""

from __future__ import annotations

import ctypes

import wasmtime
from wasmtime import _ffi

# The package checks the type of each operand and lets other threads run, which takes longer than these two functions.
_library = ctypes.PyDLL(_ffi.dll._name, handle=_ffi.dll._handle)
_get_fuel, _set_fuel = _library.wasmtime_context_get_fuel, _library.wasmtime_context_set_fuel
_get_fuel.restype = _set_fuel.restype = ctypes.c_void_p


class FuelStore(wasmtime.Store):
    """After an error, the package makes the call again, and raises."""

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
