"""Records passed self-tests as files ("notes") in the user's cache. Providers that start together test under a lock, so
that only the first runs the test. If a note cannot be read or written, the test is simply repeated."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Iterable
from importlib.util import find_spec
from pathlib import Path

from quorate.crypto.digests import blob_digest
from quorate.execute import worker_jail
from quorate.execute.pool.folder_lock import FolderLock
from quorate.files.shared_folders import mark_of_machine
from quorate.files.user_cache import cache_folder

TURN_POLL_S = 0.05


def pass_note(subject: str, version: bytes = b"") -> Path:
    """Return the path of a test's note, which differs by Python installation and by machine."""
    version += mark_of_machine(cache_folder()).encode()
    return cache_folder() / f"{subject}-tested" / blob_digest(os.fsencode(sys.prefix) + version).hex()[:32]


@contextlib.asynccontextmanager
async def lock_note(note: Path) -> AsyncIterator[None]:
    with contextlib.ExitStack() as held:
        with contextlib.suppress(OSError):
            note.parent.mkdir(parents=True, exist_ok=True)
            lock = held.enter_context(FolderLock(note.parent))
            while not lock.take():
                await asyncio.sleep(TURN_POLL_S)
        yield


def environment_fingerprint(packages: Iterable[str], own: Iterable[Path], *more: object) -> bytes:
    """Return a fingerprint of all that a test depends on, including `packages`, Quorate's `own` files and `more`. It
    changes on reboot and when a package is reinstalled."""
    origins = [spec.origin for spec in map(find_spec, packages) if spec and spec.origin]
    files = [os.path.realpath(sys.executable), *origins, worker_jail.__file__, *sorted(map(str, own))]
    mtimes = [(file, os.stat(file).st_mtime_ns) for file in files]
    boot = Path("/proc/sys/kernel/random/boot_id").read_text()
    return blob_digest(repr((boot, os.geteuid(), worker_jail.layers(), more, mtimes)).encode()).hex().encode()


def has_passed(note: Path, tested: bytes) -> bool:
    with contextlib.suppress(OSError):
        return note.read_bytes() == tested
    return False


def note_pass(note: Path, tested: bytes) -> None:
    with contextlib.suppress(OSError):
        note.parent.mkdir(parents=True, exist_ok=True)
        note.write_bytes(tested)
