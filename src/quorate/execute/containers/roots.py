"""The unpacked images of a provider. Each lies in a folder named by the digest of its archive.

They last as long as the process: after a crash or a power cut, nobody could tell whether a folder is whole.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator
from pathlib import Path

from quorate.execute.containers.archive import UNPACKED_BYTES_MAX
from quorate.execute.jail import NOBODY
from quorate.execute.sandbox.messages import ImageUnpacked, UnpackImage
from quorate.execute.sandbox.wardens import Wardens
from quorate.model.units import MIB, Digest

KEPT_BYTES_MAX = 4 * UNPACKED_BYTES_MAX
SPARE_BYTES = 128 * MIB
"""This much of the disk stays free for the rest of the node."""
UNPACKING_S_MAX = 120


class ImageRoots:
    def __init__(self, folder: Path, wardens: Wardens, bytes_max: int = KEPT_BYTES_MAX) -> None:
        self._folder = folder
        self._wardens = wardens
        self._bytes_max = bytes_max
        self._sizes: OrderedDict[Digest, int] = OrderedDict()
        self._users: Counter[Digest] = Counter()
        self._unpacking = asyncio.Lock()

    async def clear(self) -> None:
        self._sizes.clear()
        await _remove(self._folder)

    @contextlib.asynccontextmanager
    async def root_of(self, digest: Digest, archive: bytes) -> AsyncIterator[Path]:
        """The folder of an image. It is not removed while the block lasts."""
        if digest not in self._sizes:
            async with self._unpacking:
                self._sizes[digest] = self._sizes.get(digest) or await self._unpack(digest, archive)
        self._sizes.move_to_end(digest)
        self._users[digest] += 1
        try:
            yield self._folder / digest.hex()
        finally:
            self._users -= Counter([digest])

    async def _unpack(self, digest: Digest, archive: bytes) -> int:
        self._folder.mkdir(mode=0o700, exist_ok=True)
        await self._make_room()
        root = self._folder / digest.hex()
        try:
            root.mkdir()
            if os.geteuid() == 0:
                os.chown(root, NOBODY, NOBODY)
            async with asyncio.timeout(UNPACKING_S_MAX):
                order = UnpackImage(archive, self._room_bytes())
                return (await self._wardens.ask(root, order, ImageUnpacked)).disk_bytes
        except BaseException:
            await _remove(root)
            raise

    async def _make_room(self) -> None:
        """Removes the images that were unused for longest, until the largest possible one would fit."""
        for digest in tuple(self._sizes):
            if digest not in self._users and self._room_bytes() < UNPACKED_BYTES_MAX:
                del self._sizes[digest]
                await _remove(self._folder / digest.hex())

    def _room_bytes(self) -> int:
        free_bytes = shutil.disk_usage(self._folder).free - SPARE_BYTES
        return max(0, min(free_bytes, self._bytes_max - sum(self._sizes.values())))


async def _remove(folder: Path) -> None:
    await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)
