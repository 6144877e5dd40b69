"""The data sets on the disk of one node, and when each of them goes.

A set that a user of this node has added is *held*: it stays until the user removes it. A set that a provider has
fetched stays for a week after its last job, or until another set needs the room. No set goes while a job needs it.
The jobs of one organisation may need one set, or several in half of the room. Who has most makes room first.
The large files of a result are a set that is *kept*: it stays until it is dropped or its time is over, and makes
room for another set only once it is a *spare*, which its requester has fetched.

The store saves its rows itself and not in a turn. So a full disk is an error for the one who asked, and the node goes
on.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import NamedTuple

import msgspec
from cachetools import LRUCache
from msgspec.structs import replace

from quorate.crypto.data_sealing import public_digest, use_of
from quorate.crypto.digests import blob_digest
from quorate.errors import DiskFull, QuotaReached, WorldError
from quorate.model.job_parts.dataset import (
    SEALED_CHUNK_BYTES,
    ChunkList,
    DataUse,
    chunk_count,
    sealed_chunk_bytes,
    stored_bytes,
)
from quorate.model.serialization.codec import encode
from quorate.model.units import DAY_MS, DIGEST_BYTES, Digest
from quorate.node.loop.rows import pack, unpack
from quorate.ports import Chunks, Clock, Row, Store

log = logging.getLogger("quorate.node")

FETCHED_DAYS = 7
SETS_MAX = 1_024
_SET, _DIGESTS, _HOLDER, _SENT = "data_set", "data_chunks", "data_holder", "data_sent"
_KEPT, _KEPT_LIST = "data_kept", "data_kept_list"
_FIX = "remove a data set with `quorate data remove NAME`, free some disk space, or increase the node's data_bytes_max"


class ShelvedSet(msgspec.Struct, frozen=True, omit_defaults=True):
    """`until_ms` is how long the set stays if nobody holds it. It takes the share of the `organisation` that has
    used it last, if that has a cap."""

    size_bytes: int
    until_ms: int
    organisation: str = ""


class KeepTerms(NamedTuple):
    """How long a result is kept, which peer may ask for its list and release it, and whose share it takes."""

    until_ms: int
    reader: bytes = b""
    organisation: str = ""


class KeptSet(msgspec.Struct, frozen=True, omit_defaults=True):
    """The large files of one result."""

    data: Digest
    until_ms: int
    reader: bytes
    is_spare: bool = False


class DataStore:
    """Sets are named by their public digests. `held` has the set of each holder. Each function in `needs` names the
    sets that jobs need right now."""

    def __init__(self, chunks: Chunks, store: Store, clock: Clock, keep_days: int) -> None:
        self.chunks = chunks
        self.offered_bytes = 0
        """The most that a provider stores for the jobs of others, or 0 for no limit. Its owner's sets do not count."""
        self.needs: list[Callable[[], Iterable[DataUse]]] = []
        self.sets = {Digest(key): unpack(row, ShelvedSet) for key, row in store.scan(_SET)}
        self.held = {holder: Digest(row) for holder, row in store.scan(_HOLDER)}
        self.kept = {name: unpack(row, KeptSet) for name, row in store.scan(_KEPT)}
        self._here = {data: chunks.numbers(data) for data in self.sets}
        self._sent = {key: int.from_bytes(row) for key, row in store.scan(_SENT)}  # a bit for each chunk
        self.sent_until: LRUCache[tuple[bytes, Digest], int] = LRUCache(SETS_MAX)
        """Where the last range ended that a peer has fetched of a set. It only serves to show progress."""
        self._store = store
        self._clock = clock
        self._fetched_ms = max(FETCHED_DAYS, keep_days) * DAY_MS
        self._changing = asyncio.Lock()

    # What is here

    def missing(self, use: DataUse, space: bytes = b"") -> list[int]:
        """The numbers of the chunks that are not on the disk, or that this tenant has not sent."""
        here = self.chunks.numbers(use.digest)
        shown = {number for number in here if self.shows(space, use.digest, number)}
        return [number for number in range(chunk_count(use.size_bytes)) if number not in shown]

    def shows(self, space: bytes, data: Digest, number: int) -> bool:
        """A tenant sees only the chunks that it has sent, because anybody may know a list of digests."""
        return not space or bool(self._sent.get(data + space, 0) >> number & 1)

    def chunk_digest(self, data: Digest, number: int) -> Digest:
        """The digest of a chunk of a held set. Empty if there is no such chunk."""
        row = self._store.load(_DIGESTS, data) or b""
        return Digest(row[number * DIGEST_BYTES : (number + 1) * DIGEST_BYTES])

    def load_kept_list(self, name: bytes) -> bytes:
        """Return the encoded `ChunkList` of a kept set, or no bytes if there is none."""
        return (self._store.load(_KEPT_LIST, name) or b"") if name in self.kept else b""

    def count_owed_bytes(self) -> int:
        """Return the bytes of the results that their requesters have not fetched yet."""
        owed = {kept.data for kept in self.kept.values() if kept.reader and not kept.is_spare}
        return sum(stored_bytes(self.sets[data].size_bytes) for data in owed)

    async def is_sound(self, data: Digest, number: int, digest: Digest) -> bool:
        """Whether the chunk is here and has this digest. Removes it if it is damaged."""
        async with self._changing:
            chunk = await asyncio.to_thread(self.chunks.read, data, number, 0, SEALED_CHUNK_BYTES + 1)
            if chunk is not None and await asyncio.to_thread(blob_digest, chunk) == digest:
                return True
            await asyncio.to_thread(self.chunks.discard, data, number)
            self._here.get(data, set()).discard(number)
            return False

    def read_range(
        self, address: Digest, offset: int, size: int, may_download: Callable[[Digest], bool]
    ) -> bytes | None:
        """Answers a peer, for which the chunks of a set are one long blob. It has to know the address, which only
        members learn. A range ends with its chunk."""
        data = public_digest(address)
        is_lent = data in self.sets and may_download(data)
        return self.chunks.read(data, *divmod(offset, SEALED_CHUNK_BYTES), size) if is_lent else None

    # What comes

    async def hold(self, holder: bytes, chunks: ChunkList) -> None:
        """Keeps a set for `holder`, in the place of its earlier one. Raises DiskFull, and then the earlier one
        stays."""
        use = use_of(chunks)
        async with self._changing:
            if holder not in self.held and len(self.held) >= SETS_MAX:
                raise _too_many()
            rows = (Row(_HOLDER, holder, use.digest), Row(_DIGESTS, use.digest, b"".join(chunks.chunks)))
            await self._admit(use, 0, rows)
            self.held[holder] = use.digest
        await self.sweep()

    async def expect(self, use: DataUse, organisation: str = "") -> None:
        """Takes a set that a job needs, before its chunks are fetched. Raises DiskFull and QuotaReached."""
        async with self._changing:
            until_ms = self._clock.now_ms() + self._fetched_ms
            await self._admit(use, until_ms, (), organisation, is_for_others=True)

    async def keep(self, name: bytes, chunks: ChunkList, terms: KeepTerms, freed_bytes: int = 0) -> None:
        """Keep the set of a result under `name`, in the place of an earlier one. The caller frees `freed_bytes` of the
        disk while it stores the chunks. Raises DiskFull and QuotaReached."""
        use = use_of(chunks)
        if name in self.kept and self.kept[name].data != use.digest:
            await self.drop_kept(name)
        kept = KeptSet(use.digest, terms.until_ms, terms.reader)
        async with self._changing:
            rows = (Row(_KEPT, name, pack(kept)), Row(_KEPT_LIST, name, encode(chunks)))
            await self._admit(use, 0, rows, terms.organisation, freed_bytes, is_for_others=bool(terms.reader))
            self.kept[name] = kept

    def _require_share(self, use: DataUse, organisation: str, idle: list[Digest]) -> None:
        """A single set may have all the room, because the offer has promised it."""
        busy = (self.sets[data] for data in self.sets.keys() - {use.digest, *idle})
        sizes = [use.size_bytes, *(one.size_bytes for one in busy if one.organisation == organisation)]
        share = (self._room() + sum(map(self._bytes_of, self.sets))) // 2
        if (len(sizes) > 1 and sum(map(stored_bytes, sizes)) > share) or len(sizes) > SETS_MAX // 2:
            limit = f"{share:,} bytes in {SETS_MAX // 2} sets"
            raise QuotaReached(f"your organisation's jobs need more than its share for data sets here: {limit}")

    def _of_largest(self, idle: list[Digest], weight: Callable[[Digest], int]) -> list[Digest]:
        """The idle sets of the organisation whose sets weigh most."""
        totals = Counter[str]()
        for data, shelved in self.sets.items():
            totals[shelved.organisation] += weight(data)
        largest = max((self.sets[data].organisation for data in idle), key=totals.__getitem__)
        return [data for data in idle if self.sets[data].organisation == largest]

    async def _admit(
        self,
        use: DataUse,
        until_ms: int,
        rows: tuple[Row, ...],
        organisation: str = "",
        freed_bytes: int = 0,
        *,
        is_for_others: bool = False,
    ) -> None:
        """Removes no set for the sake of bytes that are only announced, because these may never come."""
        data, idle = use.digest, self._idle(use.digest)
        if data in self.sets:
            self._here[data] = self.chunks.numbers(data)
        wanted = stored_bytes(use.size_bytes) - (self._bytes_of(data) if data in self.sets else 0)
        room = max(0, self._room(freed_bytes, is_for_others=is_for_others) + sum(map(self._bytes_of, idle)))
        if wanted > room:
            raise DiskFull(
                f"the data set needs {wanted:,} bytes, which is more than this node has free",
                field="data",
                limit=f"{room:,} are left",
                fix=_FIX,
            )
        if organisation:
            self._require_share(use, organisation, idle)
        if data not in self.sets and len(self.sets) >= SETS_MAX:
            if not idle:
                raise _too_many()
            await self._remove(min(self._of_largest(idle, lambda _: 1), key=self._bytes_of))
        shelved = ShelvedSet(use.size_bytes, until_ms, organisation)
        await self._store.save([Row(_SET, data, pack(shelved)), *rows])
        self.sets[data] = shelved
        self._here.setdefault(data, set())

    async def put(self, data: Digest, number: int, chunk: bytes, space: bytes = b"") -> None:
        """Stores a chunk that the caller has checked, and removes idle sets if it needs their room. Raises DiskFull or
        WorldError."""
        async with self._changing:
            if data not in self.sets:
                raise WorldError(
                    "the data set was removed during the upload", field="data", fix="add the data set again"
                )
            is_for_others = data in self._list_for_others()
            while number not in self._here[data] and self._room(is_for_others=is_for_others) < len(chunk):
                if not (idle := self._idle(data)):
                    raise DiskFull(
                        f"there is not enough disk space for chunk {number} of the data set", field="data", fix=_FIX
                    )
                await self._remove(self._of_largest(idle, self._bytes_of)[0])
            await asyncio.to_thread(self.chunks.put, data, number, chunk)
            self._here[data].add(number)
            if not self.shows(space, data, number):
                sent = self._sent.get(data + space, 0) | 1 << number
                await self._store.save([Row(_SENT, data + space, sent.to_bytes(sent.bit_length() // 8 + 1))])
                self._sent[data + space] = sent

    async def put_each(
        self,
        data: Digest,
        numbers: Iterable[int],
        make: Callable[[int], Awaitable[bytes]],
        reserve: Callable[[], AbstractAsyncContextManager[None]] = nullcontext,
    ) -> None:
        """Make the chunks one after the other, and store each while the next one is made.

        A chunk is in memory only inside `reserve`. An error of `make` or `put` is raised when nothing is under way.
        """
        waiting = deque(numbers)
        making = asyncio.Lock()

        async def put_next() -> None:
            async with making:
                if not waiting:
                    return
                number = waiting.popleft()
                chunk = await make(number)
            await self.put(data, number, chunk)

        async def put_rest() -> Exception | None:
            try:
                while waiting:
                    async with reserve():
                        await put_next()
            except Exception as fault:  # raised below, once the other task has ended too
                waiting.clear()
                return fault
            return None

        for fault in await asyncio.gather(put_rest(), put_rest()):
            if fault is not None:
                raise fault

    def _room(self, freed_bytes: int = 0, *, is_for_others: bool = False) -> int:
        room = min(self.chunks.free_bytes() + freed_bytes, self.chunks.bytes_max - sum(map(self._bytes_of, self.sets)))
        if is_for_others and self.offered_bytes:
            return min(room, self.offered_bytes - sum(map(self._bytes_of, self._list_for_others())))
        return room

    def _list_for_others(self) -> set[Digest]:
        """Return the sets that are here only because this node is a provider: fetched ones, and results for peers."""
        fetched = {data for data, shelved in self.sets.items() if shelved.until_ms}
        results = {kept.data for kept in self.kept.values() if kept.reader}
        own = {*self.held.values(), *(kept.data for kept in self.kept.values() if not kept.reader)}
        return (fetched | results) - own

    def _bytes_of(self, data: Digest) -> int:
        here, size = self._here[data], self.sets[data].size_bytes
        last = chunk_count(size) - 1
        shorter = SEALED_CHUNK_BYTES - sealed_chunk_bytes(size, last) if last in here else 0
        return len(here) * SEALED_CHUNK_BYTES - shorter

    # What goes

    async def release(self, holder: bytes) -> None:
        """Ends the hold. The chunks go first, because a full disk has no room even to delete a row."""
        async with self._changing:
            data = self.held.pop(holder, None)
            if data is not None and data in self._idle():
                await self._remove(data, Row(_HOLDER, holder, None))
            else:
                await self._store.save([Row(_HOLDER, holder, None)])

    async def keep_as_spare(self, name: bytes, for_ms: int) -> None:
        """Let the set of a result go after `for_ms`, or as soon as another set or the disk needs its room."""
        async with self._changing:
            if (kept := self.kept.get(name)) is None:
                return
            until_ms = min(kept.until_ms, self._clock.now_ms() + for_ms)
            kept = self.kept[name] = replace(kept, until_ms=until_ms, is_spare=True)
            shelved = self.sets[kept.data] = replace(self.sets[kept.data], until_ms=until_ms)
            try:
                await self._store.save([Row(_KEPT, name, pack(kept)), Row(_SET, kept.data, pack(shelved))])
            except WorldError as fault:
                log.warning("the large files of a result could not be marked as fetched: %s", fault)

    async def drop_kept(self, name: bytes) -> None:
        """Remove the set of a result, if there is one. If the disk fails, a later sweep removes the rest."""
        async with self._changing:
            if (kept := self.kept.pop(name, None)) is None:
                return
            rows = [Row(_KEPT, name, None), Row(_KEPT_LIST, name, None)]
            try:
                await (self._remove(kept.data, *rows) if kept.data in self._idle() else self._store.save(rows))
            except WorldError as fault:
                log.warning("the large files of a result could not be deleted; a later cleanup will retry: %s", fault)

    async def sweep(self) -> None:
        """Removes the idle sets that are old, and further ones while the disk is nearly full."""
        for name in [name for name, kept in self.kept.items() if kept.until_ms <= self._clock.now_ms()]:
            await self.drop_kept(name)
        async with self._changing:
            try:
                while (idle := self._idle()) and self._is_due(idle[0]):
                    await self._remove(idle[0])
            except WorldError as fault:
                log.warning("a data set could not be deleted; the next cleanup will retry: %s", fault)

    def _is_due(self, data: Digest) -> bool:
        return self.sets[data].until_ms <= self._clock.now_ms() or self._room(is_for_others=True) < 0

    def _idle(self, *spared: Digest) -> list[Digest]:
        """The sets that may go, the one with the oldest use first."""
        needed = {*spared, *self.held.values(), *(use.digest for needs in self.needs for use in needs())}
        needed.update(kept.data for kept in self.kept.values() if not kept.is_spare)
        return sorted(self.sets.keys() - needed, key=lambda data: (self.sets[data].until_ms, data))

    async def _remove(self, data: Digest, *rows: Row) -> None:
        await asyncio.to_thread(self.chunks.remove, data)
        del self.sets[data], self._here[data]
        for name in [name for name, kept in self.kept.items() if kept.data == data]:
            del self.kept[name]
            rows += (Row(_KEPT, name, None), Row(_KEPT_LIST, name, None))
        for key in [key for key in self._sent if key.startswith(data)]:
            del self._sent[key]
            rows += (Row(_SENT, key, None),)
        await self._store.save([Row(_SET, data, None), Row(_DIGESTS, data, None), *rows])


def _too_many() -> DiskFull:
    return DiskFull(
        "this node holds too many data sets to add another",
        field="data",
        limit=f"{SETS_MAX:,} sets",
        fix="remove one with quorate data remove NAME",
    )
