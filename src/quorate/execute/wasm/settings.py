"""The settings of wasmtime, and the cache key of the machine code that they produce.

The settings make outcomes repeatable. Fuel and NaN canonicalisation are on, and relaxed SIMD is in its deterministic
form. Exceptions are on for programs and off for contracts. The second engine version adds the other features that
wasmtime enables by default. Shared memory stays off, so no second thread can exist.
"""

from __future__ import annotations

import json
import os
import platform
from collections.abc import Mapping
from functools import cache
from importlib.util import find_spec
from typing import Any

import blake3

from quorate.errors import UnsupportedMachine
from quorate.execute.wasm import data_segments
from quorate.model.units import KIB, MIB

MAX_WASM_STACK_BYTES = 8 * MIB
"""With less, deep recursion in Python ends as a trap and not as a RecursionError."""
STACK_BYTES_MIN = 2 * MAX_WASM_STACK_BYTES
STACK_BYTES_WANTED = 4 * MAX_WASM_STACK_BYTES
ADDRESS_SPACE_WIDE_BYTES = 128 << 30
"""With less address space, memories get a compact layout, which gives the same results with slower loads and stores.
Otherwise each memory takes 4 GiB of address space, and a program can have one for each of its modules."""

SETTINGS: dict[str, Any] = {
    "consume_fuel": True,
    "cranelift_nan_canonicalization": True,
    "cranelift_opt_level": "speed",
    "max_wasm_stack": MAX_WASM_STACK_BYTES,
    "wasm_relaxed_simd": True,
    "wasm_relaxed_simd_deterministic": True,
    "wasm_threads": False,
    "shared_memory": False,
    "wasm_memory64": False,
    "wasm_multi_memory": False,
    "wasm_exceptions": True,
    "wasm_stack_switching": False,
    "wasm_function_references": False,
    "wasm_gc": False,
    "gc_support": True,  # only for the heap of thrown values
    "wasm_wide_arithmetic": False,
    "wasm_custom_page_sizes": False,
}
SECOND_FEATURES = {
    "wasm_threads": True,  # only the atomic instructions
    "wasm_memory64": True,
    "wasm_multi_memory": True,
    "wasm_function_references": True,
    "wasm_gc": True,
    "wasm_wide_arithmetic": True,
}
"""These switches only decide which modules are valid. They change no machine code, so an engine with them can load code
that was compiled without them."""
COMPONENT_SWITCHES = {"wasm_component_model_async": False, "concurrency_support": False}
"""WASI 0.2 is synchronous, and with concurrency, wasmtime 50 cannot pass a list of handles through its C API. Machine
code records the concurrency switch, so components get their own engine, and the cached code of modules stays valid."""
CONTRACT_SETTINGS = {**SETTINGS, "max_wasm_stack": 512 * KIB, "wasm_exceptions": False, "gc_support": False}
HOST_SETTINGS: dict[str, Any] = {"parallel_compilation": False, "epoch_interruption": False, "memory_init_cow": False}
"""These settings do not change outcomes. Copy-on-write images are off, because the engine aborts if it uses one with a
memory that it has not allocated itself."""
COMPACT_SETTINGS: dict[str, Any] = {"memory_reservation": 0, "memory_guard_size": 65_536}
# how data is merged
JOINING = (data_segments.SEGMENTS_MIN, data_segments.GAP_BYTES_MAX, data_segments.PADDING_BYTES_MAX)


def version_with(rules: Mapping[str, object]) -> str:
    """Return wasmtime's version, with a digest of the settings and the additional `rules`."""
    seen = {**SETTINGS, "contracts": CONTRACT_SETTINGS, "joining": JOINING, **rules}
    digest = blake3.blake3(json.dumps(seen, sort_keys=True).encode()).hexdigest()[:16]
    return f"wasmtime-{wasmtime_version()}+{digest}"


def artefact_kind() -> str:
    """Return a key for everything that machine code depends on. That excludes the prices of host calls."""
    return f"{version_with(HOST_SETTINGS)} {layout_name()} {platform.machine()}"


@cache
def wasmtime_version() -> str:
    """Return wasmtime's version from its dist-info name. importlib.metadata would double a worker's start time."""
    prefix, suffix = "wasmtime-", ".dist-info"
    package = find_spec("wasmtime")
    assert package is not None
    for name in os.listdir(os.path.dirname(os.path.dirname(str(package.origin)))):
        if name.startswith(prefix) and name.endswith(suffix):
            return name[len(prefix) : -len(suffix)]
    from importlib.metadata import version

    return version("wasmtime")


def address_space_is_wide() -> bool:
    try:
        import resource
    except ImportError:  # a client that checks a proof, on a system without such limits
        return True
    soft, _ = resource.getrlimit(resource.RLIMIT_AS)
    return soft == resource.RLIM_INFINITY or soft >= ADDRESS_SPACE_WIDE_BYTES


def layout_name() -> str:
    """Return the name of the memory layout. Compiled code depends on it, so it is part of the cache key."""
    return "wide" if address_space_is_wide() else "compact"


def ensure_stack() -> None:
    """Increase the stack limit if needed. Guests use the main thread's stack, and overflowing it would crash."""
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_STACK)
    if soft == resource.RLIM_INFINITY or soft >= STACK_BYTES_MIN:
        return
    wanted = STACK_BYTES_WANTED if hard == resource.RLIM_INFINITY else min(hard, STACK_BYTES_WANTED)
    if wanted < STACK_BYTES_MIN:
        raise UnsupportedMachine(
            f"the stack limit is {hard} bytes, which is too low for the WebAssembly engine",
            field="stack",
            limit=f"at least {STACK_BYTES_MIN} bytes",
            fix="raise ulimit -Hs",
        )
    resource.setrlimit(resource.RLIMIT_STACK, (wanted, hard))
