"""Runs a proof system in wasmtime, without imports and in a new instance for each request.

The module is compiled in two forms. The metered form counts fuel, so that a verification ends the same way on every
machine. The form for proving only polls a flag, which is faster and lets another thread interrupt it.
"""

from __future__ import annotations

import contextlib
import os
import platform
import threading
import weakref
from pathlib import Path
from typing import Any, Final

import wasmtime

from quorate.errors import ForbiddenImport, MalformedModule, UnsupportedMachine, WorldError
from quorate.execute.wasm import settings
from quorate.execute.wasm.code_cache import KEY_BYTES, ArtefactStore, locate_user_store
from quorate.model.units import MIB, Digest
from quorate.verify.stark.limits import ProverLimits, run_with_watchdog
from quorate.verify.stark.wire import WireRefusal, decode_printable

ANSWER_BYTES_MAX: Final = 512 * MIB
_TABLE_ELEMENTS_MAX: Final = 1 << 16
_GROWTH_SLACK_BYTES: Final = MIB
_U32: Final = 0xFFFF_FFFF
_METERED: Final = {**settings.CONTRACT_SETTINGS, **settings.HOST_SETTINGS, "parallel_compilation": True}
_STOPPABLE: Final = {**_METERED, "consume_fuel": False, "epoch_interruption": True}
STORE_BYTES_MAX: Final = 128 * MIB


def _create_engine(chosen: dict[str, Any]) -> wasmtime.Engine:
    """Create a wasmtime engine with the `chosen` settings, reserving less memory if address space is scarce."""
    config = wasmtime.Config()
    for name, value in {**chosen, **({} if settings.address_space_is_wide() else settings.COMPACT_SETTINGS)}.items():
        setattr(config, name, value)
    return wasmtime.Engine(config)


class Sandbox:
    """Runs one proof system file. It is thread-safe, and compiles each form when that is first needed."""

    def __init__(self, file: bytes, digest: Digest) -> None:
        """Keep the WebAssembly module of a proof system. Its `digest` is the key of its cached machine code."""
        self._file = file
        self._digest = digest
        self._lock = threading.Lock()
        self._metered: tuple[wasmtime.Engine, wasmtime.Module] | None = None
        self._stoppable = b""

    def run_metered(self, request: bytes, fuel: int, memory_bytes: int) -> tuple[bytes, int]:
        """Run an encoded request in the proof system's WebAssembly module, and return the response and the fuel used.

        `fuel` limits the instructions, and `memory_bytes` the memory. Raises WireRefusal at a limit or a trap.
        """
        with self._lock:
            if self._metered is None:
                engine = _create_engine(_METERED)
                self._metered = engine, self._load_module(engine, _METERED)
                for part in self._metered:  # close them at exit, before wasmtime's library is unloaded
                    weakref.finalize(self, part.close)
        engine, module = self._metered
        with wasmtime.Store(engine) as store:
            store.set_fuel(fuel)
            return _run_request(store, module, request, memory_bytes), fuel - store.get_fuel()

    def run_interruptible(self, request: bytes, limits: ProverLimits) -> bytes:
        """Run an encoded request in the prover's WebAssembly module, and return the response.

        No fuel is counted. `limits` has the time and memory limits, and the event that stops it.

        Raises WireRefusal, RunTimeout or Interrupted.
        """
        with self._lock:
            if not self._stoppable:
                with self._load_module(_create_engine(_STOPPABLE), _STOPPABLE) as module:
                    self._stoppable = bytes(module.serialize())
        # Each proof needs its own engine, because an interruption stops everything that runs in the engine.
        engine = _create_engine(_STOPPABLE)
        with wasmtime.Module.deserialize(engine, self._stoppable) as module, wasmtime.Store(engine) as store:
            store.set_epoch_deadline(1)
            return run_with_watchdog(
                lambda: _run_request(store, module, request, limits.memory_bytes), engine.increment_epoch, limits
            )

    def _load_module(self, engine: wasmtime.Engine, chosen: dict[str, Any]) -> wasmtime.Module:
        """Return the proof system's WebAssembly module compiled for `engine`, from the disk cache if possible.

        `chosen` has the engine's settings, which are part of the cache key. Raises MalformedModule or ForbiddenImport.
        """
        cache = user_store()
        kind = f"{settings.version_with(chosen)} {settings.layout_name()} {platform.machine()}"
        if cache is not None and (code := cache.read(self._digest, kind)) is not None:
            with contextlib.suppress(wasmtime.WasmtimeError):  # it may come from a machine with another processor
                return wasmtime.Module.deserialize(engine, code)
        try:
            module = wasmtime.Module(engine, self._file)
        except wasmtime.WasmtimeError as error:
            raise MalformedModule(decode_printable(str(error).encode()), field="verifier") from None
        if module.imports:
            raise ForbiddenImport(
                "the verifier file has WebAssembly imports, which a program that checks proofs must not have",
                field="verifier",
                limit="a proof system has none",
            )
        if cache is not None:
            cache.write(self._digest, kind, bytes(module.serialize()))
        return module


def _run_request(store: wasmtime.Store, module: wasmtime.Module, request: bytes, memory_bytes: int) -> bytes:
    """Run an encoded request in a new instance of the proof system's module, and return its encoded response.

    `memory_bytes` limits the instance's memory. Raises WireRefusal, or UnsupportedMachine if this machine has less.
    """
    store.set_limits(memory_size=memory_bytes, table_elements=_TABLE_ELEMENTS_MAX, instances=1, tables=1, memories=1)
    exports: Any = None
    try:
        exports = wasmtime.Instance(store, module, []).exports(store)
        memory = exports["memory"]
        memory.write(store, request, exports["reserve"](store, len(request)) & _U32)
        return _read_span(store, memory, exports["answer"](store), ANSWER_BYTES_MAX)
    except wasmtime.Trap as trap:
        raise _explain_trap(store, exports, trap, memory_bytes) from None
    except (wasmtime.WasmtimeError, LookupError, TypeError, AttributeError, ValueError) as error:
        if exports is None and "os error" in str(error):
            raise _build_memory_error() from None
        raise WireRefusal("fault", f"the file is not a proof system: {decode_printable(str(error).encode())}") from None


def _read_span(store: wasmtime.Store, memory: wasmtime.Memory, span: int, size_max: int) -> bytes:
    """Read bytes from the module's memory. `span` has the address in its upper 32 bits, and the size in the lower.

    Raises WireRefusal if the size exceeds `size_max` bytes, or if the range is outside of the memory.
    """
    at = span >> 32 & _U32
    size = span & _U32
    if size > size_max or at + size > memory.data_len(store):
        raise WireRefusal("fault", "the verifier file's response is too large, or outside of its memory")
    return bytes(memory.read(store, at, at + size))


def _explain_trap(store: wasmtime.Store, exports: Any, trap: wasmtime.Trap, memory_bytes: int) -> Exception:
    """Return the error for a WebAssembly trap in the proof system: out of fuel, out of memory, or a crash.

    Rust traps alike on a panic and when out of memory, so this asks the instance's `exports` for the bytes that it was
    `lacking`, and for its panic message (`last_words`). `memory_bytes` is the instance's memory limit.
    """
    if trap.trap_code is wasmtime.TrapCode.OUT_OF_FUEL:
        return WireRefusal("fuel", "the proof system ran out of fuel")
    try:
        memory = exports["memory"]
        lacking = exports["lacking"](store) & _U32
        if not lacking:
            return WireRefusal(
                "fault",
                decode_printable(_read_span(store, memory, exports["last_words"](store), MIB))
                or "the WebAssembly module trapped",
            )
        if memory.data_len(store) + lacking + _GROWTH_SLACK_BYTES < memory_bytes:
            return _build_memory_error()
    except (wasmtime.Trap, wasmtime.WasmtimeError, LookupError, TypeError, AttributeError):
        return WireRefusal("fault", "the WebAssembly module trapped")
    return WireRefusal("memory", "the proof system exceeded its memory limit")


def _build_memory_error() -> UnsupportedMachine:
    """Return the error for a machine that ran out of memory below the limit. The proof itself may still be valid."""
    return UnsupportedMachine(
        "this machine has too little free memory for the proof system",
        field="memory",
        fix="free some memory and try again",
    )


def _load_cache_key(path: Path) -> bytes | None:
    """Return the key that authenticates cached machine code, creating it if necessary.

    Return None if another user could have read or written it, because that user could then plant code in the cache.
    """
    if not os.path.lexists(path):
        import tempfile

        with tempfile.NamedTemporaryFile(dir=path.parent) as draft, contextlib.suppress(FileExistsError):
            draft.write(os.urandom(KEY_BYTES))
            draft.flush()
            os.link(draft.name, path)  # if two processes race, the first one's key is kept
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        found = os.fstat(file.fileno())
        is_own = found.st_uid == os.geteuid() and not found.st_mode & 0o077 and found.st_size == KEY_BYTES
        return file.read() if is_own else None


def user_store() -> ArtefactStore | None:
    """Return the user's cache for the machine code of proof systems, authenticated with a key that only they can read.

    Return None if the cache cannot be used or trusted. Each process then compiles for itself.
    """
    if os.name == "nt":  # the cache relies on the permissions and the open flags of Unix
        return None
    folder = locate_user_store("proofs")
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        key = _load_cache_key(folder / "artefact.key")
        return None if key is None else ArtefactStore(folder / "artefacts", key, STORE_BYTES_MAX)
    except (OSError, WorldError):
        return None
