"""Decides which files of its pinned conda packages the root has, and where. A released root must keep its bytes."""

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
"""This glibc looks for libraries in lib64 only, and `ctypes.util.find_library` for names without a version."""
THREADS = 3
"""Decompressing and writing release the interpreter's lock, and two packages have most of the bytes."""


class _SharedTree(Tree):
    """A tree that several threads fill. No path may come twice, so their order does not matter."""

    _lock = threading.Lock()

    def _prepare(self, path: str, size_bytes: int) -> None:
        with self._lock:
            super()._prepare(path, size_bytes)

    def remove(self, path: str) -> None:
        raise ValueError(f"two pinned packages have the file {path}")


def unpack_pinned(packages: Iterable[CondaPackage], files: PackageFiles, target: Path, prefix: bytes = b"/usr") -> None:
    """Unpack the packages as one tree, for use at `prefix`. The release pins their hashes, so this needs no jail."""
    target.mkdir()
    tree = _SharedTree(str(target))

    def add(package: PinnedPackage) -> None:
        unpack(str(files.path(package.sha256)), tree, Layout(prefix, functools.partial(_place, package.package)))

    with ThreadPoolExecutor(THREADS) as threads:
        list(threads.map(add, sort_largest_first(packages)))


def add_links(target: Path) -> None:
    for name, goal in LINKS.items():
        with contextlib.suppress(FileExistsError):
            (target / name).symlink_to(goal)


def _place(package: str, name: str) -> str:
    """Return the path below /usr, or nothing for what only compilers and readers of manuals need."""
    if name.startswith(SYSROOT):
        inner = name.removeprefix(SYSROOT)
        return inner.removeprefix("usr/").replace("lib64/", "lib/") if OF_GLIBC.fullmatch(inner) else ""
    if name.startswith("info/licenses/"):
        return name.replace("info/licenses", f"share/licenses/{package}")
    return name if KEPT.fullmatch(name) and not LEFT_OUT.search(name) else ""
