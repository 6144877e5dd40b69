"""Checks the types of a compiled component, calls it as a command, and names the trap that has ended it."""

from __future__ import annotations

import ctypes
from functools import cache
from typing import NamedTuple

import wasmtime
from wasmtime import _bindings as bindings
from wasmtime import component

from quorate.errors import ForbiddenImport, MissingEntry
from quorate.execute.wasm.components.interfaces import run_export
from quorate.execute.wasm.sections import Outline

_IMPORT_ERROR = "component imports"
"""How wasmtime begins the message of an import that its linker cannot satisfy."""


class LinkedComponent(NamedTuple):
    """A command with the definitions of its imports. `run` is the index of its entry."""

    code: component.Component
    linker: component.Linker
    run: component.ExportIndex


def entry_of(code: component.Component, outline: Outline) -> component.ExportIndex:
    index = code.get_export_index("run", code.get_export_index(run_export(outline)))
    assert index is not None
    return index


def check_types(engine: wasmtime.Engine, code: component.Component, outline: Outline) -> None:
    """Raise a UserError unless the imports and the entry of a component have the types that WASI 0.2 gives them.

    wasmtime does not check the types of functions that its C API defines. It does check those of its own WASI, so the
    component is linked against that. The store has room for no instance, so none of the component's code can run.
    """
    with component.Linker(engine) as linker, wasmtime.Store(engine) as store:
        linker.add_wasip2()
        linker.add_wasi_http()
        store.set_limits(instances=0)
        try:
            linker.instantiate(store, code)
        except wasmtime.WasmtimeError as fault:
            if str(fault).startswith(_IMPORT_ERROR):
                names = " of ".join(reversed(str(fault).split("`")[1:4:2]))
                raise ForbiddenImport(
                    f"the component's import {names[:160]} is not in WASI 0.2, or has another type there",
                    field="module",
                    fix="build it with the interfaces of a release of WASI 0.2, without unstable features",
                ) from None
    if not _is_run_interface(engine, code.type.exports(engine)[run_export(outline)].ty):
        raise MissingEntry(
            "the component's export wasi:cli/run has the wrong type", field="module", limit="run: func() -> result"
        )


def _is_run_interface(engine: wasmtime.Engine, exported: object) -> bool:
    if not isinstance(exported, component.ComponentInstanceType):
        return False
    run = exported.exports(engine).get("run")
    function = run and run.ty
    if not isinstance(function, component.FuncType) or function.params:
        return False
    result = function.result
    return isinstance(result, component.ResultType) and result.ok is None and result.err is None


def run_command(store: wasmtime.Store, program: LinkedComponent) -> int:
    """Instantiate and run a command, and return its exit code. Raises WasmtimeError, also for a trap."""
    function = program.linker.instantiate(store, program.code).get_func(store, program.run)
    assert function is not None
    result = bindings.wasmtime_component_val_t()
    error = bindings.wasmtime_component_func_call(function._func, store._context(), None, 0, result, 1)
    if error:
        raise wasmtime.WasmtimeError._from_ptr(error)
    return 0 if result.of.result.is_ok else 1


def trap_code_of(cause: str) -> wasmtime.TrapCode | None:
    """Return the trap that the last line of an error names. The C API gives a component's traps only as text."""
    return _trap_codes().get(cause.rpartition("wasm trap: ")[2])


@cache
def _trap_codes() -> dict[str, wasmtime.TrapCode]:
    traps = {code: bindings.wasmtime_trap_new_code(ctypes.c_uint8(code.value)) for code in wasmtime.TrapCode}
    return {wasmtime.Trap._from_ptr(trap).message.rpartition("wasm trap: ")[2]: code for code, trap in traps.items()}
