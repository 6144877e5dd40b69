"""The cache of unpacked container images. An unpacked image is called a root."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import tempfile
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path
from typing import IO

import msgspec

from quorate.crypto.digests import digest, stream_digest
from quorate.errors import DiskFull, InvalidField
from quorate.execute.containers.archive import FIELD, require_unpacked_bytes, wrap_archive_errors
from quorate.execute.containers.task import (
    INLINE_UNPACKED_BYTES_MAX,
    UNPACKED_BYTES_PER_MS,
    ContainerTask,
    LargeImage,
)
from quorate.execute.packages.cache import LIMIT_VARIABLE, SPARE_BYTES, CacheRecord, in_thread
from quorate.execute.packages.tree_cache import TreeCache
from quorate.execute.sandbox.command import JailHandles
from quorate.execute.sandbox.messages import ImageUnpacked, UnpackImage
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.execute.worker_jail import NOBODY
from quorate.files.file_formatting import file_size
from quorate.files.user_notes import ProgressNote
from quorate.model.job_parts.dataset import block_count

ROOT, FACTS = "root", "image.json"
UNPACKING_S = 120
"""The base timeout for unpacking an image. A large image gets extra time in proportion to its size."""


class ImageRoots:
    """A cache of unpacked images (roots) below `folder`, which several processes may share. Each image is unpacked
    once, and kept until other images need the space. `note` receives progress messages about slow unpacking."""

    def __init__(self, folder: Path, supervisors: JailSupervisors) -> None:
        self.note: Callable[[str], None] = lambda line: None
        self._folder = folder
        self._cache = TreeCache(folder / "roots")
        self._supervisors = supervisors
        self._unpacking_large = asyncio.Lock()

    async def clear(self) -> None:
        await asyncio.to_thread(shutil.rmtree, self._folder, ignore_errors=True)

    @contextlib.asynccontextmanager
    async def root_of(self, task: ContainerTask) -> AsyncIterator[tuple[Path, ImageUnpacked]]:
        """Yield the task's unpacked image, protected from eviction meanwhile. Raise a UserError or a WorldError."""
        name = _name_entry(task)
        with contextlib.ExitStack() as held:
            if not await in_thread(partial(self._cache.hold, name, held)):
                async with self._unpacking_large if task.image_set else contextlib.nullcontext():
                    await self._make(name, held, task)
            entry = self._cache.folder / name
            with self._cache.guard(name):
                yield entry / ROOT, msgspec.json.decode((entry / FACTS).read_bytes(), type=ImageUnpacked)

    async def _make(self, name: str, held: contextlib.ExitStack, task: ContainerTask) -> None:
        async def fill(draft: Path) -> CacheRecord:
            (draft / ROOT).mkdir()
            if os.geteuid() == 0:
                os.chown(draft / ROOT, NOBODY, NOBODY)
            unpacked = await (self._unpack_large if task.image_set else self._unpack_inline)(draft, task)
            (draft / FACTS).write_bytes(msgspec.json.encode(unpacked))
            return CacheRecord(unpacked.disk_bytes)

        try:
            await self._cache.make(name, held, fill)
        except DiskFull:
            fix = f"free some disk space in {self._folder}, or increase {LIMIT_VARIABLE}"
            raise DiskFull("there is no room to unpack the image", field=FIELD, fix=fix) from None

    async def _unpack_inline(self, draft: Path, task: ContainerTask) -> ImageUnpacked:
        with contextlib.suppress(DiskFull):  # the real size is not known yet, and may still fit
            await self._cache.reserve(draft, CacheRecord(INLINE_UNPACKED_BYTES_MAX), "the image")
        room_bytes = min(INLINE_UNPACKED_BYTES_MAX, max(0, shutil.disk_usage(draft).free - SPARE_BYTES))
        order = UnpackImage(task.module, room_bytes, task.is_pinned, task.version)
        async with asyncio.timeout(UNPACKING_S):
            return await self._supervisors.ask(draft / ROOT, order, ImageUnpacked)

    async def _unpack_large(self, draft: Path, task: ContainerTask) -> ImageUnpacked:
        with wrap_archive_errors():
            image = msgspec.json.decode(task.module, type=LargeImage)
        size_bytes = task.workspace.data[-1].size_bytes
        require_unpacked_bytes(max(size_bytes, image.disk_bytes))
        self.note(ProgressNote(f"unpacking the image ({file_size(image.disk_bytes)}), once"))
        await self._cache.reserve(draft, CacheRecord(max(size_bytes, image.disk_bytes)), "the image")
        with tempfile.TemporaryFile(dir=draft) as archive:
            await _copy_data_set(task, archive)
            if await in_thread(partial(stream_digest, archive)) != image.digest:
                message = "the image is not the one that the job names, so it has changed since it was checked"
                raise InvalidField(message, field=FIELD, fix="wait until nothing writes to it, then try again")
            # the archive now takes space too
            await self._cache.reserve(draft, CacheRecord(image.disk_bytes), "the image")
            handles = JailHandles(inputs=archive.fileno())
            order = UnpackImage(b"", image.disk_bytes, version=max(2, task.version), handles=handles)
            async with asyncio.timeout(UNPACKING_S + (size_bytes + image.disk_bytes) / UNPACKED_BYTES_PER_MS / 1000):
                return await self._supervisors.ask(draft / ROOT, order, ImageUnpacked)


def _name_entry(task: ContainerTask) -> str:
    """Return the cache key of a task's image. Anyone can copy the program that describes another user's large image, so
    the name also covers the data set's key and chunks, which the provider has fetched and checked for this job."""
    sets = msgspec.msgpack.encode([(data.key, data.chunks) for data in filter(None, [task.image_set])])
    form = {1: "pinned" if task.is_pinned else "plain", 2: "revised", 3: "v3"}[task.version]
    return f"{form}-{digest('image root', task.digest, sets).hex()}"


async def _copy_data_set(task: ContainerTask, target: IO[bytes]) -> None:
    assert task.blocks is not None
    while target.tell() < task.workspace.data[-1].size_bytes:
        blocks = await task.blocks(len(task.workspace.data) - 1, block_count(target.tell()))
        await in_thread(partial(target.write, blocks))
