"""Implements the `Folder` port on disk, with files of mode 0600 in directories of mode 0700."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from quorate.files.keys import read_secret
from quorate.files.operating_system import sync_folder
from quorate.files.private import create_private_file, make_private_folder, sync_descriptor, world_error, write_all

_UNFINISHED = ".new"  # the suffix of a file that is being written
_OPEN_AT_ONCE = 64


class DiskFolder:
    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self, name: str) -> bytes | None:
        """Return the content or None. A `.key` file is read with `read_secret`, which may raise UnreadableFile."""
        if name.endswith(".key") and os.path.lexists(self._path / name):
            return read_secret(self._path / name)
        try:
            return (self._path / name).read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise world_error(error, self._path / name, "reading") from None

    def write(self, files: Mapping[str, bytes]) -> None:
        paths = [(self._path / name, content) for name, content in files.items()]
        folders = {path.parent for path, _ in paths}
        try:
            for folder in folders:
                if not folder.exists():
                    make_private_folder(folder)
            for at in range(0, len(paths), _OPEN_AT_ONCE):
                _write_batch(paths[at : at + _OPEN_AT_ONCE])
            for folder in folders:
                sync_folder(folder)
        except OSError as error:
            raise world_error(error, self._path, "writing") from None

    def remove(self, name: str) -> None:
        path = self._path / name
        try:
            path.unlink(missing_ok=True)
            _unfinished(path).unlink(missing_ok=True)
        except OSError as error:
            raise world_error(error, path, "removing") from None
        if path.parent.suffix == ".p":
            with contextlib.suppress(OSError):  # a Merkle log has a `.p` directory for each partial tile of its hashes
                path.parent.rmdir()

    def sync(self, folder: str) -> None:
        try:
            sync_folder(self._path / folder)
        except FileNotFoundError:
            return
        except OSError as error:
            raise world_error(error, self._path / folder, "writing") from None

    def names(self, folder: str) -> list[str]:
        try:
            with os.scandir(self._path / folder) as found:
                return sorted(file.name for file in found if file.is_file() and not file.name.endswith(_UNFINISHED))
        except FileNotFoundError:
            return []
        except OSError as error:
            raise world_error(error, self._path / folder, "reading") from None


def _unfinished(path: Path) -> Path:
    return path.with_name(path.name + _UNFINISHED)


def _write_batch(files: Sequence[tuple[Path, bytes]]) -> None:
    """Write all files before syncing any, so that the file system can batch most of the work."""
    with contextlib.ExitStack() as opened:
        descriptors = []
        for path, content in files:
            _unfinished(path).unlink(missing_ok=True)
            descriptors.append(create_private_file(_unfinished(path)))
            opened.callback(os.close, descriptors[-1])
            write_all(descriptors[-1], content)
        for descriptor in descriptors:
            sync_descriptor(descriptor)
    for path, _ in files:
        _unfinished(path).replace(path)
