"""Decides which version of the engine a module needs, or why none runs it. Clients and providers share this code.

A module gets the first engine exactly if released nodes accept it, so that providers of any release can run it.
"""

from __future__ import annotations

import contextlib
import platform
import sys
from collections.abc import Mapping
from typing import Any

import wasmtime
from wasmtime import _bindings as bindings

from quorate.errors import MalformedModule, ReplaceFix
from quorate.execute.wasm.compile_limits import GuardLimits, inspect, refuse_legacy_exceptions
from quorate.execute.wasm.components.structure import ComponentReader
from quorate.execute.wasm.sections import Outline, is_component, sections_of
from quorate.execute.wasm.settings import SECOND_FEATURES, SETTINGS
from quorate.model.program import FIRST_ENGINE

DAMAGED_FIX = "build it again, or copy it again if it was cut short"
INVALID_FIX = "build it again with the default features of its compiler; it is damaged, or uses an unfinished proposal"
_UNSUPPORTED = {"wasm_custom_page_sizes": "custom page sizes", "wasm_compact_imports": "compact imports"}
"""The features that wasmtime can validate, but does not enable by default."""
if platform.machine() == "x86_64" and sys.platform == "linux":  # elsewhere this switch aborts the process
    _UNSUPPORTED["wasm_stack_switching"] = "stack switching"


def admit_module(module: bytes, guard: GuardLimits) -> Outline:
    """Return the outline of a valid module, read for the oldest engine that runs it. Raises a UserError."""
    if is_component(module):
        return _admit_component(module, guard)
    with contextlib.suppress(MalformedModule):
        found = inspect(module, guard._replace(engine=FIRST_ENGINE))
        validate(module, SETTINGS)
        return found
    with ReplaceFix(MalformedModule, fix=DAMAGED_FIX):
        sections_of(module)
    return _admit_or_name_feature(module, guard)


def _admit_component(data: bytes, guard: GuardLimits) -> Outline:
    """Check the structure of a component, and validate its modules. Only compilation validates what joins them."""
    try:
        return ComponentReader(guard, _admit_or_name_feature).read(data)
    except MalformedModule as cause:
        cause.fix = cause.fix or DAMAGED_FIX
        raise


def _admit_or_name_feature(module: bytes, guard: GuardLimits) -> Outline:
    try:
        return _admit_to_second_engine(module, guard)
    except MalformedModule as cause:
        if not cause.fix:  # no feature is named yet
            _refuse_unsupported(module)
            cause.fix = INVALID_FIX
        raise


def _admit_to_second_engine(module: bytes, guard: GuardLimits) -> Outline:
    found = inspect(module, guard)
    try:
        validate(module, SETTINGS | SECOND_FEATURES)
    except MalformedModule:
        refuse_legacy_exceptions(module, found)
        raise
    return found


def _refuse_unsupported(module: bytes) -> None:
    """Raise MalformedModule with the names of the features, if switching some on makes the module valid."""
    everything = SETTINGS | SECOND_FEATURES | dict.fromkeys(_UNSUPPORTED, True)
    if not _is_valid(module, everything):
        return
    names = [name for switch, name in _UNSUPPORTED.items() if not _is_valid(module, everything | {switch: False})]
    if names:
        raise MalformedModule(
            f"the module uses {' and '.join(names)}, which wasmtime does not enable by default and jobs cannot use",
            field="module",
            fix=f"build it without {' and '.join(names)}",
        )


def _is_valid(module: bytes, settings: Mapping[str, Any]) -> bool:
    try:
        validate(module, settings)
    except MalformedModule:
        return False
    return True


def validate(module: bytes, settings: Mapping[str, Any]) -> None:
    """Raise MalformedModule unless the module is valid with the features of `settings`. No guard applies."""
    config = wasmtime.Config()
    for name, value in settings.items():
        if name.startswith("wasm_"):  # `wasmtime.Config` lacks some of the switches
            getattr(bindings, f"wasmtime_config_{name}_set")(config.ptr(), value)
    config.parallel_compilation = False
    with wasmtime.Engine(config) as engine:
        try:
            wasmtime.Module.validate(engine, module)
        except wasmtime.WasmtimeError as cause:
            raise describe_invalid(cause) from None


def describe_invalid(cause: wasmtime.WasmtimeError) -> MalformedModule:
    reason = str(cause).strip().rpartition("\n")[2].strip()[:200] or "no reason"
    error = MalformedModule(f"the module does not validate: {reason}", field="module")
    error.reason = reason
    return error
