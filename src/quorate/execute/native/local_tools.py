"""Runs the unpacker `jailed_local.py` in one jail per package, and caches its code as an entry of the package store.

The Python of the *root* (the runtime's base /usr) cannot read zstd, and a released root cannot change. So the
decompressor is a separate wheel with a locked version, which a machine fetches when it first needs it.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import shutil
import zipfile
from collections.abc import Sequence
from pathlib import Path

from quorate.execute.native import conda_unpack, jailed, jailed_local
from quorate.execute.native.rootfs import REWRITER, root_digest
from quorate.execute.native.wheel_trees import LIMITS, PLAIN, TOOLS, TREE, normalise, read_size
from quorate.execute.packages.cache import CacheRecord
from quorate.execute.packages.file_store import PackageFiles, PackageSource, PinnedPackage
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.locks.wheel_lock import Wheel
from quorate.model.units import MIB

ZSTD_WHEEL = Wheel(
    "backports_zstd-1.9.0-cp313-cp313-manylinux2014_x86_64.manylinux_2_17_x86_64.manylinux_2_28_x86_64.whl",
    bytes.fromhex("5a557737da63ece172a0d7265fda2818d2dfdb4f4764cf4ec996c6657f42da20"),
    496_553,
)
TOOLS_RECORD = CacheRecord(4 * MIB)
SOURCES = (REWRITER, *(Path(str(module.__file__)) for module in (conda_unpack, jailed, jailed_local)))
COMPILE = "import compileall; print(int(compileall.compile_dir('/tools', quiet=2)))"
START = "import jailed_local, os, sys; code = jailed_local.main(*sys.argv[1:]); sys.stdout.flush(); os._exit(code)"
"""Starts the unpacker. An environment needs hundreds of runs, so this uses bytecode and skips interpreter shutdown."""


def describe(package: PinnedPackage, lock: EnvironmentLock) -> tuple[str, str]:
    """Return the package's kind, and the name or Python version on which its unpacked tree depends."""
    if isinstance(package, CondaPackage) and package.is_debian:
        return "debian", package.package
    if isinstance(package, CondaPackage):
        return "devel" if lock.has_compiler else "conda", package.file_name.removesuffix(".conda").removesuffix(
            ".tar.bz2"
        )
    return "wheel", lock.python


async def hold_tools(
    files: PackageFiles,
    root: Path,
    supervisors: JailSupervisors,
    held: contextlib.ExitStack,
    elsewhere: PackageSource | None,
) -> Path:
    """Return the unpacker's directory, which is kept until `held` is closed. Raise a WorldError on failure."""

    async def fill(wheel: Path, draft: Path) -> CacheRecord:
        await files.cache.reserve(draft, TOOLS_RECORD, "the unpacker")
        with zipfile.ZipFile(wheel) as archive:
            unused = ("tarfile", "zipfile", "_cffi")
            names = [name for name in archive.namelist() if not any(part in name for part in unused)]
            archive.extractall(draft / TREE, names)
        for source in SOURCES:
            shutil.copyfile(source, draft / TREE / source.name)
        for path in (draft / TREE, *(draft / TREE).rglob("*")):
            normalise(path, 0o755)
        await _run_python(supervisors, root, {"/tools": draft / TREE}, "/tools", (COMPILE,))
        return TOOLS_RECORD

    name = _name_tools()
    if not files.cache.hold(name, held):
        wheel = await PackageFiles(files.cache.folder, is_permanent=True).hold(ZSTD_WHEEL, held, elsewhere)
        await files.cache.make(name, held, functools.partial(fill, wheel))
    return files.cache.folder / name / TREE


async def unpack(
    supervisors: JailSupervisors, root: Path, tools: Path, package: Path, target: Path, words: Sequence[str]
) -> int:
    """Unpack a package into `target`, and return the tree's size. Raise InvalidField if refused, or a WorldError."""
    target.mkdir()
    normalise(target, 0o755)
    out = jailed.OUT + jailed_local.PREFIX
    return await _run_python(
        supervisors, root, {"/tools": tools, "/in": package.parent, out: target}, out, (START, *words)
    )


async def _run_python(
    supervisors: JailSupervisors, root: Path, folders: dict[str, Path], writable: str, words: Sequence[str]
) -> int:
    base = root.parent
    command = JailCommand(
        argv=("/usr/bin/python3", "-SB", "-Wignore", "-Xutf8", "-c", *words),
        limits=LIMITS,
        environment=("PYTHONHASHSEED=0", f"PYTHONPATH=/tools:/usr/{TOOLS}"),
        mounts=tuple(
            JailMount(str(source.relative_to(base)), place, is_writable=place == writable)
            for place, source in {"/usr": root / PLAIN, **folders}.items()
        ),
        links={"/lib64": "usr/lib64"},
    )
    return read_size(await supervisors.run(base, command))


@functools.cache
def _name_tools() -> str:
    parts = (root_digest(), ZSTD_WHEEL.sha256, *(source.read_bytes() for source in SOURCES))
    return f"tools-{hashlib.sha256(b''.join(parts)).hexdigest()}"
