"""Selects and places the conda files that make up the root (a job's /usr). A released root must never change."""

from __future__ import annotations

import contextlib
import functools
import re
import threading
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from quorate.execute.native.conda_unpack import Layout, Tree, unpack
from quorate.execute.packages.file_store import PackageFiles, PinnedPackage, sort_largest_first
from quorate.model.locks.environment_lock import CondaPackage

SYSROOT = "x86_64-conda-linux-gnu/sysroot/"
OF_GLIBC = re.compile(r"lib64/.*|usr/lib64/(gconv|locale/C\.utf8)/.*|usr/bin/(getconf|ldd|locale)")
KEPT = re.compile(r"(bin|lib|libexec|ssl|share/zoneinfo)/.*|share/terminfo/../(dumb|xterm)|include/.*/pyconfig\.h")
LEFT_OUT = re.compile(r"\.(a|o|pyc)$|/(pkgconfig|cmake|idlelib|ensurepip|turtledemo|demos)/")
LINKS = {"lib64": "lib", "bin/sh": "bash", "lib/libc.so": "libc.so.6", "lib/libm.so": "libm.so.6"}
"""Symbolic links. The root's glibc searches only lib64, and `ctypes.util.find_library` needs unversioned names."""
THREADS = 3
"""Decompressing and writing release the GIL. Few threads suffice, because two packages have most of the bytes."""


class _SharedTree(Tree):
    """A directory tree that several threads fill. Duplicate paths are errors, so the order does not matter."""

    _lock = threading.Lock()

    def _prepare(self, path: str, size_bytes: int) -> None:
        with self._lock:
            super()._prepare(path, size_bytes)

    def remove(self, path: str) -> None:
        raise ValueError(f"two pinned packages have the file {path}")


def unpack_pinned(packages: Iterable[CondaPackage], files: PackageFiles, target: Path, prefix: bytes = b"/usr") -> None:
    """Unpack the packages into one tree for use at `prefix`. Their hashes are locked, so no jail is needed."""
    target.mkdir()
    tree = _SharedTree(str(target))

    def add(package: PinnedPackage) -> None:
        unpack(str(files.path(package.sha256)), tree, Layout(prefix, functools.partial(_map_path, package.package)))

    with ThreadPoolExecutor(THREADS) as threads:
        list(threads.map(add, sort_largest_first(packages)))


def add_links(target: Path) -> None:
    for name, destination in LINKS.items():
        with contextlib.suppress(FileExistsError):
            (target / name).symlink_to(destination)


def _map_path(package: str, name: str) -> str:
    """Return a package file's path below /usr, or "" to omit the file, as for manuals and files for compilers."""
    if name.startswith(SYSROOT):
        inner = name.removeprefix(SYSROOT)
        return inner.removeprefix("usr/").replace("lib64/", "lib/") if OF_GLIBC.fullmatch(inner) else ""
    if name.startswith("info/licenses/"):
        return name.replace("info/licenses", f"share/licenses/{package}")
    return name if KEPT.fullmatch(name) and not LEFT_OUT.search(name) else ""
