"""Sends small modules to workers, and caches the code that they compile. Large modules go through `precompile`.

Compiled code (an *artefact*) is stored only if its worker had not yet run any guest, and is loaded only with a valid
MAC. A `Child` is a worker, a `Booking` is a task in the pool, and a *step* is one request to a worker.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes, TooLarge
from quorate.execute import frames
from quorate.execute.engine import CONTRACT, MACHINE, Module, Task
from quorate.execute.pool.child import Booking, Child, WorkerStep
from quorate.execute.pool.placement import MODULES_PER_WORKER, PoolSettings, to_forget
from quorate.execute.wasm.code_cache import ArtefactStore
from quorate.execute.wasm.compile_limits import CONTRACTS
from quorate.execute.wasm.encrypted_code import EncryptedArtefacts
from quorate.language.binary import MAGIC


def require_digest(module: Module, field: str) -> None:
    if blob_digest(module.code) != module.digest:
        raise MalformedBytes(
            "the bytes of the WebAssembly module do not have the digest that the task names, so they are damaged or "
            "of another program",
            field=field,
        )


class ModuleLoading:
    """Loads the small modules of one pool into its workers. `next_number` returns the next step number."""

    def __init__(self, settings: PoolSettings, artefacts: ArtefactStore | None, next_number: Callable[[], int]) -> None:
        self._settings, self._artefacts, self._next = settings, artefacts, next_number
        self._verified: dict[bytes, bytes] = {}

    def verify(self, module: Module, field: str) -> None:
        """Check a module's digest (once per bytes object) and size. Only a contract, never precompiled, can be too
        big."""
        if len(module.code) > CONTRACTS.module_bytes:
            raise TooLarge(
                f"the contract has {len(module.code)} bytes, which is too large",
                field=field,
                limit=f"{CONTRACTS.module_bytes} bytes",
            )
        if self._verified.get(module.digest) is not module.code:
            require_digest(module, field)
            if len(self._verified) >= MODULES_PER_WORKER:
                self._verified.clear()
            self._verified[module.digest] = module.code

    def require_allowance(self, task: Task, module: Module, children: Sequence[Child]) -> None:
        """Raise QuotaReached if the module needs compiling and the task's quota of compile time is used up."""
        if task.compiling is None or not task.compiling.is_used_up or self._skips_compiling(task):
            return
        for child in children:
            is_loaded = child.requester == task.requester and module.digest in child.modules
            if is_loaded or (self._artefacts and self._artefacts.has(task.cache_key(module), child.artefact_kind)):
                return
        task.compiling.require()

    def orders(self, child: Child, booking: Booking) -> list[frames.Frame]:
        """Return the frames that send `child` its missing modules, and add a step for each compilation."""
        task = booking.task
        orders: list[frames.Frame] = []
        for module in task.modules:
            if module.digest in child.prepared:
                continue
            if module.digest in child.modules:
                child.modules.move_to_end(module.digest)
            elif self._skips_compiling(task):
                orders += [*_register_module(child, module), frames.LoadModule(frames.UNANSWERED, *module, b"", False)]
            else:
                orders += self._load_orders(child, booking, module)
        return orders

    def _skips_compiling(self, task: Task) -> bool:
        """Return whether `task` is a contract in bytecode (`MAGIC`) that the interpreter (`MACHINE`) runs. Loading it
        then needs no step, timer or response, which would cost a fifth of the run time of a small contract."""
        interpreted = self._settings.contract_engine == MACHINE and task.module.startswith(MAGIC)
        return task.profile == CONTRACT and interpreted and not task.dependencies

    def _load_orders(self, child: Child, booking: Booking, module: Module) -> list[frames.Frame]:
        digest, code = module
        key = booking.task.cache_key(module)
        store = self._artefacts
        if store is not None and booking.task.is_sealed:
            store = EncryptedArtefacts(store, code)
        artefact = store.read(key, child.artefact_kind) if store is not None else None
        step = WorkerStep(self._next(), booking, digest, self._settings.compile_s)
        step.loads = True
        wants_artefact = self._artefacts is not None and artefact is None and child.runs_sent == 0
        if store is not None and wants_artefact:
            step.keep_artefact = partial(store.write, key, child.artefact_kind)
        child.steps.append(step)  # added first, so that none of the task's modules is evicted below
        load = frames.LoadModule(step.number, digest, code, artefact or b"", wants_artefact)
        return [*_register_module(child, module), load]

    def loaded(self, child: Child, step: WorkerStep, frame: frames.Loaded) -> None:
        self.count_compilation(child, step)
        if step.keep_artefact and frame.artefact:
            step.keep_artefact(frame.artefact)

    def count_compilation(self, child: Child, step: WorkerStep) -> None:
        """Charge the time of a compilation. All modules of a task share one time limit for compiling."""
        spent_s = asyncio.get_running_loop().time() - child.head_since
        if step.compiling:
            step.compiling.spend(1000 * spent_s)
        for later in child.steps:
            if later.loads and step.booking is not None and later.booking is step.booking:
                later.limit_s -= spent_s


def _register_module(child: Child, module: Module) -> list[frames.Frame]:
    """Record that `child` has `module`, and return the frames that evict other modules to make room."""
    forgotten = to_forget(child, len(module.code))
    for old in forgotten:
        del child.modules[old]
    child.modules[module.digest] = len(module.code)
    return [frames.Forget(old) for old in forgotten]
