"""Caches compiled code on disk. Each file is authenticated ("sealed") with a MAC.

An artefact is native code that the engine loads without validation, so it is never accepted from another party. It must
have a valid keyed BLAKE3 over its kind (engine version, memory layout, machine), the module's digest and the code.
Otherwise it is removed, and the module is compiled again. The key belongs to the operator (a file of mode 0600) and
never reaches a worker.
"""

from __future__ import annotations

import contextlib
import hmac
import os
import stat
import weakref
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO

import blake3

from quorate.errors import WorldError
from quorate.execute.wasm.machine_code import MAC_BYTES
from quorate.files.user_cache import cache_folder
from quorate.model.units import MIB

KEY_BYTES = 32
ARTEFACT_BYTES_MAX = 512 * MIB
STORE_BYTES_MAX = 4096 * MIB
FILES_MAX = 4_096
_DOMAIN = b"quorate artefact v1"


def locate_user_store(name: str) -> Path:
    """Return the directory in which a command keeps the machine code store `name` and its MAC key."""
    return cache_folder() / name


def seal_file(key: bytes, kind: str, digest: bytes, file: IO[bytes]) -> None:
    """Append the MAC to a file that is open for reading and writing. The code before it can still be mapped."""
    file.flush()
    file.write(_mac(key, kind, digest, file.fileno(), file.seek(0, os.SEEK_END)))
    file.flush()


def open_sealed(key: bytes, kind: str, digest: bytes, path: Path) -> int | None:
    """Return a read-only descriptor of the file, or None if it is missing or its MAC does not match this kind and
    module. This reads the whole file, so call it in a thread if the file is large."""
    with contextlib.suppress(OSError), open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW), "rb") as file:
        descriptor = file.fileno()
        size = os.fstat(descriptor).st_size - MAC_BYTES
        if 0 <= size <= ARTEFACT_BYTES_MAX:
            mac = _mac(key, kind, digest, descriptor, size)
            return os.dup(descriptor) if hmac.compare_digest(mac, os.pread(descriptor, MAC_BYTES, size)) else None
    return None


def _mac(key: bytes, kind: str, digest: bytes, descriptor: int, size: int) -> bytes:
    if len(key) != KEY_BYTES:
        raise ValueError("an artefact key has 32 bytes")
    label = kind.encode()
    head = _DOMAIN + len(label).to_bytes(4, "little") + label + len(digest).to_bytes(4, "little") + digest
    mac = blake3.blake3(head, key=key)
    for offset in range(0, size, MIB):
        mac.update(os.pread(descriptor, min(MIB, size - offset), offset))
    return mac.digest()


class PreparedFiles:
    """The verified files of one program, as read-only descriptors by name. Garbage collection closes them."""

    def __init__(self, descriptors: Mapping[str, int]) -> None:
        self.descriptors = dict(descriptors)
        for descriptor in descriptors.values():
            weakref.finalize(self, os.close, descriptor)


class ArtefactStore:
    """A directory of sealed artefacts with mode 0700. If it is too large, the least recently used are evicted."""

    def __init__(self, folder: Path, key: bytes, bytes_max: int = STORE_BYTES_MAX) -> None:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        found = folder.lstat()
        if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.geteuid() or found.st_mode & 0o022:
            raise WorldError(
                f"{folder} must be a directory that only its owner can write to",
                field="artefacts",
                fix="run chmod 700 on the directory",
            )
        self.folder, self._key, self._bytes_max = folder, key, bytes_max

    def has(self, digest: bytes, kind: str) -> bool:
        """Return whether the artefact's file exists, without validating it."""
        return os.path.lexists(self._path(digest, kind))

    def open(self, digest: bytes, kind: str) -> int | None:
        """Return a descriptor of the sealed artefact of module `digest`, or None if there is no valid one."""
        if not self.has(digest, kind):
            return None
        descriptor = open_sealed(self._key, kind, digest, self._path(digest, kind))
        if descriptor is None:
            self.remove(digest, kind)
            return None
        with contextlib.suppress(OSError):
            os.utime(descriptor)
        return descriptor

    def read(self, digest: bytes, kind: str) -> bytes | None:
        """Like `open`, but return the bytes. Use it for small artefacts."""
        descriptor = self.open(digest, kind)
        if descriptor is None:
            return None
        with os.fdopen(descriptor, "rb") as file:
            return file.read()[:-MAC_BYTES]

    def write(self, digest: bytes, kind: str, artefact: bytes) -> bool:
        """Store `artefact`. If it is too large or the disk is full, just return False, since this is only a cache."""
        if not artefact or len(artefact) > min(ARTEFACT_BYTES_MAX, self._bytes_max):
            return False
        try:
            with self.draft() as file:
                file.write(artefact)
                self.keep(digest, kind, file)
        except OSError:
            return False
        return True

    @contextlib.contextmanager
    def draft(self) -> Iterator[IO[bytes]]:
        """Yield a temporary file to pass to `keep`. If a crash leaves it behind, it is evicted like an artefact."""
        import tempfile  # imported lazily, like shutil, so that read-only commands start faster

        with tempfile.NamedTemporaryFile(dir=self.folder, suffix=".draft", delete=False) as file:
            try:
                yield file
            finally:
                Path(file.name).unlink(missing_ok=True)

    def keep(self, digest: bytes, kind: str, draft: IO[bytes]) -> None:
        """Seal a draft and store it as the artefact of module `digest`. Raises OSError."""
        seal_file(self._key, kind, digest, draft)
        os.replace(draft.name, self._path(digest, kind))
        self._make_room()

    def remove(self, digest: bytes, kind: str) -> None:
        with contextlib.suppress(OSError):
            self._path(digest, kind).unlink()

    def _path(self, digest: bytes, kind: str) -> Path:
        return self.folder / f"{blake3.blake3(kind.encode()).hexdigest()[:16]}-{digest.hex()}.artefact"

    def _make_room(self) -> None:
        import shutil

        files = []
        for path in self.folder.iterdir():
            with contextlib.suppress(FileNotFoundError):  # other providers may share the directory
                files.append((path.lstat(), path))
        files.sort(key=lambda pair: pair[0].st_mtime_ns, reverse=True)
        # The store uses at most half of the available space, because a node with a full disk accepts no work.
        room = shutil.disk_usage(self.folder).free + sum(found.st_size for found, _ in files)
        total = 0
        for place, (found, path) in enumerate(files):
            total += found.st_size
            if total > min(self._bytes_max, room // 2) or place >= FILES_MAX:
                path.unlink(missing_ok=True)
