"""Unpacks a wheel, rewrites its `cpuid` instructions and compiles its modules. It reads bytes of strangers, so the
root's Python runs it in a jail. It runs no code of the wheel.

    jailed.py wheel ROOM_BYTES   installs /in/package below /out, and prints the bytes that this took. If it needs more
                                 than ROOM_BYTES, it writes nothing and prints how much
    jailed.py root               puts below /out what /usr needs changed

The tree depends only on the wheel's bytes: not on its file name, the machine or the time.
"""

from __future__ import annotations

import contextlib
import errno
import gc
import importlib.util
import marshal
import os
import shutil
import stat
import sys
import zipfile
from collections.abc import Iterator
from pathlib import PurePosixPath

OUT, WHEEL = "/out", "/in/package"
SITE = "/usr/lib/python3.13/site-packages"
SCHEMES = {"purelib": SITE, "platlib": SITE, "scripts": "/usr/bin", "data": "/usr"}
FILE_TIME_S = 1_000_000_000
REFUSED, DISK_FULL = 3, 4
MIB, BLOCK_BYTES = 1 << 20, 4096
ENTRIES_MAX, DEPTH_MAX, PATH_BYTES_MAX = 200_000, 48, 1024
UNPACKED_BYTES_MAX, GROWTH_MAX, SMALL_BYTES = 8192 * MIB, 100, 64 * MIB
SOURCE_BYTES_MAX, BYTECODE_GROWTH_MAX = 4 * MIB, 4
UNCHECKED_HASH = (1).to_bytes(4, "little")
"""The flags of a .pyc file that Python takes without a look at its source (PEP 552)."""


def prepare_wheel(room_bytes: int) -> int:
    import installer
    from installer.destinations import SchemeDictionaryDestination
    from installer.sources import WheelFile

    archive = zipfile.ZipFile(WHEEL)
    tops = sorted({name.partition("/")[0] for name in archive.namelist()})
    stems = [top.removesuffix(".dist-info") for top in tops if top.endswith(".dist-info")]
    if len(stems) != 1:
        raise ValueError(f"it has {len(stems)} .dist-info folders")
    needed_bytes = checked_size(archive, stems[0])
    if needed_bytes > room_bytes:
        return needed_bytes
    package = stems[0].rpartition("-")[0].replace("-", "_")
    archive.filename = f"{package}-0-py3-none-any.whl"
    source = WheelFile(archive)
    source.distribution, _, source.version = data_stem(tops, stems[0]).rpartition("-")
    schemes = {**SCHEMES, "headers": f"/usr/include/python3.13/{package}"}
    target = SchemeDictionaryDestination(schemes, "/usr/bin/python3", "posix", destdir=OUT, overwrite_existing=True)
    installer.install(source, target, {})
    for path in list(files_below(OUT)):
        if is_compiled(path):
            compile_module(path, path.removeprefix(OUT))
        elif is_program(path):
            rewrite(path)
    return finish()


def data_stem(tops: list[str], stem: str) -> str:
    """Some wheels spell the names of their .data and .dist-info folders differently."""
    return next((top.removesuffix(".data") for top in tops if top.endswith(".data") and "-" in top), stem)


def checked_size(archive: zipfile.ZipFile, stem: str) -> int:
    """The most that the tree can take. zipfile never gives more bytes than a member states."""
    from installer.utils import parse_entrypoints

    members = [(member.filename, member.file_size) for member in archive.infolist()]
    unpacked_bytes = sum(size for _, size in members)
    bytes_max = min(UNPACKED_BYTES_MAX, SMALL_BYTES + GROWTH_MAX * os.path.getsize(WHEEL))
    if unpacked_bytes > bytes_max:
        raise ValueError(f"it unpacks to {unpacked_bytes // MIB:,} MiB, and may have {bytes_max // MIB:,}")
    for member in archive.infolist():
        if stat.S_ISLNK(member.external_attr >> 16):
            raise ValueError(f"{member.filename[:80]!r} is a link")
    with contextlib.suppress(KeyError):
        scripts = parse_entrypoints(archive.read(f"{stem}.dist-info/entry_points.txt").decode())
        members += [(name, BLOCK_BYTES + len(module) + 2 * len(call)) for name, module, call, _ in scripts]
    folders: set[PurePosixPath] = set()
    for name, _ in members:
        folders.update(checked_path(name).parents)
        if len(members) + len(folders) > ENTRIES_MAX:
            raise ValueError(f"it has more than {ENTRIES_MAX:,} files and folders")
    sizes = [size + len(name.encode()) for name, size in members]  # RECORD names each
    sizes += [bytecode_bytes_max(size) for name, size in members if name.endswith(".py")]
    return MIB + sum(sizes) + BLOCK_BYTES * (len(sizes) + 2 * len(folders))


def checked_path(name: str) -> PurePosixPath:
    path = PurePosixPath(name)
    if path.is_absolute() or ".." in path.parts:
        raise ValueError(f"{name[:80]!r} lies outside its folder")
    if len(path.parts) > DEPTH_MAX or len(name.encode()) > PATH_BYTES_MAX:
        raise ValueError(f"the path {name[:80]!r} is too long")
    return path


def prepare_root() -> int:
    for path in files_below("/usr"):
        if is_compiled(path):
            compile_module(path, path)
        elif is_program(path):
            os.makedirs(os.path.dirname(OUT + path), exist_ok=True)
            shutil.copy(path, OUT + path)
            if not rewrite(OUT + path):
                os.unlink(OUT + path)
    return finish()


def files_below(folder: str) -> Iterator[str]:
    """In a fixed order, because the bytes of a .pyc file depend on which strings were interned before."""
    for entry in sorted(os.scandir(folder), key=lambda entry: entry.name):
        if entry.is_dir(follow_symlinks=False):
            yield from files_below(entry.path)
        elif not entry.is_symlink():
            yield entry.path


def is_compiled(path: str) -> bool:
    """Tests are half of the sources of pandas and scipy, and scripts rarely import them."""
    return path.endswith(".py") and "/tests/" not in path


def is_program(path: str) -> bool:
    with open(path, "rb") as file:
        return file.read(4) == b"\x7fELF"


def rewrite(path: str) -> int:
    import cpuid

    return int(cpuid.rewrite(path))


def bytecode_bytes_max(source_bytes: int) -> int:
    return BLOCK_BYTES + BYTECODE_GROWTH_MAX * source_bytes


def compile_module(path: str, name: str) -> None:
    """A module that is not compiled gets an empty .pyc file. Python ignores it, and it keeps the .pyc file of another
    wheel with the same module out of an environment."""
    bytecode = b""
    with open(path, "rb") as file:
        source = file.read(SOURCE_BYTES_MAX + 1)
    if len(source) <= SOURCE_BYTES_MAX:
        with contextlib.suppress(SyntaxError, ValueError, RecursionError, MemoryError):
            code = marshal.dumps(compile(source, name, "exec", dont_inherit=True))
            bytecode = importlib.util.MAGIC_NUMBER + UNCHECKED_HASH + importlib.util.source_hash(source) + code
    target = OUT + importlib.util.cache_from_source(name)
    os.makedirs(os.path.dirname(target), exist_ok=True)
    with open(target, "wb") as file:
        file.write(bytecode if len(bytecode) <= bytecode_bytes_max(len(source)) else b"")


def finish() -> int:
    """Gives all files one time. Returns the size of the tree."""
    blocks = 0
    for folder, _, names in os.walk(OUT):
        for path in (os.path.join(folder, name) for name in names):
            os.utime(path, (FILE_TIME_S, FILE_TIME_S))
            blocks += -(-os.path.getsize(path) // BLOCK_BYTES)
        blocks += 1
    return blocks * BLOCK_BYTES


def main(what: str, *words: str) -> int:
    os.umask(0o022)
    gc.disable()
    try:
        print(prepare_root() if what == "root" else prepare_wheel(int(words[0])))
    except Exception as fault:  # zipfile, zlib, csv and configparser each have errors of their own
        print(fault.args[-1] if fault.args else type(fault).__name__)
        return DISK_FULL if getattr(fault, "errno", 0) in (errno.ENOSPC, errno.EDQUOT) else REFUSED
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
