"""Keeps the temporary directories of several machines apart on a network file system.

On such a file system, a directory lock works only on the machine that took it. So each machine puts its own mark into
the names of its directories, and leaves those of other machines alone.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import platform
import re
import time
from functools import cache
from pathlib import Path

ABANDONED_S = 60 * 24 * 3600  # another machine's directory counts as unused after this long without a change
_SHARED_TYPES = re.compile(r"nfs\d?|lustre|gpfs|beegfs|ceph|cifs|smb3|afs|9p|virtiofs|panfs|wekafs|fuse\.(?!fuse-).*")
_MARK = re.compile(r"@[0-9a-f]{8}")


@cache
def is_shared(folder: Path) -> bool:
    """Return whether the directory is on a network file system, according to Linux's mount table."""
    types = {}
    with contextlib.suppress(OSError):
        for line in Path("/proc/self/mounts").read_bytes().splitlines():
            _, place, kind, *_ = os.fsdecode(line).split(" ")
            types[Path(place.replace(r"\040", " "))] = kind
    real = folder.resolve()
    return bool(_SHARED_TYPES.fullmatch(next((types[one] for one in (real, *real.parents) if one in types), "")))


def mark_of_machine(parent: Path) -> str:
    """Return the mark that this machine puts into temporary directory names in `parent`, or "" on a local disk."""
    return f"@{hashlib.sha256(platform.node().encode()).hexdigest()[:8]}" if is_shared(parent) else ""


def is_of_other_machine(path: Path) -> bool:
    """Return whether another machine may be using this temporary directory, even if it appears unlocked."""
    if "".join(_MARK.findall(path.name)) == mark_of_machine(path.parent):
        return False
    with contextlib.suppress(OSError):
        return path.stat().st_mtime > time.time() - ABANDONED_S
    return False
