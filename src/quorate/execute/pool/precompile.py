"""Compiles large programs before their tasks are queued for a worker, and thus before any run's timer starts.

A module is compiled once for each requester. Concurrent tasks share the compilation, which is cancelled when none of
them waits any more. The store keeps the machine code, or the compile error, across restarts. Pools that share a store
compile one module at a time, and share the results. An `Allowance` is one organisation's quota of compile time.
"""

from __future__ import annotations

import asyncio
import logging
import os
import tempfile
from collections import Counter
from collections.abc import Callable, Container
from contextlib import ExitStack
from pathlib import Path
from typing import TypeAlias

import msgspec
from cachetools import FIFOCache

from quorate.errors import UserError
from quorate.execute import frames
from quorate.execute.engine import CONTRACT, Module, Task
from quorate.execute.limits.allowance import Allowance, charged, turn_of
from quorate.execute.pool import task_frames
from quorate.execute.pool.compiler import CompileFailed, compile_module
from quorate.execute.pool.folder_lock import FolderLock
from quorate.execute.pool.module_loader import require_digest
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.wasm.code_cache import KEY_BYTES, ArtefactStore, PreparedFiles
from quorate.execute.wasm.compile_limits import DEFAULT as GUARD
from quorate.execute.wasm.encrypted_code import EncryptedArtefacts
from quorate.execute.wasm.machine_code import CODE
from quorate.execute.wasm.settings import artefact_kind
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB, Digest

log = logging.getLogger("quorate.node")

READY_MAX = 16
"""The number of programs whose files stay open, so that their MAC is not checked again."""
DECRYPTED_BYTES_MAX = 128 * MIB
"""The limit on decrypted code of sealed programs, which the kernel cannot reclaim. The newest program always stays."""
POLL_S = 0.05

Installed: TypeAlias = Callable[[Digest], PreparedFiles | None]
"""A function that verifies and opens the files of a program that the operator installed. It is called in a thread."""


class LastingFailure(frames.Frame, frozen=True):
    """The stored error for a valid module that could not be compiled."""

    message: str
    status: RunStatus


class Preparations:
    """Prepares the large programs of one pool. Without a store, machine code is kept only while its file is open.
    `count_busy` returns how many cores the pool's guests are using."""

    def __init__(
        self,
        settings: PoolSettings,
        store: ArtefactStore | None,
        installed: Installed | None,
        count_busy: Callable[[], int] = lambda: 0,
    ) -> None:
        self._count_busy = count_busy
        self._settings, self._store, self._installed = settings, store, installed
        self._kind = f"{artefact_kind()} mapped"
        self._failure_kind = f"{self._kind} failed with {GUARD} {settings.compile_s}"  # GUARD: the compile limits
        self._ready: FIFOCache[bytes, tuple[Digest, PreparedFiles]] = FIFOCache(READY_MAX)
        self._under_way: dict[tuple[bytes, Allowance | None], asyncio.Task[PreparedFiles]] = {}
        self._waiting: Counter[tuple[bytes, Allowance | None]] = Counter()
        self._decrypted_bytes: dict[bytes, int] = {}
        self._turn = asyncio.Lock()

    def needed_by(self, task: Task) -> list[Module]:
        """Return the task's modules that need preparing: large ones, and installed ones, whose `code` is empty."""
        if task.profile == CONTRACT:
            return []
        return [
            module
            for module in task.modules
            if len(module.code) > self._settings.framed_bytes_max or (self._installed and not module.code)
        ]

    async def files_of(
        self, module: Module, key: Digest, allowance: Allowance | None = None, *, is_sealed: bool = False
    ) -> PreparedFiles:
        """Return the module's machine code files, compiling it if necessary. `key` is the task's `cache_key`. Raises a
        UserError if the module can never run, CompileFailed, or OSError if the disk fails."""
        ready = (
            self._ready.pop(key)
            if key in self._ready
            else (module.digest, await self._prepare_once(module, key, allowance, is_sealed))
        )
        self._ready[key] = ready  # reinsert it as the newest
        if is_sealed:
            self._limit_decrypted(key, ready[1])
        return ready[1]

    def _limit_decrypted(self, newest: bytes, files: PreparedFiles) -> None:
        """Close the decrypted files of the oldest programs if they take too much memory."""
        sizes = {key: size for key, size in self._decrypted_bytes.items() if key in self._ready and key != newest}
        sizes[newest] = sum(os.fstat(descriptor).st_size for descriptor in files.descriptors.values())
        while len(sizes) > 1 and sum(sizes.values()) > DECRYPTED_BYTES_MAX:
            oldest = next(iter(sizes))
            del sizes[oldest], self._ready[oldest]
        self._decrypted_bytes = sizes

    def discard(self, digests: Container[bytes]) -> None:
        """Drop machine code that a worker could not map, for example because it was made for another processor."""
        for key in [key for key, (digest, _) in self._ready.items() if digest in digests]:
            del self._ready[key]
            if self._store is not None:
                self._store.remove(key, self._kind)

    def close(self) -> None:
        self._ready.clear()

    async def _prepare_once(
        self, module: Module, key: Digest, allowance: Allowance | None, is_sealed: bool
    ) -> PreparedFiles:
        request = key, allowance  # per allowance, so that one organisation's quota error cannot reach another
        if request not in self._under_way:
            self._under_way[request] = asyncio.create_task(self._prepare(module, key, allowance, is_sealed))
        work = self._under_way[request]
        self._waiting[request] += 1
        try:
            await asyncio.wait([work])
            return work.result()
        finally:
            self._waiting[request] -= 1
            if not self._waiting[request]:
                del self._waiting[request], self._under_way[request]
                work.cancel()
                await asyncio.gather(work, return_exceptions=True)

    async def _prepare(
        self, module: Module, key: Digest, allowance: Allowance | None, is_sealed: bool
    ) -> PreparedFiles:
        if not module.code and self._installed is not None:
            files = await asyncio.to_thread(self._installed, module.digest)
            if files is None:
                raise UserError(
                    "the program is empty, or its runtime is not installed here",
                    field="program",
                    fix="check the installed runtimes with quorate runtime list",
                )
            return files
        await asyncio.to_thread(require_digest, module, "module")
        with ExitStack() as ending:
            store = self._store
            if store is None:
                folder = ending.enter_context(tempfile.TemporaryDirectory(prefix="quorate-code-"))
                store = ArtefactStore(Path(folder), os.urandom(KEY_BYTES))
            if is_sealed:
                store = EncryptedArtefacts(store, module.code)
            return await self._load_or_compile(store, module, key, allowance)

    async def _load_or_compile(
        self, store: ArtefactStore, module: Module, key: Digest, allowance: Allowance | None
    ) -> PreparedFiles:
        files = await asyncio.to_thread(self._load_stored, store, key)
        if files is None:
            async with turn_of(allowance), self._turn:
                await self._compile_in_turn(store, module, key, allowance)
            files = await asyncio.to_thread(self._load_stored, store, key)
        if files is None:
            raise CompileFailed("the machine code was removed or changed right after it was compiled")
        return files

    def _load_stored(self, store: ArtefactStore, key: Digest) -> PreparedFiles | None:
        """Return the stored machine code, or None. Re-raises the stored error of an earlier compilation."""
        if record := store.read(key, self._failure_kind):
            failure = msgspec.msgpack.decode(record, type=frames.RefusedTask | LastingFailure)
            if isinstance(failure, LastingFailure):
                raise CompileFailed(failure.message, failure.status, is_lasting=True)
            raise task_frames.refusal(failure)
        descriptor = store.open(key, self._kind)
        return None if descriptor is None else PreparedFiles({CODE: descriptor})

    async def _compile_in_turn(
        self, store: ArtefactStore, module: Module, key: Digest, allowance: Allowance | None
    ) -> None:
        """Compile the module once no other pool of this store is compiling, unless one has handled it meanwhile."""
        with FolderLock(store.folder) as lock:
            while True:
                has_turn = lock.take()
                if store.has(key, self._kind) or store.has(key, self._failure_kind):
                    return
                if has_turn:
                    break
                await asyncio.sleep(POLL_S)
            with charged(allowance):
                await self._compile(store, module, key)

    async def _compile(self, store: ArtefactStore, module: Module, key: Digest) -> None:
        log.info("compiling program %s, %d bytes", module.digest.hex()[:8], len(module.code))
        try:
            with store.draft() as code:
                await compile_module(module.code, code, self._settings, self._count_busy())
                await asyncio.to_thread(store.keep, key, self._kind, code)
        except UserError as error:
            self._store_failure(store, key, frames.refusal_of(0, error, error.field))
            raise
        except CompileFailed as error:
            if error.is_lasting:
                self._store_failure(store, key, LastingFailure(str(error), error.status))
            raise

    def _store_failure(self, store: ArtefactStore, key: Digest, failure: frames.Frame) -> None:
        store.write(key, self._failure_kind, msgspec.msgpack.encode(failure))
