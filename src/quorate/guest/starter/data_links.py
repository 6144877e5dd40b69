"""Shows the files of data sets as plain files. In a native job they are links, which `tarfile` would store as such and
`resolve` would follow."""

import os
import posix
from stat import S_ISLNK

from . import DATA

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def begin() -> None:
    for able in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        able.add(stat)
    os.stat, os.lstat = stat, lstat


def stat(path: "Any", *, dir_fd: "int | None" = None, follow_symlinks: bool = True) -> os.stat_result:
    found = posix.stat(path, dir_fd=dir_fd, follow_symlinks=follow_symlinks)
    if S_ISLNK(found.st_mode) and os.fsdecode(os.readlink(path, dir_fd=dir_fd)).startswith(DATA):
        return posix.stat(path, dir_fd=dir_fd)
    return found


def lstat(path: "Any", *, dir_fd: "int | None" = None) -> os.stat_result:
    return stat(path, dir_fd=dir_fd, follow_symlinks=False)
