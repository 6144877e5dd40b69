"""Runs a proof system in wasmtime. It gets no imports, and a new instance for each request.

There are two compiled forms. The metered one counts fuel, so that a check ends alike on every machine. The one for
proving only looks at a flag, which is faster and lets another thread end it.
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
from quorate.execute.wasm.code_cache import KEY_BYTES, ArtefactStore, cache_folder
from quorate.model.units import MIB, Digest
from quorate.verify.stark.limits import ProverLimits, watched
from quorate.verify.stark.wire import WireRefusal, text_in

ANSWER_BYTES_MAX: Final = 512 * MIB
_TABLE_ELEMENTS_MAX: Final = 1 << 16
_GROWTH_SLACK_BYTES: Final = MIB
_U32: Final = 0xFFFF_FFFF
_METERED: Final = {**settings.CONTRACT_SETTINGS, **settings.HOST_SETTINGS, "parallel_compilation": True}
_STOPPABLE: Final = {**_METERED, "consume_fuel": False, "epoch_interruption": True}
STORE_BYTES_MAX: Final = 128 * MIB


def _engine(chosen: dict[str, Any]) -> wasmtime.Engine:
    config = wasmtime.Config()
    for name, value in {**chosen, **({} if settings.address_space_is_wide() else settings.COMPACT_SETTINGS)}.items():
        setattr(config, name, value)
    return wasmtime.Engine(config)


class Sandbox:
    """One file. Threads may share it. Each form is compiled when it is first needed."""

    def __init__(self, file: bytes, digest: Digest) -> None:
        self._file, self._digest = file, digest
        self._lock = threading.Lock()
        self._metered: tuple[wasmtime.Engine, wasmtime.Module] | None = None
        self._stoppable = b""

    def metered(self, request: bytes, fuel: int, memory_bytes: int) -> tuple[bytes, int]:
        """The answer, and the fuel that it took. Raises WireRefusal if there is none."""
        with self._lock:
            if self._metered is None:
                engine = _engine(_METERED)
                self._metered = engine, self._module(engine, _METERED)
                for part in self._metered:  # at the exit, wasmtime's library would be gone before them
                    weakref.finalize(self, part.close)
        engine, module = self._metered
        with wasmtime.Store(engine) as store:
            store.set_fuel(fuel)
            return _answer(store, module, request, memory_bytes), fuel - store.get_fuel()

    def stoppable(self, request: bytes, limits: ProverLimits) -> bytes:
        """Raises WireRefusal, RunTimeout or Interrupted."""
        with self._lock:
            if not self._stoppable:
                with self._module(_engine(_STOPPABLE), _STOPPABLE) as module:
                    self._stoppable = bytes(module.serialize())
        # The flag belongs to the engine. With a shared one, the end of one proof would end all.
        engine = _engine(_STOPPABLE)
        with wasmtime.Module.deserialize(engine, self._stoppable) as module, wasmtime.Store(engine) as store:
            store.set_epoch_deadline(1)
            return watched(lambda: _answer(store, module, request, limits.memory_bytes), engine.increment_epoch, limits)

    def _module(self, engine: wasmtime.Engine, chosen: dict[str, Any]) -> wasmtime.Module:
        """Machine code, from the cache if it is there. Raises MalformedModule or ForbiddenImport."""
        cache = user_store()
        kind = f"{settings.version_with(chosen)} {settings.layout_name()} {platform.machine()}"
        if cache is not None and (code := cache.read(self._digest, kind)) is not None:
            with contextlib.suppress(wasmtime.WasmtimeError):  # it may come from a machine with another processor
                return wasmtime.Module.deserialize(engine, code)
        try:
            module = wasmtime.Module(engine, self._file)
        except wasmtime.WasmtimeError as fault:
            raise MalformedModule(text_in(str(fault).encode()), field="verifier") from None
        if module.imports:
            raise ForbiddenImport("the file has imports", field="verifier", limit="a proof system has none")
        if cache is not None:
            cache.write(self._digest, kind, bytes(module.serialize()))
        return module


def _answer(store: wasmtime.Store, module: wasmtime.Module, request: bytes, memory_bytes: int) -> bytes:
    store.set_limits(memory_size=memory_bytes, table_elements=_TABLE_ELEMENTS_MAX, instances=1, tables=1, memories=1)
    exports: Any = None
    try:
        exports = wasmtime.Instance(store, module, []).exports(store)
        memory = exports["memory"]
        memory.write(store, request, exports["reserve"](store, len(request)) & _U32)
        return _span(store, memory, exports["answer"](store), ANSWER_BYTES_MAX)
    except wasmtime.Trap as trap:
        raise _why(store, exports, trap, memory_bytes) from None
    except (wasmtime.WasmtimeError, LookupError, TypeError, AttributeError, ValueError) as fault:
        if exports is None and "os error" in str(fault):
            raise _no_memory() from None
        raise WireRefusal("fault", f"it is no proof system: {text_in(str(fault).encode())}") from None


def _span(store: wasmtime.Store, memory: wasmtime.Memory, span: int, size_max: int) -> bytes:
    """`span` has an address in its upper half, and a size in the lower."""
    at, size = span >> 32 & _U32, span & _U32
    if size > size_max or at + size > memory.data_len(store):
        raise WireRefusal("fault", "its answer is too large, or outside of its memory")
    return bytes(memory.read(store, at, at + size))


def _why(store: wasmtime.Store, exports: Any, trap: wasmtime.Trap, memory_bytes: int) -> Exception:
    """Rust ends a panic and a lack of memory with the same trap, so the file is asked which it was."""
    if trap.trap_code is wasmtime.TrapCode.OUT_OF_FUEL:
        return WireRefusal("fuel", "it has used up its fuel")
    try:
        memory, lacking = exports["memory"], exports["lacking"](store) & _U32
        if not lacking:
            return WireRefusal(
                "fault", text_in(_span(store, memory, exports["last_words"](store), MIB)) or "it trapped"
            )
        if memory.data_len(store) + lacking + _GROWTH_SLACK_BYTES < memory_bytes:
            return _no_memory()
    except (wasmtime.Trap, wasmtime.WasmtimeError, LookupError, TypeError, AttributeError):
        return WireRefusal("fault", "it trapped")
    return WireRefusal("memory", "it has used up its memory")


def _no_memory() -> UnsupportedMachine:
    """The limit was not reached, so this says nothing about a proof."""
    return UnsupportedMachine("this machine gave the proof system no more", field="memory", fix="free some, try again")


def _own_key(path: Path) -> bytes | None:
    """None if somebody else could have written or read it: he could then seal code of his own."""
    if not os.path.lexists(path):
        import tempfile

        with tempfile.NamedTemporaryFile(dir=path.parent) as draft, contextlib.suppress(FileExistsError):
            draft.write(os.urandom(KEY_BYTES))
            draft.flush()
            os.link(draft.name, path)  # of two processes that start together, the first wins
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        found = os.fstat(file.fileno())
        is_own = found.st_uid == os.geteuid() and not found.st_mode & 0o077 and found.st_size == KEY_BYTES
        return file.read() if is_own else None


def user_store() -> ArtefactStore | None:
    """Keeps the machine code of proof systems in the user's cache, sealed with a key that only this user can read. None
    if the cache cannot be used or trusted. Each process then compiles for itself."""
    folder = cache_folder() / "proofs"
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        key = _own_key(folder / "artefact.key")
        return None if key is None else ArtefactStore(folder / "artefacts", key, STORE_BYTES_MAX)
    except (OSError, WorldError):
        return None
