"""Saves all files that a native run can change, and puts them back after a call of a chunk."""

import os
from stat import S_IMODE, S_ISDIR, S_ISLNK, S_ISREG

from . import JOURNAL

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

_TOPS = ("/", "/dev/shm")
_NOT_SAVED = ("/usr", "/proc", "/dev", "/dev/shm/.pins", JOURNAL)
_STAMP_BYTES = 24


def nameless_file() -> int:
    descriptor = os.open("/tmp/.nameless", os.O_RDWR | os.O_CREAT)
    os.remove("/tmp/.nameless")
    return descriptor


def entries(*paths: str) -> "Iterator[tuple[str, os.stat_result]]":
    """These and all below them, each folder first. A folder that is locked is opened."""
    for path in paths:
        if path in _NOT_SAVED:
            continue
        status = os.lstat(path)
        yield path, status
        if S_ISDIR(status.st_mode):
            if ~status.st_mode & 0o700:
                os.chmod(path, 0o700)
            yield from entries(*(f"{path.rstrip('/')}/{name}" for name in os.listdir(path)))


def content_of(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:
        return file.read()


class SavedFiles:
    """The contents lie in a file, because memory would slow down each fork."""

    def __init__(self, shim: "Any") -> None:
        self._shim = shim
        self._store = nameless_file()
        shim.forget_files()
        self.statuses = dict(entries(*_TOPS))
        self.links = {path: os.readlink(path) for path, status in self.statuses.items() if S_ISLNK(status.st_mode)}
        self._offsets: dict[str, int] = {}
        with open(self._store, "wb", closefd=False) as store:
            for path, status in self.statuses.items():
                if S_ISREG(status.st_mode):
                    self._offsets[path] = store.tell()
                    store.write(content_of(path))
        self._paths = os.fsencode("\0".join(self.statuses))
        self._stamps = self._stamps_now()

    def content(self, path: str) -> "bytes | None":
        if path not in self._offsets:
            return None
        return os.pread(self._store, self.statuses[path].st_size, self._offsets[path])

    def have_changed(self) -> bool:
        return self._stamps_now() != self._stamps

    def restore(self) -> None:
        present, stamps = dict(entries(*_TOPS)), self._stamps_now()
        kept = set()
        for place, (path, status) in enumerate(self.statuses.items()):
            stamp = slice(place * _STAMP_BYTES, (place + 1) * _STAMP_BYTES)
            is_folder = path in present and S_ISDIR(status.st_mode) and S_ISDIR(present[path].st_mode)
            if is_folder or (path in present and stamps[stamp] == self._stamps[stamp]):
                kept.add(path)
        for path, status in reversed(present.items()):
            if path not in kept:
                (os.rmdir if S_ISDIR(status.st_mode) else os.remove)(path)
        for path, status in self.statuses.items():
            if path not in kept:
                self._make(path, status)
            if S_ISDIR(status.st_mode):
                os.chmod(path, S_IMODE(status.st_mode))
        self._shim.forget_files()
        self._stamps = self._stamps_now()

    def _make(self, path: str, status: os.stat_result) -> None:
        if path in self.links:
            os.symlink(self.links[path], path)
        elif S_ISDIR(status.st_mode):
            os.mkdir(path)
        elif (content := self.content(path)) is not None:
            with open(path, "wb") as file:
                file.write(content)
            os.chmod(path, S_IMODE(status.st_mode))
            os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))

    def _stamps_now(self) -> bytes:
        return bytes(self._shim.stamps(self._paths, len(self.statuses)))
