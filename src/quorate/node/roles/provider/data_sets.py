"""Fetches the data sets of a provider's job, and decrypts their blocks while the guest reads them.

A provider fetches only from the requester's node, because a request reveals the set's address. It verifies that every
chunk has the right digest and decrypts before the guest starts, so that no run is wasted on unreadable data.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import NamedTuple
from weakref import WeakValueDictionary

from quorate.crypto.data_sealing import DataCipher, chunk_list, use_of
from quorate.crypto.digests import blob_digest, value_digest
from quorate.errors import BadSeal, DiskFull, QuorateError, QuotaReached, WorldError
from quorate.execute.engine import BlockSource
from quorate.execute.kinds import kind_of
from quorate.model.job_parts.dataset import (
    CHUNK_BLOCKS,
    SEALED_BLOCK_BYTES,
    SEALED_CHUNK_BYTES,
    DataSet,
    DataUse,
    block_count,
    sealed_chunk_bytes,
)
from quorate.model.program import Program
from quorate.model.units import Digest, NodeId
from quorate.node.node import Node
from quorate.node.organisation_caps import OrganisationCaps
from quorate.node.transfers.bandwidth import Bandwidth, pay
from quorate.node.transfers.range_requests import PAUSE_S, PLACES, DownloadPlaces

RANGE_BYTES = 4 * SEALED_BLOCK_BYTES
ABSENCE_S_MAX = 300
"""How long a provider waits for a node that does not respond. That is enough for a restart."""
COPIES_MAX = 2
"""The number of attempts to fetch a chunk that arrives with the wrong digest."""


class DataUnavailable(Exception):
    """This provider cannot read a data set. The message is sent as its refusal, so it must not name a local file."""


class WantedSet(NamedTuple):
    """A data set to fetch for one job. `is_wanted` returns whether the job still needs it, and `cap` limits the
    bandwidth. The requester's node fetches the large files of a result in the same way, but without a `cipher`."""

    use: DataUse
    address: Digest
    chunks: tuple[Digest, ...]
    cipher: DataCipher | None
    source: NodeId
    is_wanted: Callable[[], bool]
    cap: Bandwidth | None = None
    absence_s: float = ABSENCE_S_MAX  # how long the download of one range is retried
    is_new: bool = False
    is_transient: bool = False  # no later job will read the set


def wanted_set(data: DataSet, source: NodeId, is_wanted: Callable[[], bool], cap: Bandwidth | None = None) -> WantedSet:
    listed, cipher = chunk_list(data), DataCipher(data.key, data.size_bytes)
    return WantedSet(use_of(listed), value_digest(listed), data.chunks, cipher, source, is_wanted, cap)


class MemberData:
    """Fetches and reads a provider's data sets, with at most `PLACES` chunks in memory. Raises DataUnavailable."""

    def __init__(self, node: Node) -> None:
        self._store = node.data
        self._caps = node.part(OrganisationCaps)
        self._fetcher, self._ranges = node.fetcher, node.fetcher.ranges
        self._places = DownloadPlaces(PLACES)
        self._fetching: WeakValueDictionary[tuple[Digest, NodeId], asyncio.Lock] = WeakValueDictionary()

    async def fetch(self, wanted: WantedSet, damaged: int | None = None) -> WantedSet:
        """Fetch the chunks that are missing or `damaged`. Return `wanted` with `is_new` set if all were missing.
        Fetches of the same set are serialized, so each chunk is downloaded once."""
        data = wanted.use.digest
        try:
            async with self._fetching.setdefault((data, wanted.source), asyncio.Lock()):
                if damaged is not None:
                    await self._store.is_sound(data, damaged, wanted.chunks[damaged])
                await self._store.expect(
                    wanted.use, self._caps.share_of(wanted.source), is_transient=wanted.is_transient
                )
                missing = self._store.missing(wanted.use)
                reserve = partial(self._places.of, wanted.source)
                make = partial(self._intact_chunk, wanted)
                await self._store.put_each(data, missing, make, reserve, partial(self._needs_parallel_chunks, wanted))
                return wanted._replace(is_new=len(missing) == len(wanted.chunks))
        except QuotaReached as error:
            raise DataUnavailable(error.message) from None
        except DiskFull:
            raise DataUnavailable(f"disk full: no room for a data set of {wanted.use.size_bytes:,} bytes") from None
        except WorldError:
            raise DataUnavailable("the provider's disk cannot store a data set") from None

    def _needs_parallel_chunks(self, wanted: WantedSet) -> bool:
        """Return whether the link would run empty between two chunks. A slow or capped link gets one at a time."""
        return self._ranges.is_very_fast(wanted.source) and not (wanted.cap or self._fetcher.line)

    async def fetch_chunk(self, wanted: WantedSet, number: int) -> None:
        """Fetch, check and store one chunk of a set that the store expects. Also raise DiskFull and WorldError."""
        async with self._places.of(wanted.source):
            await self._store.put(wanted.use.digest, number, await self._intact_chunk(wanted, number))

    def source_for(self, sets: tuple[WantedSet, ...], program: Program) -> BlockSource:
        """Return a block reader. An engine that copies all data up front gets whole chunks, to save thread switches."""
        return partial(self.block, sets, count=CHUNK_BLOCKS if kind_of(program).copies_data else 1)

    async def block(self, sets: tuple[WantedSet, ...], place: int, block: int, count: int = 1) -> bytes:
        """Return the plaintext of `count` blocks of `sets[place]`, or fewer at the end of a chunk. Fetch the chunk
        again if the stored copy is corrupt."""
        wanted, number = sets[place], block // CHUNK_BLOCKS
        try:
            return await asyncio.to_thread(self._decrypt_blocks, wanted, block, count)
        except BadSeal:
            await self.fetch(wanted, number)
        try:
            return await asyncio.to_thread(self._decrypt_blocks, wanted, block, count)
        except BadSeal:
            raise DataUnavailable(f"the provider's disk damages chunk {number} of a data set") from None

    def _decrypt_blocks(self, wanted: WantedSet, first: int, count: int) -> bytes:
        assert wanted.cipher is not None
        number, place = divmod(first, CHUNK_BLOCKS)
        end = min(first + count, (number + 1) * CHUNK_BLOCKS, max(first + 1, block_count(wanted.use.size_bytes)))
        size = (end - first) * SEALED_BLOCK_BYTES
        sealed = memoryview(self._store.chunks.read(wanted.use.digest, number, place * SEALED_BLOCK_BYTES, size) or b"")
        if wanted.is_new and count == CHUNK_BLOCKS:
            # Free the page cache for the plaintext copy. A set that a second job uses stays cached.
            self._store.chunks.drop_cached(wanted.use.digest, number)
        return b"".join(
            wanted.cipher.open_block(block, sealed[at : at + SEALED_BLOCK_BYTES])
            for block, at in enumerate(range(0, size, SEALED_BLOCK_BYTES), first)
        )

    async def _intact_chunk(self, wanted: WantedSet, number: int) -> bytes:
        size = sealed_chunk_bytes(wanted.use.size_bytes, number)
        for _ in range(COPIES_MAX):
            chunk = await self._chunk(wanted, number, size)
            if len(chunk) == size and await asyncio.to_thread(_verify_chunk, wanted, number, chunk):
                return chunk
        raise DataUnavailable(f"chunk {number} of a data set is damaged at the node; `quorate data add` repairs it")

    async def _chunk(self, wanted: WantedSet, number: int, size: int) -> bytes:
        """Download a chunk in ranges, with as many parallel requests as the connection allows."""
        parts: list[bytes] = []
        while left := range(len(parts) * RANGE_BYTES, size, RANGE_BYTES):
            depth = 1 if wanted.cap or self._fetcher.line else self._ranges.depth(wanted.source)
            requests = (self._range(wanted, number, at) for at in left[:depth])
            for part in await asyncio.gather(*requests):
                if isinstance(part, DataUnavailable):
                    raise part
                parts.append(part)
        return b"".join(parts)

    async def _range(self, wanted: WantedSet, number: int, at: int) -> bytes | DataUnavailable:
        """Download one range. An error is returned and not raised, so that the other ranges finish first."""
        offset = number * SEALED_CHUNK_BYTES + at
        now = asyncio.get_running_loop().time
        until = now() + wanted.absence_s
        while wanted.is_wanted() and now() < until:
            try:
                part = await self._ranges.fetch(wanted.source, wanted.address, offset, RANGE_BYTES)
            except QuorateError:
                await asyncio.sleep(PAUSE_S)
                continue
            if part is None:
                return DataUnavailable(
                    f"chunk {number} of a data set is missing at the node; `quorate data add` repairs it"
                )
            for cap in (self._fetcher.line, wanted.cap):
                await pay(cap, len(part), wanted.is_wanted)
            return part
        return DataUnavailable(f"chunk {number} of a data set did not come from the node")


def _verify_chunk(wanted: WantedSet, number: int, chunk: bytes) -> bool:
    if blob_digest(chunk) != wanted.chunks[number]:
        return False
    try:
        if wanted.cipher is not None:
            wanted.cipher.check_chunk(number, chunk)
    except BadSeal:
        raise DataUnavailable(f"chunk {number} of a data set was not sealed with its key for its place") from None
    return True
