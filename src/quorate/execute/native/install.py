"""Installs, repairs and removes the native runtime and its *root*, a job's base /usr. Downloads survive interruptions.
The root's file `store.switch` *turns it on* for others' jobs. `elsewhere` is a second source of packages."""

from __future__ import annotations

import contextlib
import functools
import logging
import os
import shutil
import zipfile
from collections.abc import Callable, Sequence
from pathlib import Path

from quorate.errors import UnreadableFile, UnsupportedMachine, WorldError, cause_and_fix
from quorate.execute.native import host_requirements, root_layout
from quorate.execute.native.local_tools import ZSTD_WHEEL
from quorate.execute.native.rootfs import PYTHON_VERSION, required_packages, root_packages, tool_wheels
from quorate.execute.native.store import NativeStore
from quorate.execute.native.wheel_trees import PLAIN, TOOLS, TREE, link_trees, normalise, prepare
from quorate.execute.packages.cache import DRAFT, CacheRecord, for_each, in_thread
from quorate.execute.packages.file_store import (
    PackageFiles,
    PackageSource,
    PinnedPackage,
    entry_name,
    sort_largest_first,
)
from quorate.execute.packages.integrity import CHECKSUM, has_lost_files, is_intact, tree_digest
from quorate.execute.runtimes.published import published
from quorate.execute.sandbox.backend import diagnose_backend
from quorate.execute.sandbox.install import BACKEND_PACKAGES, OFFLINE_FIX, discard_damaged_backend, install_backend
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.locks.environment_lock import CondaPackage
from quorate.model.units import MIB

ROOT_RECORD = CacheRecord(320 * MIB, is_permanent=True)
PACKAGE_KINDS = ("env-", "wheel-", "conda-", "bytecode-", "tools-")
ROOT_PARTS = 2
"""The number of jails that compile the root. It is fixed, so that one test checks the bytes that all machines get."""
PREPARE_PART = f"""
import jailed, sys
part = list(jailed.files_below("/usr"))[int(sys.argv[1]) :: {ROOT_PARTS}]
jailed.files_below = lambda folder: part
sys.exit(jailed.main("root"))
"""
"""Compiles one part of the root. It patches `jailed.py`, as editing that could change released editions' bytecode."""

log = logging.getLogger("quorate.node")


async def install_root(
    store: NativeStore,
    note: Callable[[str], None],
    elsewhere: PackageSource | None = None,
    on_downloaded: Callable[[], None] = lambda: None,
) -> None:
    """Install the root, and a jail backend if the system has no suitable one, unless both are complete.

    This does not turn the runtime on. A first install calls `on_downloaded` once it no longer needs the network. Raise
    a WorldError on failure.
    """
    _require_machine()
    with contextlib.ExitStack() as held, store.cache.translate_errors():
        await install_backend(store.folder, functools.partial(_unpack_backend, store.files), note, held, elsewhere)
        is_damaged = await in_thread(lambda: has_lost_files(store.cache, store.root.name, TREE, PLAIN))
        if is_damaged:
            note("the runtime has lost files, so it is being rebuilt")
        if is_damaged or not store.has_root():
            # A damaged root stays until its packages are downloaded, so a failed download keeps `store.switch`.
            was_turned_on = store.is_turned_on()
            await _download_root(store, note, held, elsewhere)
            note("unpacking it, once")
            if not is_damaged:  # if the callback's work failed, it would cancel the repair and lose the switch
                on_downloaded()
            await store.cache.make(store.root.name, held, functools.partial(_fill, store))
            if was_turned_on:
                store.switch.touch()


async def repair_runtime(store: NativeStore, elsewhere: PackageSource | None = None) -> None:
    """Rebuild the root and jail backend if files were lost, or raise a WorldError. An absent runtime stays absent."""
    if store.is_being_repaired() or await store.is_damaged():
        await install_root(store, log.warning, elsewhere)


async def add_native(
    store: NativeStore, note: Callable[[str], None], source: Path | None, elsewhere: PackageSource | None = None
) -> None:
    """Install or repair the root, test it, and turn the runtime on. `source` is a directory with the packages."""
    from quorate.execute.native.selftest import self_test

    _require_machine()
    with store.cache.translate_errors():
        if source is not None:
            await copy_root_packages(store, source)
        await discard_damaged_backend(store.cache)
        if store.root.exists() and not await in_thread(lambda: is_intact(store.root, TREE, PLAIN)):
            note("the runtime is damaged, so it is being rebuilt")
            for name, record in store.cache.records().items():
                if store.root.name in record.needs:
                    store.cache.discard(name)
            store.cache.discard(store.root.name)
        await install_root(store, note, elsewhere)
        if count := await in_thread(lambda: _discard_damaged_packages(store)):
            note(f"packages and environments that had lost files: {count}; the next job that needs one rebuilds it")
        with JailSupervisors(is_own=True) as supervisors:
            problem = await self_test(store, supervisors)
        if problem:
            store.switch.unlink(missing_ok=True)
            message, fix = cause_and_fix(f"native failed its self-test: {problem}")
            raise UnsupportedMachine(message, field="runtime", fix=fix or "see `quorate doctor`")
        if supervisors.is_traced:
            note(f"only your own runs can use it: {host_requirements.lack() or 'providers never use the tracer'}")
        store.switch.touch()


def _discard_damaged_packages(store: NativeStore) -> int:
    """Discard damaged packages and return their number. Rebuilding one needs a job's lock, so that is left to jobs."""
    names = (name for name in store.cache.records() if name.startswith(PACKAGE_KINDS) and not name.endswith(DRAFT))
    damaged = [name for name in names if not store.cache.is_complete(name)]
    for name in damaged:  # discard after all checks, because an environment's check may read its packages
        store.cache.discard(name)
    return len(damaged)


def remove_native(store: NativeStore) -> bool:
    """Remove the runtime, and return whether any of it existed. Running scripts keep their files."""
    of_other_runtimes = {entry_name(sha256) for known in published() for sha256 in known.file_hashes}
    with store.cache.translate_errors():
        names = store.cache.records().keys() - of_other_runtimes
        for name in sorted(names, key=lambda name: name != store.root.name):
            store.cache.discard(name)
    return bool(names)


def list_root_files() -> list[PinnedPackage]:
    """Return every file that a machine may need to run native jobs without a network."""
    return [*required_packages(), *BACKEND_PACKAGES, ZSTD_WHEEL]


async def copy_root_packages(store: NativeStore, source: Path) -> None:
    """Add the root's packages from `source`, which holds them by file name or is another machine's store."""
    files = PackageFiles(store.folder, is_permanent=True)
    for package in list_root_files():
        places = (PackageFiles(source).path(package.sha256), source / package.file_name)
        found = next(filter(os.path.exists, places), None)
        if found is not None:
            await files.add(package, found)
        elif package == ZSTD_WHEEL:
            continue  # a store of 0.3.0 lacks it, and the first job with conda packages fetches it
        elif package not in BACKEND_PACKAGES:
            fix = "pass a copy of the directory runtimes/native from a machine that has the runtime"
            raise UnreadableFile(f"{source} does not contain {package.file_name}", field="from", fix=fix)
        elif diagnose_backend(store.folder):
            raise UnreadableFile(f"{source} does not contain {package.file_name}", field="from", fix=OFFLINE_FIX)


async def _download_root(
    store: NativeStore, note: Callable[[str], None], held: contextlib.ExitStack, elsewhere: PackageSource | None
) -> None:
    size_bytes = sum(
        package.size_bytes for package in required_packages() if not store.files.path(package.sha256).exists()
    )
    if size_bytes:
        note(f"downloading Python {PYTHON_VERSION} and its system libraries ({max(1, size_bytes / 1e6):.0f} MB)")
    await _download(store, required_packages(), held, elsewhere)
    if size_bytes:
        # These are optional here, but another machine may install from this store or this peer and need them.
        with contextlib.suppress(WorldError):
            await _download(store, (*BACKEND_PACKAGES, ZSTD_WHEEL), held, elsewhere)


async def _download(
    store: NativeStore, packages: Sequence[PinnedPackage], held: contextlib.ExitStack, elsewhere: PackageSource | None
) -> None:
    files = PackageFiles(store.folder, is_permanent=True)
    await for_each(sort_largest_first(packages), lambda package: files.hold(package, held, elsewhere), at_once=6)


def _unpack_backend(files: PackageFiles, packages: Sequence[CondaPackage], target: Path) -> None:
    """Unpack the packages of the jail backend in the same way as those of the root."""
    root_layout.unpack_pinned(packages, files, target)
    _normalise_tree(target)


async def _fill(store: NativeStore, draft: Path) -> CacheRecord:
    await store.cache.reserve(draft, ROOT_RECORD, "the native runtime")
    await in_thread(lambda: _unpack(store.files, draft))
    changed = [draft / str(part) for part in range(ROOT_PARTS)]
    with JailSupervisors(is_own=True) as supervisors:
        await for_each(
            changed, lambda out: prepare(supervisors, draft, out, ("-c", PREPARE_PART, out.name)), ROOT_PARTS
        )
    await in_thread(lambda: _merge(draft, changed))
    return ROOT_RECORD


def _unpack(files: PackageFiles, draft: Path) -> None:
    root_layout.unpack_pinned(root_packages(), files, draft / PLAIN)
    root_layout.add_links(draft / PLAIN)
    for wheel in tool_wheels():
        with zipfile.ZipFile(files.path(wheel.sha256)) as archive:
            archive.extractall(draft / PLAIN / TOOLS)
    _normalise_tree(draft / PLAIN)


def _normalise_tree(top: Path) -> None:
    for path in (top, *top.rglob("*")):
        normalise(path, 0o755 if path.lstat().st_mode & 0o100 else 0o644)


def _merge(draft: Path, changed: list[Path]) -> None:
    """Build the root's two trees with bytecode. Only TREE, which jobs use, has its `cpuid` instructions rewritten."""
    unpacked = (draft / PLAIN).rename(draft / "unpacked")
    link_trees([unpacked, *changed], draft / PLAIN)
    for folder in (unpacked, *changed):
        shutil.rmtree(folder / TOOLS)
    link_trees([*changed, unpacked], draft / TREE)
    for folder in (unpacked, *changed):
        shutil.rmtree(folder)
    (draft / CHECKSUM).write_text(tree_digest(draft / TREE, draft / PLAIN))


def _require_machine() -> None:
    if problem := host_requirements.lack(is_own=True):
        raise UnsupportedMachine(problem.message, field="runtime", fix=problem.fix)
