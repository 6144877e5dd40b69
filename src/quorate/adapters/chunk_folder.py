"""Stores the encrypted chunks of data sets as files named `<data set digest>/<chunk number>`.

Chunks are kept apart from blobs, and each data set has its own directory. Removing a data set therefore never affects
another data set or a job, whichever digests its sender listed.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from quorate.files.free_space import measure_free_bytes
from quorate.files.operating_system import sync_folder
from quorate.files.private import make_private_folder, open_private_replacement, world_error
from quorate.model.units import Digest

_UNFINISHED = "unfinished"  # the temporary file name of a chunk that is being written


class ChunkFolder:
    """Implements `Chunks`, and leaves `free_bytes_min` of the disk free for other data."""

    def __init__(self, folder: Path, bytes_max: int, free_bytes_min: int) -> None:
        self.bytes_max = bytes_max
        self._folder = folder
        self._free_bytes_min = free_bytes_min

    def free_bytes(self) -> int:
        with self._map_errors("measuring"):
            return measure_free_bytes(self._folder) - self._free_bytes_min

    def numbers(self, data: Digest) -> set[int]:
        with self._map_errors("reading"), contextlib.suppress(FileNotFoundError):
            return {int(name) for name in os.listdir(self._folder / data.hex()) if name.isdecimal()}
        return set()

    def read(self, data: Digest, number: int, offset: int, size: int) -> bytes | None:
        try:
            with open(f"{self._folder}/{data.hex()}/{number}", "rb", buffering=0) as file:
                return os.pread(file.fileno(), size, offset)
        except OSError:
            return None

    def put(self, data: Digest, number: int, chunk: bytes) -> None:
        folder = self._folder / data.hex()
        with self._map_errors("writing"):
            make_private_folder(folder)
            with open_private_replacement(folder / str(number), draft=folder / _UNFINISHED) as file:
                file.write(chunk)

    def move(self, source: Digest, target: Digest) -> None:
        folder = self._folder / target.hex()
        with self._map_errors("writing"):
            make_private_folder(folder)
            for number in self.numbers(source):
                os.replace(self._folder / source.hex() / str(number), folder / str(number))
            sync_folder(folder)

    def drop_cached(self, data: Digest, number: int) -> None:
        if hasattr(os, "posix_fadvise"):
            with contextlib.suppress(OSError), open(f"{self._folder}/{data.hex()}/{number}", "rb", buffering=0) as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def discard(self, data: Digest, number: int) -> None:
        with self._map_errors("removing"):
            (self._folder / data.hex() / str(number)).unlink(missing_ok=True)

    def remove(self, data: Digest) -> None:
        with self._map_errors("removing"), contextlib.suppress(FileNotFoundError):
            shutil.rmtree(self._folder / data.hex())
            sync_folder(self._folder)

    @contextlib.contextmanager
    def _map_errors(self, doing: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise world_error(error, self._folder, f"{doing} under") from None
