"""Unpacks one conda package, in the format .conda or .tar.bz2. It runs no script of the package.

The packages of a job are a stranger's bytes, so `jailed_local.py` runs this module in a jail, and it imports nothing of
Quorate. It is also safe by itself: it writes only into folders that it has made, never follows a link, and counts bytes
and entries while it reads. The result depends only on the bytes of the package and on the `Layout`.
"""

from __future__ import annotations

import contextlib
import json
import mmap
import os
import re
import shlex
import sys
import tarfile
import zipfile
from collections.abc import Callable, Generator, Iterator
from typing import IO, Any, NamedTuple, cast

MIB, BLOCK_BYTES = 1 << 20, 4096
ENTRIES_MAX, DEPTH_MAX, PATH_BYTES_MAX, NAME_BYTES_MAX = 200_000, 48, 1024, 255
UNPACKED_BYTES_MAX, GROWTH_MAX, SMALL_BYTES = 8192 * MIB, 100, 64 * MIB
"""A package may unpack to SMALL_BYTES plus GROWTH_MAX times its size. Files that are left out count too."""
ATTRIBUTES_MAX = 64
AR_HEADER_BYTES = 60
INDEX, PATHS, HAS_PREFIX, LINK = "info/index.json", "info/paths.json", "info/has_prefix", "info/link.json"
INFO_BYTES_MAX = {INDEX: MIB, PATHS: 64 * MIB, HAS_PREFIX: 16 * MIB, LINK: MIB}
"""The files that describe a package. They are read into memory."""
OLD_PLACEHOLDER = "/opt/anaconda1anaconda2anaconda3"
"""The build prefix of a line of `has_prefix` that names none."""


class NoRoomError(Exception):
    """The package is within its bounds so far, but it needs more room on disk than was reserved."""


class Layout(NamedTuple):
    """`prefix` is the folder at which programs will see the tree. `place` maps a path in the package to its path in
    the tree, or to an empty string if the file is left out."""

    prefix: bytes
    place: Callable[[str], str]


class Tree:
    """Writes below one folder. It knows every entry that it has made, so it never has to trust the file system."""

    def __init__(self, top: str, room_bytes: int = UNPACKED_BYTES_MAX) -> None:
        self.top = top
        self.files: set[str] = set()
        self.size_bytes = BLOCK_BYTES
        self._links: set[str] = set()
        self._folders = {""}
        self._room_bytes = room_bytes

    def add_file(self, path: str, source: IO[bytes], size_bytes: int, is_executable: bool) -> None:
        self._prepare(path, size_bytes)
        with open(f"{self.top}/{path}", "xb") as file:
            os.fchmod(file.fileno(), 0o755 if is_executable else 0o644)
            while piece := source.read(MIB):
                file.write(piece)
        self.files.add(path)

    def add_link(self, path: str, goal: str) -> None:
        """The goal may be any path, because only the jail of a job resolves it."""
        if not goal or "\0" in goal or len(os.fsencode(goal)) > PATH_BYTES_MAX:
            raise ValueError(f"the link {path[:80]!r} has no valid target")
        self._prepare(path, 0)
        os.symlink(goal, f"{self.top}/{path}")
        self._links.add(path)

    def remove(self, path: str) -> None:
        os.unlink(f"{self.top}/{path}")
        self.files.discard(path)
        self._links.discard(path)

    def _prepare(self, path: str, size_bytes: int) -> None:
        """Check the path, count the entry, and make its folders. Of two files with one path, the later one wins."""
        if check_path(path) != path or path in self._folders:
            raise ValueError(f"{path[:80]!r} is both a file and a folder")
        self._make_folder(path.rpartition("/")[0])
        self._count(size_bytes)
        if path in self.files or path in self._links:
            self.remove(path)

    def _make_folder(self, path: str) -> None:
        if path in self._folders:
            return
        if path in self._links:
            raise ValueError(f"it writes through the link {path[:80]!r}")
        if path in self.files:
            raise ValueError(f"{path[:80]!r} is both a file and a folder")
        self._make_folder(path.rpartition("/")[0])
        self._count(BLOCK_BYTES)
        os.mkdir(f"{self.top}/{path}")
        self._folders.add(path)

    def _count(self, size_bytes: int) -> None:
        if len(self.files) + len(self._links) + len(self._folders) > ENTRIES_MAX:
            raise ValueError(f"it has more than {ENTRIES_MAX:,} files and folders")
        self.size_bytes += max(1, -(-size_bytes // BLOCK_BYTES)) * BLOCK_BYTES
        if self.size_bytes > self._room_bytes:
            raise NoRoomError(self.size_bytes)


class Unpacked(NamedTuple):
    """`identity` and `link` are the contents of info/index.json and info/link.json. `relocated` has the paths in the
    tree of the files in which the prefix was replaced."""

    identity: dict[str, Any]
    link: dict[str, Any]
    relocated: set[str]


class _Budget:
    """Counts what a package makes the unpacker read, since a tar archive states no total."""

    def __init__(self, package_bytes: int) -> None:
        self._bytes_max = min(UNPACKED_BYTES_MAX, SMALL_BYTES + GROWTH_MAX * package_bytes)
        self._bytes = 0
        self._entries = 0

    def require(self, size_bytes: int) -> None:
        if self._bytes + size_bytes > self._bytes_max:
            raise ValueError(f"it unpacks to more than {self._bytes_max // MIB:,} MiB")

    def spend(self, size_bytes: int) -> None:
        self.require(size_bytes)
        self._bytes += size_bytes

    def count_entry(self) -> None:
        self._entries += 1
        if self._entries > ENTRIES_MAX:
            raise ValueError(f"it has more than {ENTRIES_MAX:,} files and folders")


class _CountedStream:
    """The decompressed bytes of a tar archive. It moves only forwards, and refuses the large reads with which tarfile
    would load an oversized header into memory."""

    def __init__(self, stream: IO[bytes], budget: _Budget) -> None:
        self._stream = stream
        self._budget = budget
        self._position = 0
        self.last_read = b""

    def read(self, size: int) -> bytes:
        if not 0 <= size <= 2 * MIB:
            raise ValueError("a header of its archive is too large")
        self._budget.spend(size)
        self.last_read = self._stream.read(size)
        self._position += len(self.last_read)
        return self.last_read

    def tell(self) -> int:
        return self._position

    def seekable(self) -> bool:
        return True

    def seek(self, position: int) -> None:
        if position < self._position:
            raise ValueError("its archive is damaged")
        while self._position < position:
            if not self.read(min(MIB, position - self._position)):
                raise ValueError("its archive is cut off")


class _BoundedHeader(tarfile.TarInfo):
    """Refuses an oversized extended header. Recent Pythons read one in pieces, which `_CountedStream` lets pass."""

    def _proc_member(self, archive: tarfile.TarFile) -> Any:
        if self.type in (b"x", b"X", b"g", b"L", b"K") and self.size > 2 * MIB:
            raise ValueError("a header of its archive is too large")
        return cast("Any", super())._proc_member(archive)


def unpack(package: str, tree: Tree, layout: Layout) -> Unpacked:
    """Unpack the file `package` into the tree. Raises NoRoomError, ValueError for a package that breaks a rule, and the
    errors of zipfile, tarfile and the decompressors for one that is damaged."""
    budget = _Budget(os.path.getsize(package))
    info: dict[str, bytes] = {}
    with contextlib.closing(_read_members(package, budget)) as members:
        for archive, member in members:
            name = check_path(member.name)
            if name in INFO_BYTES_MAX and member.isreg():
                info[name] = _read_info(archive, member, name)
            elif not member.isdir():
                _add_member(archive, member, tree, layout, budget)
    if INDEX not in info:
        raise ValueError(f"it has no {INDEX}")
    # A .tar.bz2 may list its prefixes after the files, so they are replaced last.
    relocated = set()
    for name, (placeholder, is_binary) in _list_placeholders(info).items():
        path = layout.place(name)
        if path in tree.files and path not in relocated:
            _relocate(f"{tree.top}/{path}", placeholder.encode(), layout.prefix, is_binary)
            relocated.add(path)
    return Unpacked(_parse_object(info, INDEX), _parse_object(info, LINK), relocated)


def unpack_debian(package: str, tree: Tree, layout: Layout) -> None:
    """Unpack a Debian package, whose files are the third member of an ar archive (deb(5)). Raises as `unpack`."""
    import lzma

    budget = _Budget(os.path.getsize(package))
    with open(package, "rb") as file:
        if file.read(8) != b"!<arch>\n":
            raise ValueError("it is not a package of Debian")
        for _ in range(2):
            size_bytes = int(file.read(AR_HEADER_BYTES)[48:58])
            file.seek(size_bytes + size_bytes % 2, os.SEEK_CUR)
        file.seek(AR_HEADER_BYTES, os.SEEK_CUR)
        with lzma.open(file) as stream:
            for archive, member in _read_tar(cast("IO[bytes]", stream), budget):
                if not member.isdir():
                    _add_member(archive, member, tree, layout, budget)


def read_file(package: str, pattern: str, bytes_max: int) -> bytes:
    """Return the start of the package's first file whose path matches, or nothing. Raises as `unpack` does."""
    with contextlib.closing(_read_members(package, _Budget(os.path.getsize(package)))) as members:
        for archive, member in members:
            if member.isreg() and re.fullmatch(pattern, member.name):
                return _open_member(archive, member).read(bytes_max)
    return b""


def check_path(name: str) -> str:
    """Return the path without empty and `.` parts. Raises ValueError if it could leave its folder or is too long."""
    parts = [part for part in name.split("/") if part not in ("", ".")]
    if name.startswith("/") or ".." in parts or "\0" in name:
        raise ValueError(f"{name[:80]!r} lies outside its folder")
    encoded = os.fsencode(name)
    if len(parts) > DEPTH_MAX or len(encoded) > PATH_BYTES_MAX or max(map(len, encoded.split(b"/"))) > NAME_BYTES_MAX:
        raise ValueError(f"the path {name[:80]!r} is too long")
    return "/".join(parts)


def _read_members(package: str, budget: _Budget) -> Generator[tuple[tarfile.TarFile, tarfile.TarInfo]]:
    for stream in _open_archives(package):
        yield from _read_tar(stream, budget)


def _read_tar(stream: IO[bytes], budget: _Budget) -> Iterator[tuple[tarfile.TarFile, tarfile.TarInfo]]:
    counted = _CountedStream(stream, budget)
    archive = tarfile.TarFile(fileobj=cast("IO[bytes]", counted), tarinfo=_BoundedHeader, encoding="utf-8")
    while member := archive.next():
        cast("Any", archive).members.clear()  # tarfile would keep every header in memory
        _check_member(member)
        budget.count_entry()
        budget.require(member.size)
        yield archive, member
    if any(counted.last_read):  # tarfile takes a damaged header for the end of the archive
        raise ValueError("its archive is damaged")


def _check_member(member: tarfile.TarInfo) -> None:
    if member.issparse() or not (member.isreg() or member.isdir() or member.issym() or member.islnk()):
        raise ValueError(f"{member.name[:80]!r} is a device, a pipe or a sparse file")
    # tarfile copies global attributes into each member, so their number multiplies the work.
    if member.size < 0 or len(member.pax_headers) > ATTRIBUTES_MAX:
        raise ValueError("its archive is damaged")


def _open_archives(package: str) -> Iterator[IO[bytes]]:
    """The first bytes decide the format, because the cache knows a file by its hash and not by its name."""
    with open(package, "rb") as file:
        magic = file.read(3)
    if magic == b"BZh":
        import bz2

        with bz2.open(package) as whole:
            yield cast("IO[bytes]", whole)
        return
    if not magic.startswith(b"PK"):
        raise ValueError("it is not a conda package")
    if sys.version_info >= (3, 14):
        from compression import zstd
    else:
        from backports import zstd
    with zipfile.ZipFile(package) as outer:
        for part in ("info-", "pkg-"):
            found = [one for one in outer.infolist() if one.filename.startswith(part)]
            # A compressed member could hide a bomb of frames that zstd skips, and that nobody would count.
            if len(found) != 1 or found[0].file_size > 2 * os.path.getsize(package) + MIB:
                raise ValueError(f"it does not have exactly one valid {part}*.tar.zst")
            with outer.open(found[0]) as member, zstd.open(member) as stream:
                yield cast("IO[bytes]", stream)


def _open_member(archive: tarfile.TarFile, member: tarfile.TarInfo) -> IO[bytes]:
    return cast("IO[bytes]", archive.extractfile(member))


def _read_info(archive: tarfile.TarFile, member: tarfile.TarInfo, name: str) -> bytes:
    if member.size > INFO_BYTES_MAX[name]:
        raise ValueError(f"its {name} is larger than {INFO_BYTES_MAX[name] // MIB} MiB")
    source = _open_member(archive, member)
    return b"".join(iter(lambda: source.read(MIB), b""))


def _add_member(archive: tarfile.TarFile, member: tarfile.TarInfo, tree: Tree, layout: Layout, budget: _Budget) -> None:
    path = layout.place(check_path(member.name))
    if not path:
        return
    if member.issym():
        tree.add_link(path, member.linkname)
    elif member.islnk():
        # A hard link becomes a copy, so that replacing the prefix or an instruction changes each file exactly once.
        original = layout.place(check_path(member.linkname))
        if original not in tree.files:
            raise ValueError(f"the hard link {path[:80]!r} does not lead to one of its files")
        with open(f"{tree.top}/{original}", "rb") as source:
            status = os.fstat(source.fileno())
            budget.spend(status.st_size)
            tree.add_file(path, source, status.st_size, bool(status.st_mode & 0o100))
    else:
        tree.add_file(path, _open_member(archive, member), member.size, bool(member.mode & 0o100))


def _parse_object(info: dict[str, bytes], name: str) -> dict[str, Any]:
    with contextlib.suppress(ValueError, RecursionError):
        parsed = json.loads(info.get(name, b"{}"))
        if isinstance(parsed, dict):
            return parsed
    raise ValueError(f"its {name} is not a JSON object")


def _list_placeholders(info: dict[str, bytes]) -> dict[str, tuple[str, bool]]:
    """Return, by path, the build prefix that a file contains and whether the file is binary."""
    found = {}
    if PATHS in info:
        rows = _parse_object(info, PATHS).get("paths")
        if not isinstance(rows, list) or not all(isinstance(row, dict) for row in rows):
            raise ValueError(f"its {PATHS} has no list of paths")
        for row in rows:
            if row.get("prefix_placeholder"):
                found[str(row.get("_path"))] = (str(row["prefix_placeholder"]), row.get("file_mode") == "binary")
        return found
    for line in filter(str.strip, info.get(HAS_PREFIX, b"").decode().splitlines()):
        if len(line) > 4 * PATH_BYTES_MAX:
            raise ValueError(f"a line of its {HAS_PREFIX} is too long")
        words = [word.strip("\"'") for word in shlex.split(line, posix=False)]
        if len(words) == 3:
            found[words[2]] = (words[0], words[1] == "binary")
        else:
            found[line.strip().strip("\"'")] = (OLD_PLACEHOLDER, False)
    return found


def _relocate(path: str, placeholder: bytes, prefix: bytes, is_binary: bool) -> None:
    """Replace the build prefix as conda does. In a binary file, NUL bytes fill each string up to its old length."""
    # With a shorter placeholder, a file would grow after its bytes were counted.
    if not len(prefix) <= len(placeholder) <= PATH_BYTES_MAX or b"\0" in placeholder:
        raise ValueError(f"its build prefix {placeholder[:80]!r} cannot be replaced")
    with open(path, "r+b") as file:
        if not is_binary:
            content = file.read().replace(placeholder, prefix)
            file.seek(0)
            file.write(content)
            file.truncate()
        elif os.fstat(file.fileno()).st_size:
            with mmap.mmap(file.fileno(), 0) as data:
                end = 0
                while (start := data.find(placeholder, end)) >= 0:
                    end = data.find(b"\0", start)
                    end = len(data) if end < 0 else end
                    data[start:end] = data[start:end].replace(placeholder, prefix).ljust(end - start, b"\0")
