"""Lends the caller's folder for large results to a supervisor, which is never root."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator

from quorate.execute.jail import NOBODY


@contextlib.contextmanager
def lend_folder(path: str) -> Iterator[int]:
    """Yield a descriptor of the folder. Afterwards, all that is in it belongs to this process's user."""
    folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if os.geteuid() == 0:
            os.chown(folder, NOBODY, NOBODY)
        yield folder
    finally:
        if os.geteuid() == 0:
            _take_back(folder)
        os.close(folder)


def _take_back(folder: int) -> None:

    for _, _, names, inner in os.fwalk(dir_fd=folder):
        os.chown(inner, 0, os.getegid())
        for name in names:
            os.chown(name, 0, os.getegid(), dir_fd=inner, follow_symlinks=False)
