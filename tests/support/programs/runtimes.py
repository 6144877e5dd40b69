"""The runtimes that are installed on this machine. `tests/conftest.py` hides them from tests that do not ask."""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.runtimes.folder import VARIABLE
from quorate.execute.runtimes.published import PublishedRuntime, runtime_named
from quorate.execute.runtimes.store import RuntimeStore

SHELF = RuntimeStore(Path(os.environ.get("QUORATE_TEST_RUNTIMES") or RuntimeStore().folder))


def needs_runtime(name: str) -> PublishedRuntime:
    """Skips the test unless the runtime is installed."""
    known = runtime_named(name)
    if not SHELF.has(known):
        pytest.skip(f"the runtime {name} is not installed: quorate runtime add {name}")
    return known


@contextlib.contextmanager
def runtimes_visible(*needed: str) -> Iterator[None]:
    """Inside the block, this process and those that it starts see all installed runtimes. Skips the test if one of
    `needed` is missing."""
    for name in needed:
        needs_runtime(name)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(VARIABLE, str(SHELF.folder))
        yield


@contextlib.asynccontextmanager
async def runtime_pool(settings: PoolSettings | None = None) -> AsyncIterator[WorkerPool]:
    """Jailed workers for the installed runtimes."""
    pool = WorkerPool(settings or PoolSettings(slots=1), installed=SHELF.files)
    await pool.start()
    try:
        yield pool
    finally:
        await pool.close()


def copy_runtime(name: str, shelf: RuntimeStore) -> PublishedRuntime:
    """Puts an installed runtime on another store. The files may be hard links: replace them, and never write to one."""
    known = needs_runtime(name)
    shelf.folder.mkdir(exist_ok=True)
    drafts = shutil.ignore_patterns("*.draft")  # another test may be adding the runtime again
    unseen = shutil.copytree(SHELF.folder / name, shelf.folder / "copy", ignore=drafts, copy_function=link_or_copy)
    unseen.rename(shelf.folder / name)
    return known


def link_or_copy(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:
        shutil.copy(source, target)
