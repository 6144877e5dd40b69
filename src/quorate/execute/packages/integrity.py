"""Verifies the cache entries with a checksum: the native runtime's base /usr, and the program that builds jails."""

from __future__ import annotations

import contextlib
import hashlib
from pathlib import Path

from quorate.execute.packages.cache import RECORD
from quorate.execute.packages.tree_cache import TreeCache

CHECKSUM = "checksum"


def has_lost_files(cache: TreeCache, name: str, *trees: str) -> bool:
    """Return whether the entry exists but is incomplete. Its files are read only if a quick check fails."""
    entry = cache.folder / name
    if not entry.exists() or cache.is_complete(name):
        return False
    if not ((entry / RECORD).exists() and is_intact(entry, *trees)):
        return True
    cache.adopt(name)  # an intact copy only lacked the inventory that the quick check reads
    return False


def is_intact(entry: Path, *trees: str) -> bool:
    with contextlib.suppress(OSError):
        return (entry / CHECKSUM).read_bytes() == tree_digest(*(entry / tree for tree in trees)).encode()
    return False


def tree_digest(*folders: Path) -> str:
    """Return a hash of the names, modes, contents and symlink targets below the directories."""
    digest = hashlib.sha256()
    for folder in folders:
        for path in sorted(folder.rglob("*")):
            content = bytes(path.readlink()) if path.is_symlink() else b"" if path.is_dir() else path.read_bytes()
            digest.update(b"%s\0%o %d\0" % (bytes(path.relative_to(folder)), path.lstat().st_mode, len(content)))
            digest.update(content)
    return digest.hexdigest()
