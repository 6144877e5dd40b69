"""Compiles components, checks their types, calls them as commands, and names the traps that end them."""

from __future__ import annotations

import re
from functools import cache
from typing import NamedTuple

import wasmtime
from wasmtime import _bindings as bindings
from wasmtime import component

from quorate.errors import ForbiddenImport, MissingEntry
from quorate.execute.wasm.components.interfaces import check_command, run_export
from quorate.execute.wasm.components.linker import ComponentImports
from quorate.execute.wasm.components.session import ComponentSession
from quorate.execute.wasm.components.structure import join_segments, leading_imports
from quorate.execute.wasm.sections import Outline

BROKEN_RULE, OVERSIZED_CALL = "BROKEN_RULE", "OVERSIZED_CALL"
"""The names of the traps for which wasmtime has no code."""
_CAUSES = {
    OVERSIZED_CALL: re.compile("too much data is being copied"),
    BROKEN_RULE: re.compile(
        "handle|resource|borrow|utf-?(8|16)|surrogate|discriminant|`?char\\b|aligned|out.of.bounds|realloc return|"
        "cannot (enter|leave) component|size overflow|length (overflow|too large)"
    ),
}
"""wasmtime's messages for violations of the canonical ABI. Other errors may be local, so they never count as a
result."""
_IMPORT_ERROR = "component imports"
"""How wasmtime begins the message of an import that its linker cannot satisfy."""


class ComponentTrap(wasmtime.WasmtimeError):
    """An error that ended a component. `name` is the trap's name, parsed from the C API's text, or else that text."""

    def __init__(self, cause: str) -> None:
        super().__init__(cause)
        self.name = _name_trap(cause.rpartition("wasm trap: ")[2])


class LinkedComponent(NamedTuple):
    """A command with the definitions of its imports. `run` is the index of its entry."""

    code: component.Component
    linker: component.Linker
    run: component.ExportIndex


class ComponentRuntime:
    """Compiles and runs components on `engine`, one at a time."""

    def __init__(self, engine: wasmtime.Engine) -> None:
        self.engine = engine
        self._imports = ComponentImports()

    def validate(self, data: bytes, outline: Outline) -> None:
        """Check what needs no compilation of the component's code. Raises the errors of `compile`."""
        check_command(outline)
        self._check_imports(component.Component(self.engine, leading_imports(data)))

    def compile(self, data: bytes, outline: Outline) -> component.Component:
        """Compile an admitted component. Raises WasmtimeError, and a UserError if it is no command of WASI 0.2."""
        check_command(outline)
        code = component.Component(self.engine, join_segments(data))
        self._check_imports(code)
        if not self._is_run_interface(code.type.exports(self.engine)[run_export(outline)].ty):
            raise MissingEntry(
                "the component's export wasi:cli/run has the wrong type", field="module", limit="run: func() -> result"
            )
        return code

    def link(self, code: component.Component, outline: Outline) -> LinkedComponent:
        """Define the imports of a component that `compile` has returned, here or in another process."""
        run = code.get_export_index("run", code.get_export_index(run_export(outline)))
        assert run is not None
        return LinkedComponent(code, self._imports.linker(self.engine, code), run)

    def run(self, store: wasmtime.Store, program: LinkedComponent, session: ComponentSession) -> int:
        """Instantiate and run a command, and return its exit code. Raises ComponentTrap."""
        result = bindings.wasmtime_component_val_t()
        try:
            with self._imports.serving(session, store):
                function = program.linker.instantiate(store, program.code).get_func(store, program.run)
                assert function is not None
                error = bindings.wasmtime_component_func_call(function._func, store._context(), None, 0, result, 1)
            if error:
                raise wasmtime.WasmtimeError._from_ptr(error)
        except wasmtime.WasmtimeError as failure:
            raise ComponentTrap(last_line_of(failure)) from None
        return 0 if result.of.result.is_ok else 1

    def _check_imports(self, code: component.Component) -> None:
        """Raise ForbiddenImport unless each import has the type that WASI 0.2 gives it.

        wasmtime does not check the types of functions that its C API defines. It does check those of its own WASI, so
        the component is linked against that. The store has room for no instance, so none of the guest's code can run.
        """
        with component.Linker(self.engine) as linker, wasmtime.Store(self.engine) as store:
            linker.add_wasip2()
            linker.add_wasi_http()
            store.set_limits(instances=0)
            try:
                linker.instantiate(store, code)
            except wasmtime.WasmtimeError as failure:
                if not str(failure).startswith(_IMPORT_ERROR):
                    return
                names = " of ".join(reversed(str(failure).split("`")[1:4:2]))
                raise ForbiddenImport(
                    f"the component's import {names[:160]} is not in WASI 0.2, or has another type there",
                    field="module",
                    fix="build it with the interfaces of a release of WASI 0.2, without unstable features",
                ) from None

    def _is_run_interface(self, exported: object) -> bool:
        if not isinstance(exported, component.ComponentInstanceType):
            return False
        run = exported.exports(self.engine).get("run")
        function = run and run.ty
        if not isinstance(function, component.FuncType) or function.params:
            return False
        result = function.result
        return isinstance(result, component.ResultType) and result.ok is None and result.err is None


def last_line_of(failure: Exception) -> str:
    """Return the root cause of an error of wasmtime. The lines before it may have names that the guest chose."""
    return str(failure).strip().rpartition("\n")[2].strip()


def _name_trap(cause: str) -> str:
    if code := _trap_codes().get(cause):
        is_of_component_model = code.value > wasmtime.TrapCode.CAST_FAILURE.value
        return BROKEN_RULE if is_of_component_model and code.name != "UNCAUGHT_EXCEPTION" else code.name
    return next((name for name, pattern in _CAUSES.items() if pattern.search(cause)), cause)


@cache
def _trap_codes() -> dict[str, wasmtime.TrapCode]:
    traps = {code: wasmtime.Trap._from_ptr(bindings.wasmtime_trap_new_code(code.value)) for code in wasmtime.TrapCode}
    return {trap.message.rpartition("wasm trap: ")[2]: code for code, trap in traps.items()}
