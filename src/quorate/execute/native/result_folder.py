"""Lends the caller's folder for large results to a supervisor, which is never root."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator

from quorate.execute.sandbox import disk_tree
from quorate.execute.sandbox.command import JailCommand, JailHandles
from quorate.execute.worker_jail import NOBODY


@contextlib.asynccontextmanager
async def lend_folder(path: str, command: JailCommand) -> AsyncIterator[JailHandles]:
    """Yield the handles of the folder. Afterwards it has only results, and they belong to this process's user."""
    is_root = os.geteuid() == 0
    with contextlib.ExitStack() as opened:
        folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        opened.callback(os.close, folder)
        if is_root:
            os.chown(folder, NOBODY, NOBODY)
        # The supervisor of any other user can reach the folder by its path.
        detached = disk_tree.detach_folder(path) if is_root and command.disk_folder else None
        if detached is not None:
            opened.callback(os.close, detached)
        try:
            yield JailHandles(results=folder, disk=detached)
        finally:
            await asyncio.to_thread(_take_back, os.dup(folder))


def _take_back(folder: int) -> None:
    """Closes the descriptor."""
    try:
        if os.geteuid() == 0:
            os.chown(folder, 0, os.getegid())
        remove_tree(folder)
        for _, _, names, inner in os.fwalk(dir_fd=folder) if os.geteuid() == 0 else ():
            os.chown(inner, 0, os.getegid())
            for name in names:
                os.chown(name, 0, os.getegid(), dir_fd=inner, follow_symlinks=False)
    finally:
        os.close(folder)


def remove_tree(folder: int) -> None:
    """Remove the jail's tree from a folder for results, if it has one. A script may leave folders that are locked, or
    nested too deeply for recursion, so this opens one at a time."""
    with os.scandir(folder) as entries:
        waiting = [[one.name for one in entries if one.name == disk_tree.NAME and one.is_dir(follow_symlinks=False)]]
    entered: list[str] = []
    current = os.dup(folder)
    try:
        while waiting[-1] or entered:
            if waiting[-1]:
                entered.append(waiting[-1].pop())
                os.chmod(entered[-1], 0o700, dir_fd=current)
                current = _enter(current, entered[-1])
                waiting.append(_remove_files(current))
            else:
                waiting.pop()
                current = _enter(current, "..")
                os.rmdir(entered.pop(), dir_fd=current)
    finally:
        os.close(current)


def _enter(current: int, name: str) -> int:
    following = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=current)
    os.close(current)
    return following


def _remove_files(folder: int) -> list[str]:
    """Return the names of the folders that remain."""
    with os.scandir(folder) as entries:
        is_folder = {entry.name: entry.is_dir(follow_symlinks=False) for entry in entries}
    for name in is_folder:
        if not is_folder[name]:
            os.unlink(name, dir_fd=folder)
    return [name for name in is_folder if is_folder[name]]
