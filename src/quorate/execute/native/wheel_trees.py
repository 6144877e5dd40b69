"""Builds the package cache's directory trees, by running the unpacker `jailed.py` in a jail or by hard links."""

from __future__ import annotations

import errno
import os
from collections.abc import Sequence
from pathlib import Path

from quorate.errors import InvalidField, WorldError
from quorate.execute.engine import FUEL_MAX, Execution, Limits
from quorate.execute.native import jailed
from quorate.execute.native.rootfs import REWRITER
from quorate.execute.sandbox.backend import find_jail_user
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile
from quorate.model.units import KIB, MIB

TREE, PLAIN, TOOLS = "usr", "plain", "tools"
"""Directory names. Jobs see a cache entry's TREE. `jailed.py` runs in PLAIN, a copy of the *root* (the runtime's base
/usr) that needs no determinism shim, as its `cpuid` is not rewritten. PLAIN/TOOLS has the libraries that it imports."""
LIMITS = Limits(memory_bytes=2048 * MIB, fuel=FUEL_MAX, run_ms=900_000, output_bytes=256 * KIB)
TIMES = (jailed.FILE_TIME_S, jailed.FILE_TIME_S)


async def prepare(
    supervisors: JailSupervisors, root: Path, target: Path, args: Sequence[str], wheel: Path | None = None
) -> int:
    """Run `jailed.py` to fill `target`, and return the size that it prints. `args` are passed to Python.

    Raises the same errors as `read_size`.
    """
    base = root.parent
    target.mkdir(exist_ok=True)
    normalise(target, 0o755)
    sources = {"/usr": root / PLAIN} | ({"/in": wheel.parent} if wheel else {})
    mounts = [JailMount(str(source.relative_to(base)), place) for place, source in sources.items()]
    command = JailCommand(
        argv=("/usr/bin/python3", "-SB", "-Wignore", "-Xutf8", *args),
        limits=LIMITS,
        environment=("PYTHONHASHSEED=0", f"PYTHONPATH=/usr/{TOOLS}"),
        files=tuple(RunFile(path.name, path.read_bytes()) for path in (REWRITER, Path(jailed.__file__))),
        mounts=(*mounts, JailMount(str(target.relative_to(base)), f"{jailed.OUT}/usr", is_writable=True)),
        links={"/lib64": "usr/lib64"},
    )
    return read_size(await supervisors.run(base, command))


def read_size(ended: Execution) -> int:
    """Return the size that an unpacker printed. Raises InvalidField for a bad package, OSError or WorldError."""
    output = "".join(filter(str.isprintable, (ended.output[:200] or ended.log[-200:]).decode(errors="replace")))
    if ended.status is RunStatus.SUCCESS and output.isdecimal():
        return int(output)
    if ended.exit_code == jailed.DISK_FULL:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    if ended.exit_code == jailed.REFUSED or ended.status is RunStatus.MEMORY_LIMIT:
        raise InvalidField(output or f"it takes more than {LIMITS.memory_bytes // MIB:,} MiB of memory")
    fix = "try again; the operator can repair a damaged runtime with: quorate runtime add native"
    raise WorldError(f"unpacking a package failed with status {ended.status} {output}", field="runtime", fix=fix)


def link_trees(sources: Sequence[str | Path], target: str | Path) -> None:
    """Hard-link the sources into `target`. For a duplicate path, the first source wins. Symlinks aren't followed."""
    found: dict[str, list[os.DirEntry[str]]] = {}
    for source in sources:
        for entry in os.scandir(source):
            found.setdefault(entry.name, []).append(entry)
    os.mkdir(target)
    for name, entries in sorted(found.items()):
        if entries[0].is_dir(follow_symlinks=False):
            inner = [entry.path for entry in entries if entry.is_dir(follow_symlinks=False)]
            link_trees(inner, f"{target}/{name}")
        else:
            os.link(entries[0].path, f"{target}/{name}", follow_symlinks=False)
    normalise(target, 0o755)


def normalise(path: str | Path, mode: int) -> None:
    """Set a fixed owner, mode and time, so that a job sees the same whichever user and umask created the file."""
    if not os.path.islink(path):
        os.chmod(path, mode)
    if os.geteuid() == 0:
        os.lchown(path, find_jail_user(), find_jail_user())
    os.utime(path, TIMES, follow_symlinks=False)
