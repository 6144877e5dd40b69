"""Replaces a node's stores with those of a backup during a restart. After a crash, the next start resumes the work."""

from __future__ import annotations

import shutil
from pathlib import Path

from quorate.files.operating_system import sync_folder
from quorate.files.private import world_error

STAGED = "restored"  # the directory in which a backup waits to replace the stores
_FOLDERS, _STORE = ("blobs", "data"), "store.db"


def stage(unpacked: Path, folder: Path) -> None:
    """Stage `unpacked`, the node's directory from a backup, inside `folder`. One atomic rename commits the restore."""
    for name in _FOLDERS:
        (unpacked / name).mkdir(mode=0o700, exist_ok=True)
    sync_folder(unpacked)
    unpacked.rename(folder / STAGED)
    sync_folder(folder)


def take_staged(folder: Path) -> None:
    """Replace the stores in `folder` with the staged ones, if there are any. Call this before opening the stores."""
    staged = folder / STAGED
    if not staged.exists():
        return
    try:
        for name in _FOLDERS:
            if (staged / name).exists():
                shutil.rmtree(folder / name, ignore_errors=True)
                (staged / name).rename(folder / name)
        if (staged / _STORE).exists():
            for journal in ("-wal", "-shm"):  # SQLite would apply the old journals to the restored store
                (folder / (_STORE + journal)).unlink(missing_ok=True)
            sync_folder(folder)
            (staged / _STORE).replace(folder / _STORE)
        sync_folder(folder)
        shutil.rmtree(staged)
    except OSError as error:
        raise world_error(error, staged, "restoring") from None
