"""Disks on virtual time: a save takes a while, saves keep their order, and a crash takes what was not synced.

Of the saves under way any first part may have reached the disk without being acknowledged. A file that was being
downloaded may be cut short.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from random import Random

from tests.support.fakes.memory_blobs import MemoryBlobs
from tests.support.fakes.memory_store import MemoryStore
from tests.world.simulation.weather import Weather

from quorate.adapters.blobs import BLOB_KIND, ROW_BLOB_BYTES_MAX, check_blob, check_digest, check_range
from quorate.adapters.storage import check_rows
from quorate.crypto.digests import blob_digest
from quorate.errors import WorldError
from quorate.model.units import Digest
from quorate.ports import Row

Seen = Callable[[Row], None]
"""Is told of each row once it is durable, acknowledged or not."""
_Save = tuple[tuple[Row, ...], "asyncio.Future[None]"]


class SyncedStore(MemoryStore):
    """The `Store` port. Saves that wait together share one sync."""

    def __init__(self, weather: Weather, dice: Random, seen: Seen) -> None:
        super().__init__()
        self._weather = weather
        self._dice = dice
        self._seen = seen
        self._waiting: list[_Save] = []
        self._syncing: list[_Save] = []

    async def save(self, rows: Sequence[Row]) -> None:
        self._refuse_closed()
        rows = tuple(rows)
        check_rows(rows)
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append((rows, done))
        if not self._syncing:
            self._sync()
        await done

    def apply(self, rows: Iterable[Row]) -> None:
        rows = tuple(rows)
        super().apply(rows)
        for row in rows:
            self._seen(row)

    def _sync(self) -> None:
        self._syncing, self._waiting = self._waiting, []
        took_ms = self._dice.randint(self._weather.save_ms_min, self._weather.save_ms_max)
        if self._dice.randrange(1000) < self._weather.slow_save_per_mille:
            took_ms += self._weather.slow_save_ms
        asyncio.get_running_loop().call_later(took_ms / 1000, self._synced)

    def _synced(self) -> None:
        synced, self._syncing = self._syncing, []
        for rows, done in synced:
            self.apply(rows)
            if not done.done():
                done.set_result(None)
        if self._waiting:
            self._sync()

    async def close(self) -> None:
        """What was asked for is finished first."""
        while not self._closed and (under_way := self._waiting or self._syncing):
            await asyncio.wait([done for _, done in under_way])
        self._closed = True

    def crash(self) -> SyncedStore:
        """The store as the next start finds it. This one is gone."""
        survivor = SyncedStore(self._weather, self._dice, self._seen)
        survivor._kinds = self._kinds
        under_way = self._syncing + self._waiting
        for rows, _ in under_way[: self._dice.randint(0, len(under_way))]:
            survivor.apply(rows)
        self._syncing, self._waiting, self._kinds, self._closed = [], [], {}, True
        return survivor


class SyncedBlobs(MemoryBlobs):
    """The `Blobs` and `Downloads` ports, as the files of a node keep them: small blobs are rows of its store."""

    row_bytes_max = ROW_BLOB_BYTES_MAX

    def __init__(self, rows: SyncedStore) -> None:
        super().__init__()
        self._rows = rows

    async def put_many(self, blobs: Sequence[bytes]) -> list[Digest]:
        self._refuse_closed()
        for data in blobs:
            check_blob(data, self._bytes_max)
        found = [blob_digest(data) for data in blobs]
        pairs = list(zip(found, blobs, strict=True))
        small = [Row(BLOB_KIND, digest, data) for digest, data in pairs if len(data) <= self.row_bytes_max]
        if len(small) < len(pairs):
            await asyncio.sleep(self._rows._weather.save_ms_max / 1000)
            self._blobs.update((digest, data) for digest, data in pairs if len(data) > self.row_bytes_max)
        if small:
            await self._rows.save(small)
        return found

    async def get(self, digest: Digest) -> bytes | None:
        check_digest(digest)
        data = self._rows.load(BLOB_KIND, digest)
        return await super().get(digest) if data is None else data

    def small(self, digest: Digest) -> bytes | None:
        check_digest(digest)
        return self._rows.load(BLOB_KIND, digest)

    async def has(self, digest: Digest) -> bool:
        return self.small(digest) is not None or await super().has(digest)

    async def read_range(self, digest: Digest, offset: int, size: int) -> bytes | None:
        size = check_range(digest, offset, size)
        data = self._rows.load(BLOB_KIND, digest)
        return await super().read_range(digest, offset, size) if data is None else data[offset : offset + size]

    async def remove(self, *digests: Digest) -> None:
        await super().remove(*digests)
        await self._rows.save([Row(BLOB_KIND, digest, None) for digest in digests])

    def _refuse_closed(self) -> None:
        if self._rows._closed:
            raise WorldError("the disk is gone", field="store")

    def crash(self, rows: SyncedStore, dice: Random) -> SyncedBlobs:
        """The files as the next start finds them: a download may have lost its end."""
        survivor = SyncedBlobs(rows)
        survivor._blobs = self._blobs
        survivor._partial = {digest: data[: dice.randint(0, len(data))] for digest, data in self._partial.items()}
        return survivor


class MemoryChunks:
    """The `Chunks` port. `disk_bytes` is the room that others leave on the disk."""

    def __init__(self) -> None:
        self.bytes_max = self.disk_bytes = 1 << 30
        self.files: dict[tuple[Digest, int], bytes] = {}
        self.on_read: Callable[[int, bytes], None] = lambda number, part: None

    def free_bytes(self) -> int:
        return self.disk_bytes - sum(map(len, self.files.values()))

    def numbers(self, data: Digest) -> set[int]:
        return {number for of, number in self.files if of == data}

    def read(self, data: Digest, number: int, offset: int, size: int) -> bytes | None:
        if (data, number) not in self.files:
            return None
        part = self.files[data, number][offset : offset + size]
        self.on_read(number, part)
        return part

    def put(self, data: Digest, number: int, chunk: bytes) -> None:
        self.files[data, number] = chunk

    def move(self, source: Digest, target: Digest) -> None:
        for number in self.numbers(source):
            self.files[target, number] = self.files.pop((source, number))

    def drop_cached(self, data: Digest, number: int) -> None:
        """This disk has no cache."""

    def discard(self, data: Digest, number: int) -> None:
        self.files.pop((data, number), None)

    def remove(self, data: Digest) -> None:
        for number in self.numbers(data):
            self.discard(data, number)


class Disk:
    """What a machine keeps across its lives: `store` and `blobs` for the node that runs now."""

    def __init__(self, weather: Weather, dice: Random, seen: Seen) -> None:
        self._dice = dice
        self.store = SyncedStore(weather, dice, seen)
        self.blobs = SyncedBlobs(self.store)
        self.chunks = MemoryChunks()

    def crash(self) -> None:
        self.store = self.store.crash()
        self.blobs = self.blobs.crash(self.store, self._dice)
