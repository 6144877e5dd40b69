"""Prepares this machine for a rerun, as a pipeline:

    network     the runtime | the packages, the largest first
    processors              | the runtime and its self-test | each package that has arrived | the environment

The runtime comes first, because its Python unpacks the packages. Each stage only adds whole entries to the cache, so
the next command continues wherever this one has stopped.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from pathlib import Path

from quorate.bundle.format import NativeRuntime
from quorate.bundle.job_values import build_lock
from quorate.execute.native.job_packages import name_tree
from quorate.execute.native.rootfs import required_packages
from quorate.execute.native.store import OVERWRITTEN_NOTE, NativeStore
from quorate.execute.packages.cache import DRAFT, side_by_side
from quorate.execute.packages.file_store import PackageFiles, PackageSource, PinnedPackage
from quorate.execute.sandbox.backend import MACHINE, choose_own_backend
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.files.file_formatting import file_size
from quorate.files.user_notes import StatusNote
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.locks.source_lock import SourceLock
from quorate.publishing.packages import prepare_packages, prepare_runtime
from quorate.publishing.progress import Progress
from quorate.publishing.recipe_runs import RecipeRun

REDRAW_S = 0.25


class _ArrivingFiles(PackageFiles):
    """A package store that returns a package's file only after `prepare_packages` has checked its origin."""

    def __init__(self, folder: Path, lock: EnvironmentLock) -> None:
        super().__init__(folder)
        self._ready: dict[PinnedPackage, asyncio.Event] = {package: asyncio.Event() for package in lock.packages}

    def release(self, package: PinnedPackage) -> None:
        self._ready[package].set()

    async def hold(self, package: PinnedPackage, held: contextlib.ExitStack, elsewhere: PackageSource | None) -> Path:
        if package in self._ready:
            await self._ready[package].wait()
        return await super().hold(package, held, elsewhere)


async def prepare_here(run: RecipeRun, archive: Path | None, progress: Progress) -> None:
    """Get the runtime and the packages of the run, and unpack them. Raises a UserError or a WorldError."""
    lock = _find_local_lock(run)
    await _prepare(run, lock, archive, progress)
    if lock and await NativeStore().delete_overwritten_files(lock):
        progress("note", OVERWRITTEN_NOTE)
        await _prepare(run, lock, archive, progress)


async def _prepare(run: RecipeRun, lock: EnvironmentLock | None, archive: Path | None, progress: Progress) -> None:
    note = partial(progress, "note")
    store = NativeStore()
    if lock is None or store.has_environment(lock):
        await prepare_runtime(run.recipe, archive, note)
        await prepare_packages(run, archive, note)
        return
    store.files = files = _ArrivingFiles(store.folder, lock)
    network_is_free = asyncio.Event()

    async def download() -> None:
        await network_is_free.wait()
        await prepare_packages(run, archive, note, files.release)

    async def unpack() -> None:
        await prepare_runtime(run.recipe, archive, note, network_is_free.set)
        network_is_free.set()
        # A source build runs package code, so leave it to the run, which starts after all origins are checked.
        if not isinstance(lock, SourceLock):
            with JailSupervisors(is_own=True) as supervisors:
                async with store.environment(lock, supervisors):
                    pass

    showing = asyncio.create_task(_show_status(store, lock, progress))
    try:
        await side_by_side(download, unpack)
    finally:
        showing.cancel()
        progress("setup", StatusNote())


def _find_local_lock(run: RecipeRun) -> EnvironmentLock | None:
    """Return the package lock if the environment goes into this machine's store. A virtual machine has its own."""
    runtime = run.recipe.runtime
    return build_lock(runtime) if isinstance(runtime, NativeRuntime) and choose_own_backend().name != MACHINE else None


async def _show_status(store: NativeStore, lock: EnvironmentLock, progress: Progress) -> None:
    """Report progress until cancelled. It is read from the cache, so it includes the work of concurrent commands."""
    wanted = {one.file_name: one for one in (*(() if store.has_root() else required_packages()), *lock.packages)}
    total = file_size(sum(one.size_bytes for one in wanted.values()))
    unpacked_here = () if isinstance(lock, SourceLock) else lock.packages
    trees = [store.root, *(store.folder / name_tree(lock, one) for one in unpacked_here)]
    while True:
        await asyncio.sleep(REDRAW_S)
        with contextlib.suppress(OSError):  # A partial download may have been renamed meanwhile.
            sizes = {path.name: path.stat().st_size for path in store.folder.glob(f"*{DRAFT}/*") if path.name in wanted}
            sizes |= {name: one.size_bytes for name, one in wanted.items() if store.files.path(one.sha256).exists()}
            unpacked = f"{sum(map(Path.exists, trees))} of {len(trees)} unpacked"
            progress("setup", StatusNote(f"{file_size(sum(sizes.values()))} of {total} downloaded, {unpacked}"))
