"""Modules that are too large for frames, so that a pool prepares them."""

from __future__ import annotations

from functools import cache

from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.model.units import MIB


def padded(wat: str, size_bytes: int = MIB) -> bytes:
    """The module with a custom section that gives it exactly this size. It compiles as fast as without."""
    module = wat_to_wasm(wat)
    size = size_bytes - len(module) - 5
    return module + bytes([0, *(size >> shift & 0x7F | 0x80 for shift in (0, 7, 14)), size >> 21]) + bytes(size)


def answering(number: int, size_bytes: int = MIB) -> bytes:
    return padded(f'(module (func (export "run") (result i32) i32.const {number}))', size_bytes)


@cache
def slow_to_compile() -> bytes:
    """Passes the guard, and keeps a compiler busy for a minute."""
    function = "(func (param i32) " + "local.get 0 if " * 8_000 + "end " * 8_000 + ")"
    return wat_to_wasm(f'(module (func (export "run")) {function * 40})')
