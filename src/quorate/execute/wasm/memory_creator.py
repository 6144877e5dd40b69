"""The C callbacks with which wasmtime gets its memory from `LinearMemories`."""

from __future__ import annotations

import ctypes
from collections.abc import Mapping
from typing import Any

import wasmtime
from wasmtime import _bindings as bindings

from quorate.execute.wasm.linear_memory import LinearMemories, MemoryRefused
from quorate.execute.wasm.settings import (
    COMPACT_SETTINGS,
    COMPONENT_SWITCHES,
    HOST_SETTINGS,
    MAX_WASM_STACK_BYTES,
    address_space_is_wide,
)
from quorate.model.units import MIB


def engine_with(creator: Any, settings: Mapping[str, Any], *, is_parallel: bool = False) -> wasmtime.Engine:
    """An engine that gets its memory from `creator`. The caller keeps `creator` for as long as the engine."""
    config = wasmtime.Config()
    # No guest runs on this stack, but the process aborts if it is smaller than the stack of WebAssembly.
    bindings.wasmtime_config_async_stack_size_set(config.ptr(), MAX_WASM_STACK_BYTES + MIB)
    compact = {} if address_space_is_wide() else COMPACT_SETTINGS
    for name, value in {**settings, **HOST_SETTINGS, **compact}.items():
        if name in COMPONENT_SWITCHES:  # the package's class lacks them
            getattr(bindings, f"wasmtime_config_{name}_set")(config.ptr(), value)
        else:
            setattr(config, name, value)
    config.parallel_compilation = is_parallel
    bindings.wasmtime_config_host_memory_creator_set(config.ptr(), ctypes.byref(creator))
    return wasmtime.Engine(config)


def creator_of(memories: LinearMemories) -> Any:
    """The memory creator for the engine's configuration (wasmtime C API, config.h: wasmtime_memory_creator_t). The
    callbacks return errors and never raise.
    """

    def failure(reason: str) -> int:
        error = bindings.wasmtime_error_new(ctypes.create_string_buffer(reason.encode()))
        return ctypes.cast(error, ctypes.c_void_p).value or 0

    @bindings.wasmtime_memory_get_callback_t  # type: ignore[untyped-decorator]
    def get(handle: int, size: Any, capacity: Any) -> int:
        region = memories.region(handle)
        size[0], capacity[0] = region.size, region.capacity
        return region.address

    @bindings.wasmtime_memory_grow_callback_t  # type: ignore[untyped-decorator]
    def grow(handle: int, size: int) -> int:
        try:
            memories.grow(handle, size)
        except MemoryRefused as refusal:
            return failure(str(refusal))
        except BaseException:
            memories.host_failed = True
            return failure("the host failed")
        return 0

    finalizer_type: Any = ctypes.CFUNCTYPE(None, ctypes.c_void_p)

    @finalizer_type  # type: ignore[untyped-decorator]
    def release(handle: int) -> None:
        memories.release(handle)

    @bindings.wasmtime_new_memory_callback_t  # type: ignore[untyped-decorator]
    def create(*call: Any) -> int:
        # The C signature: environment, memory type, minimum, maximum, reserved, guard, where to put the memory.
        _, _, minimum, _, reserved, guard, slot = call
        try:
            handle = memories.create(minimum, reserved, guard)
        except MemoryRefused as refusal:
            return failure(str(refusal))
        except BaseException:
            memories.host_failed = True
            return failure("the host failed")
        callbacks = slot.contents
        callbacks.env, callbacks.get_memory, callbacks.grow_memory, callbacks.finalizer = handle, get, grow, release
        return 0

    creator: Any = bindings.wasmtime_memory_creator_t()
    creator.env = 0
    creator.new_memory = create
    creator.finalizer = ctypes.cast(0, finalizer_type)
    # Keep a reference to the callbacks: ctypes frees callbacks that only native code uses.
    creator.kept = (get, grow, release, create)
    return creator
