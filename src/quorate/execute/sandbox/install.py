"""Installs a pinned (fixed by hash) bubblewrap into the native runtime's cache, if the system has no suitable one."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path

from quorate.execute.packages.cache import CacheRecord, for_each, in_thread
from quorate.execute.packages.file_store import PackageFiles, PackageSource
from quorate.execute.packages.integrity import CHECKSUM, has_lost_files, is_intact, tree_digest
from quorate.execute.packages.tree_cache import TreeCache
from quorate.execute.sandbox.backend import diagnose_backend
from quorate.execute.sandbox.bubblewrap_program import PINNED_ENTRY, PINNED_PACKAGES, PINNED_TREE
from quorate.model.locks.environment_lock import CondaPackage
from quorate.model.units import MIB

BACKEND_PACKAGES = PINNED_PACKAGES
"""The files that `install_backend` may need. Machines also keep them to serve their peers."""
OFFLINE_FIX = (
    f"install bubblewrap 0.8 or newer, or add {' and '.join(one.file_name for one in PINNED_PACKAGES)} "
    "from the directory linux-64 of conda-forge"
)
"""The advice for a user whose directory of offline packages lacks these files."""
_RECORD = CacheRecord(MIB, is_permanent=True)


async def install_backend(
    store: Path,
    unpack: Callable[[Sequence[CondaPackage], Path], None],
    note: Callable[[str], None],
    held: contextlib.ExitStack,
    elsewhere: PackageSource | None,
) -> None:
    """Install or repair the pinned bubblewrap (the back end), unless a usable one exists. Raises WorldError or OSError.

    `unpack` extracts downloaded packages into a new directory. The caller supplies it, because the conda unpacker
    belongs to the native runtime, which imports this package. `held` keeps the cache entries from eviction until it is
    closed, and `elsewhere` is an additional, untrusted source of packages.
    """
    files = PackageFiles(store, is_permanent=True)

    async def fill(draft: Path) -> CacheRecord:
        await files.cache.reserve(draft, _RECORD, "bubblewrap")
        unpack(PINNED_PACKAGES, draft / PINNED_TREE)
        (draft / CHECKSUM).write_text(tree_digest(draft / PINNED_TREE))
        return _RECORD

    if await in_thread(lambda: has_backend_lost_files(files.cache)):
        files.cache.discard(PINNED_ENTRY)
    if problem := diagnose_backend(store):
        note(f"{problem}, so Quorate takes the build of conda-forge")
        await for_each(PINNED_PACKAGES, lambda package: files.hold(package, held, elsewhere), len(PINNED_PACKAGES))
        await files.cache.make(PINNED_ENTRY, held, fill)


def diagnose_uninstalled_backend(store: Path) -> str:
    """Return why a back end must be installed first, or an empty string if one is there or only needs a repair."""
    return "" if (store / PINNED_ENTRY).exists() else diagnose_backend(store)


def has_backend_lost_files(cache: TreeCache) -> bool:
    """Return whether the pinned back end was installed, and has lost files since."""
    return has_lost_files(cache, PINNED_ENTRY, PINNED_TREE)


async def discard_damaged_backend(cache: TreeCache) -> None:
    """Read all files of the pinned back end, and discard it if they do not match its checksum."""
    if not await in_thread(lambda: is_intact(cache.folder / PINNED_ENTRY, PINNED_TREE)):
        cache.discard(PINNED_ENTRY)
