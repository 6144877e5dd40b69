"""Defines the imports of a component in a wasmtime linker, and dispatches each call to its handler.

The rules of `wasi.dispatch` hold here too, except that a call ends the guest by returning an error to the engine.
Handlers trust the types of their operands, so a component must have passed the type check of `command`.
"""

from __future__ import annotations

import ctypes
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

import wasmtime
from wasmtime import _bindings as bindings
from wasmtime import component

from quorate.execute.engine import RunEnd
from quorate.execute.wasm.components import filesystem, network, process, streams
from quorate.execute.wasm.components.interfaces import interface_of, need_of
from quorate.execute.wasm.components.session import ComponentSession
from quorate.execute.wasm.components.streams import CallFailed
from quorate.execute.wasm.components.values import (
    CELL_BYTES,
    Enum,
    Result,
    ValueConverter,
    native_function,
    resource_type_number,
)
from quorate.execute.wasm.wasi.abi import CallRefused
from quorate.execute.wasm.wasi.dispatch import require_given
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.model.runs.trap import RunStatus

CALL_FUEL = 10_000
_FUNCTIONS: dict[str, Callable[..., Any]] = {
    **filesystem.FUNCTIONS,
    **network.FUNCTIONS,
    **process.FUNCTIONS,
    **streams.FUNCTIONS,
}
_RESOURCES = {kind.name: kind for module in (filesystem, network, streams) for kind in module.RESOURCES}
_RESOURCE_ALIASES = {"io-error": "error", "headers": "fields", "trailers": "fields"}
_CALL = ctypes.CFUNCTYPE(ctypes.c_size_t, *[ctypes.c_size_t] * 7)
_DROP = ctypes.CFUNCTYPE(ctypes.c_size_t, ctypes.c_size_t, ctypes.c_size_t, ctypes.c_uint32)
_NO_FINALIZER = ctypes.CFUNCTYPE(None, ctypes.c_void_p)()
_new_error = native_function("error_new", 1)


class HostFunction(NamedTuple):
    """An imported function. `handler` takes the session and the operands. With `can_fail`, it returns a `result`."""

    name: str
    handler: Callable[..., Any]
    need: str
    can_fail: bool


class ComponentImports:
    """Dispatches the calls of guests to the session of the current run. It must live as long as its linkers."""

    def __init__(self) -> None:
        self._run: tuple[ComponentSession, ValueConverter] | None = None
        self._functions: list[HostFunction] = []
        self._numbers: dict[tuple[str, str], int] = {}
        self._call_callback = ctypes.cast(_CALL(self._on_call), bindings.wasmtime_component_func_callback_t)
        self._drop_callback = ctypes.cast(_DROP(self._on_drop), bindings.wasmtime_component_resource_destructor_t)

    @contextmanager
    def serving(self, session: ComponentSession, store: wasmtime.Store) -> Iterator[None]:
        """Dispatch all calls to `session` inside the block."""
        self._run = session, ValueConverter(session, ctypes.addressof(store._context().contents))
        try:
            yield
        finally:
            self._run = None

    def linker(self, engine: wasmtime.Engine, program: component.Component) -> component.Linker:
        """Return a linker that defines exactly the imports of `program`, in the versions that it names."""
        linker = component.Linker(engine)
        with linker.root() as root:
            for name, imported in program.type.imports(engine).items():
                imported_type = imported.ty
                if not isinstance(imported_type, component.ComponentInstanceType):
                    continue
                with root.add_instance(name) as instance:
                    for member, item in imported_type.exports(engine).items():
                        self._define(instance, interface_of(name), member, item.ty)
        return linker

    def _define(self, instance: component.LinkerInstance, interface: str, member: str, kind: object) -> None:
        where = (instance.ptr(), member.encode(), len(member))
        error = None
        if isinstance(kind, component.ResourceType):
            host_type = component.ResourceType.host(resource_type_number(_RESOURCE_ALIASES.get(member, member)))
            error = bindings.wasmtime_component_linker_instance_add_resource(
                *where, host_type.ptr(), self._drop_callback, None, _NO_FINALIZER
            )
        elif isinstance(kind, component.FuncType):
            number = self._numbers.setdefault((interface, member), len(self._functions))
            if number == len(self._functions):
                can_fail = isinstance(kind.result, component.ResultType)
                handler = _handler_of(interface, member)
                self._functions.append(HostFunction(member, handler, _need_of(interface, member), can_fail))
            error = bindings.wasmtime_component_linker_instance_add_func(
                *where, self._call_callback, number, _NO_FINALIZER
            )
        if error:
            raise wasmtime.WasmtimeError._from_ptr(error)

    def _on_call(self, *call: int) -> int:
        return self._answer(self._call, call)

    def _on_drop(self, environment: int, context: int, number: int) -> int:
        return self._answer(lambda session, converter, number: session.resources[number].drop(), number)

    def _answer(self, work: Callable[[ComponentSession, ValueConverter, Any], None], operand: Any) -> int:
        """Run `work` with fuel metering, and return 0 or an error's address, because ctypes only prints exceptions."""
        if self._run is not None:
            session, converter = self._run
            meter = session.meter
            try:
                meter.fuel_left = session.tank.get_fuel()
                meter.pay(CALL_FUEL)
                work(session, converter, operand)
                session.tank.set_fuel(meter.fuel_left)
                return 0
            except GuestStopped as stop:
                session.stop(stop)
            except BaseException as error:
                session.ending = RunEnd(RunStatus.WORKER_DEATH, 0)
                session.fault = error
        return int(_new_error(b"the host has ended the run"))

    def _call(self, session: ComponentSession, converter: ValueConverter, call: tuple[int, ...]) -> None:
        number, _, _, operands_at, count, result_at, has_result = call
        name, handler, need, can_fail = self._functions[number]
        if need:
            require_given(session, name, need)
        del session.operands.buffers[1:]
        operands = map(converter.lift, range(operands_at, operands_at + count * CELL_BYTES, CELL_BYTES))
        try:
            result = handler(session, *operands)
            if can_fail:
                result = Result(True, result)
        except CallRefused as refusal:
            result = Result(False, Enum(filesystem.ERROR_CODES[refusal.errno]))
        except CallFailed as failure:
            result = Result(False, failure.payload)
        if has_result:
            converter.lower(result, result_at)


def _handler_of(interface: str, member: str) -> Callable[..., Any]:
    """Return the handler of a function, or of a method of a resource."""
    resource, _, method = member.removeprefix("[method]").partition(".")
    if resource not in _RESOURCES:
        return _FUNCTIONS.get(f"{interface}#{member}", _never_called)
    function = getattr(_RESOURCES[resource], method.replace("-", "_"), None)
    if function is None:
        return lambda session, target, *operands: target.other_method(method, *operands)
    return lambda session, *operands: function(*operands)


def _never_called(session: ComponentSession, *operands: Any) -> None:
    """Handle the functions that take a resource which no guest can get, such as an incoming request."""
    raise AssertionError("a guest has a resource that no handler creates")


def _need_of(interface: str, member: str) -> str:
    """Return the capability that a function needs. As in preview 1, only paths and listings need `files`."""
    need = need_of(interface)
    if need == "files" and not member.endswith(("-at", ".read-directory")):
        return ""
    if need == "environment" and member != "get-environment":
        return ""
    return need
