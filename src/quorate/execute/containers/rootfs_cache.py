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
from quorate.execute.sandbox.messages import ImageUnpacked, UnpackImage
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.execute.worker_jail import NOBODY
from quorate.model.units import MIB, Digest

KEPT_BYTES_MAX = 4 * UNPACKED_BYTES_MAX
SPARE_BYTES = 128 * MIB
"""This much of the disk stays free for the rest of the node."""
UNPACKING_S_MAX = 120


class ImageRoots:
    def __init__(self, folder: Path, supervisors: JailSupervisors, bytes_max: int = KEPT_BYTES_MAX) -> None:
        self._folder = folder
        self._supervisors = supervisors
        self._bytes_max = bytes_max
        self._images: OrderedDict[Path, ImageUnpacked] = OrderedDict()
        self._users: Counter[Path] = Counter()
        self._unpacking = asyncio.Lock()

    async def clear(self) -> None:
        self._images.clear()
        await _remove(self._folder)

    @contextlib.asynccontextmanager
    async def root_of(
        self, digest: Digest, archive: bytes, *, is_pinned: bool = False
    ) -> AsyncIterator[tuple[Path, str]]:
        """The folder of an image, and the working folder in it. It is not removed while the block lasts."""
        root = self._folder / (digest.hex() + ("-pinned" if is_pinned else ""))
        if root not in self._images:
            async with self._unpacking:
                self._images[root] = self._images.get(root) or await self._unpack(root, archive, is_pinned=is_pinned)
        self._images.move_to_end(root)
        self._users[root] += 1
        try:
            yield root, self._images[root].working_folder
        finally:
            self._users -= Counter([root])

    async def _unpack(self, root: Path, archive: bytes, *, is_pinned: bool) -> ImageUnpacked:
        self._folder.mkdir(mode=0o700, exist_ok=True)
        await self._make_room()
        try:
            root.mkdir()
            if os.geteuid() == 0:
                os.chown(root, NOBODY, NOBODY)
            async with asyncio.timeout(UNPACKING_S_MAX):
                order = UnpackImage(archive, self._room_bytes(), is_pinned)
                return await self._supervisors.ask(root, order, ImageUnpacked)
        except BaseException:
            await _remove(root)
            raise

    async def _make_room(self) -> None:
        """Removes the images that were unused for longest, until the largest possible one would fit."""
        for root in tuple(self._images):
            if root not in self._users and self._room_bytes() < UNPACKED_BYTES_MAX:
                del self._images[root]
                await _remove(root)

    def _room_bytes(self) -> int:
        free_bytes = shutil.disk_usage(self._folder).free - SPARE_BYTES
        return max(0, min(free_bytes, self._bytes_max - sum(image.disk_bytes for image in self._images.values())))


async def _remove(folder: Path) -> None:
    await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)
