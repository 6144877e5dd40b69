"""The cache of unpacked container images. An unpacked image is called a root.

A root serves the jobs of one requester, and a provider deletes it once they stop coming. `TreeCache` writes it as a
draft, flushes it to disk and only then gives it its name, so a root that a kill or a power cut has interrupted is never
used.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import shutil
import tempfile
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path

import msgspec
from blake3 import blake3

from quorate.crypto.digests import digest
from quorate.errors import DiskFull, InvalidField
from quorate.execute.containers.archive import FIELD, require_unpacked_bytes, wrap_archive_errors
from quorate.execute.containers.task import (
    INLINE_UNPACKED_BYTES_MAX,
    UNPACKED_BYTES_PER_MS,
    ContainerTask,
    LargeImage,
)
from quorate.execute.native.data_sets import OpenedData
from quorate.execute.packages.cache import (
    DRAFT,
    LIMIT_VARIABLE,
    SEALED,
    SPARE_BYTES,
    CacheRecord,
    counted_bytes,
    in_thread,
    limit_bytes,
)
from quorate.execute.packages.idle_entries import IdleSweeper, delete_idle
from quorate.execute.packages.tree_cache import TreeCache
from quorate.execute.sandbox.command import JailHandles
from quorate.execute.sandbox.messages import ImageUnpacked, UnpackImage
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.execute.waiting import await_shielded
from quorate.execute.worker_jail import NOBODY, machine_name
from quorate.files.file_formatting import file_size
from quorate.files.user_notes import ProgressNote
from quorate.model.job_parts.dataset import block_count

ROOT, FACTS = "root", "image.json"
INPUTS_FOLDER = "data"
"""The directory beside the roots that has the decrypted inputs of running jobs."""
UNPACKING_S = 120
"""The base timeout for unpacking an image. A large image gets extra time in proportion to its size."""
UNATTENDED_MAX = 3
"""The most images whose unpacking goes on after their jobs have ended. Nobody pays for that work."""

log = logging.getLogger("quorate.node")


class ImageRoots:
    """A cache of unpacked images (roots) below `folder`, which several processes may share. Each image is unpacked
    once, and kept until `sweeper` finds it idle or other images need the space. `note` receives progress messages."""

    def __init__(self, folder: Path, supervisors: JailSupervisors) -> None:
        self.note: Callable[[str], None] = lambda line: None
        self._folder = folder
        self._cache = _open_cache(folder)
        self.cache_folder = self._cache.folder
        self._supervisors = supervisors
        self._unpacking_large = asyncio.Lock()
        self._unattended: set[asyncio.Task[contextlib.ExitStack]] = set()
        self.sweeper = IdleSweeper(self._cache, prefix="")

    async def close(self) -> None:
        """Stop all work in the background. The finished roots stay, unless the `sweeper` was started."""
        running = list(self._unattended)
        for work in running:
            if not work.cancelling():  # a second cancel would interrupt the wait for its process
                work.cancel()
        await asyncio.gather(*running, return_exceptions=True)
        await self.sweeper.close()

    async def forget(self, task: ContainerTask) -> None:
        """Delete the roots that any version of the entry has made from the task's image."""
        for entry in list(self._cache.folder.glob(f"*-{_name_image(task)}")):
            await in_thread(partial(self._cache.discard, entry.name))

    @contextlib.asynccontextmanager
    async def root_of(self, task: ContainerTask) -> AsyncIterator[tuple[Path, ImageUnpacked]]:
        """Yield the task's unpacked image, protected from eviction meanwhile. Raise a UserError or a WorldError."""
        name = _name_entry(task)
        entry = self._cache.folder / name
        with contextlib.ExitStack() as held:
            if not await in_thread(partial(self._hold, name, held)):
                held.push(await self._make_beyond_job(name, task))
            if task.image_set and not (entry / _name_proof(task)).exists():
                # The program that names a large image is public. So a data set gives access to the root only once it
                # has proved to contain that image.
                await _read_large_image(task, lambda blocks: None)
                (entry / _name_proof(task)).touch()
            with self._cache.guard(name):
                yield entry / ROOT, _read_facts(entry)

    def _hold(self, name: str, held: contextlib.ExitStack) -> bool:
        """Return whether the root exists and is complete. If so, protect it until `held` is closed."""
        with contextlib.ExitStack() as attempt:
            if not self._cache.hold(name, attempt):
                return False
            with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):
                _read_facts(self._cache.folder / name)
                held.push(attempt.pop_all())
                return True
        self._cache.discard(name)
        return False

    async def _make_beyond_job(self, name: str, task: ContainerTask) -> contextlib.ExitStack:
        """Make the root, and return the hold on it. Unpacking that has begun goes on if the caller is cancelled.

        A vote ends soon after enough providers agree. A provider that had to unpack the image first would otherwise
        lose that work each time, and never again take part in a vote on this image.
        """
        has_begun = asyncio.Event()
        making = asyncio.create_task(self._make_in_turn(name, task, has_begun))
        try:
            return await await_shielded(making)
        except asyncio.CancelledError:
            if not has_begun.is_set() or len(self._unattended) >= UNATTENDED_MAX:
                making.cancel()
            self._unattended.add(making)
            making.add_done_callback(self._finish_unattended)
            raise

    def _finish_unattended(self, making: asyncio.Task[contextlib.ExitStack]) -> None:
        self._unattended.remove(making)
        if making.cancelled():
            return
        if error := making.exception():
            log.info("the image of a job that has ended was not unpacked: %s", type(error).__name__)
        else:
            making.result().close()

    async def _make_in_turn(self, name: str, task: ContainerTask, has_begun: asyncio.Event) -> contextlib.ExitStack:
        with contextlib.ExitStack() as held:
            async with self._unpacking_large if task.image_set else contextlib.nullcontext():
                await self._make(name, held, task, has_begun)
            await in_thread(self._evict)  # a small image is unpacked even if no space could be reserved for it
            return held.pop_all()

    def _evict(self) -> None:
        """Delete abandoned drafts, and then the least recently used roots until the cache is within its limit. Whatever
        is in use stays."""
        records = self._cache.records()
        for name in [name for name in records if name.endswith(DRAFT)]:
            self._cache.evict(name)
            del records[name]  # a draft that is being written makes its own room
        for name in list(records):
            if counted_bytes(records.values()) > limit_bytes() and self._cache.evict(name):
                del records[name]

    async def _make(self, name: str, held: contextlib.ExitStack, task: ContainerTask, has_begun: asyncio.Event) -> None:
        async def fill(draft: Path) -> CacheRecord:
            has_begun.set()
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
        order = UnpackImage(task.module, room_bytes, task.is_pinned, task.version, task.processor)
        async with asyncio.timeout(UNPACKING_S):
            return await self._supervisors.ask(draft / ROOT, order, ImageUnpacked)

    async def _unpack_large(self, draft: Path, task: ContainerTask) -> ImageUnpacked:
        image = _describe_large_image(task)
        size_bytes = task.workspace.data[-1].size_bytes
        require_unpacked_bytes(max(size_bytes, image.disk_bytes))
        self.note(ProgressNote(f"unpacking the image ({file_size(image.disk_bytes)}), once"))
        await self._cache.reserve(draft, CacheRecord(max(size_bytes, image.disk_bytes)), "the image")
        with tempfile.TemporaryFile(dir=draft) as archive:
            await _read_large_image(task, archive.write)
            archive.flush()
            (draft / _name_proof(task)).touch()
            # the archive now takes space too
            await self._cache.reserve(draft, CacheRecord(image.disk_bytes), "the image")
            handles = JailHandles(inputs=archive.fileno())
            version = max(2, task.version)
            order = UnpackImage(b"", image.disk_bytes, version=version, processor=task.processor, handles=handles)
            async with asyncio.timeout(UNPACKING_S + (size_bytes + image.disk_bytes) / UNPACKED_BYTES_PER_MS / 1000):
                return await self._supervisors.ask(draft / ROOT, order, ImageUnpacked)


def delete_roots(folder: Path) -> None:
    """Delete the roots below `folder` that are not in use, and the decrypted inputs that a killed process has left
    beside them. An interruption leaves no partial root under its name."""
    cache = _open_cache(folder)
    OpenedData(cache.folder / INPUTS_FOLDER).sweep()
    delete_idle(cache, prefix="")


def _open_cache(folder: Path) -> TreeCache:
    return TreeCache(folder / "roots")


def _read_facts(entry: Path) -> ImageUnpacked:
    return msgspec.json.decode((entry / FACTS).read_bytes(), type=ImageUnpacked)


def _name_entry(task: ContainerTask) -> str:
    """Return the cache key of a task's root. In version 3, one archive may have images for several processors."""
    form = {1: "pinned" if task.is_pinned else "plain", 2: "revised", 3: f"v3_{machine_name()}"}[task.version]
    return f"{SEALED}{form}-{_name_image(task)}"


def _name_image(task: ContainerTask) -> str:
    """Return a name for the task's image, which differs by requester. A job without a data set must never get the name
    of a large image, because it would then reach that root without a proof."""
    return digest("large image root" if task.image_set else "image root", task.requester, task.digest).hex()


def _name_proof(task: ContainerTask) -> str:
    """Return the name of the file which records that the task's data set contains the image of a root. It covers the
    set's key and chunks, which the provider has fetched and checked for this job."""
    data = task.workspace.data[-1]
    return f"proof-{digest('image data set', msgspec.msgpack.encode((data.key, data.chunks))).hex()}"


@wrap_archive_errors()
def _describe_large_image(task: ContainerTask) -> LargeImage:
    return msgspec.json.decode(task.module, type=LargeImage)


async def _read_large_image(task: ContainerTask, write: Callable[[bytes], object]) -> None:
    """Pass the content of the image's data set to `write`. Raise InvalidField unless it is what the job names."""
    assert task.blocks is not None
    hasher = blake3()
    position = 0
    while position < task.workspace.data[-1].size_bytes:
        blocks = await task.blocks(len(task.workspace.data) - 1, block_count(position))
        await in_thread(partial(hasher.update, blocks))
        await in_thread(partial(write, blocks))
        position += len(blocks)
    if hasher.digest() != _describe_large_image(task).digest:
        message = "the image is not the one that the job names, so it has changed since it was checked"
        raise InvalidField(message, field=FIELD, fix="wait until nothing writes to it, then try again")
