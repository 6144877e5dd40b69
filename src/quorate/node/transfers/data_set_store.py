"""Stores the data sets of one node, and decides when each is removed. No set is removed while a job needs it.

- A *held* set was added by a user of this node, and stays until the user removes it.
- A set that a provider has fetched stays for a week after its last job, or until another set needs the space. The
  state that a segment of a chain reads is *transient*: the segment's result replaces it, so the next sweep removes it.
- A *kept* set holds the large files of a result, and stays until it is dropped or expires. It can be evicted only
  once its requester has fetched it, which makes it a *spare*.
- A *draft* holds the chunks of a result while they are made. It has expired from the start, so the next sweep removes
  it after a failure or a restart.

The jobs of one organisation may use one set of any size, or several sets in half of the space. The organisation that
stores the most is evicted first. Rows are saved outside of turns, so a full disk fails the caller but not the node.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import NamedTuple

import msgspec
from cachetools import LRUCache
from msgspec.structs import replace

from quorate.crypto.data_sealing import public_digest, use_of
from quorate.crypto.digests import blob_digest, digest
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

FETCHED_DAYS = 7  # a set fetched for a job is kept at least this long, unless its space is needed
SETS_MAX = 1_024
_LONG_AGO_MS = 1  # an expiry time of 0 would exempt a set from the limit for others' jobs
_SET, _DIGESTS, _HOLDER, _SENT = "data_set", "data_chunks", "data_holder", "data_sent"
_KEPT, _KEPT_LIST = "data_kept", "data_kept_list"
_FIX = "remove a data set with `quorate data remove NAME`, free some disk space, or increase the node's data_bytes_max"


class StoredSet(msgspec.Struct, frozen=True, omit_defaults=True):
    """A stored set. Unless it is held, it expires at `until_ms`. It counts against the share of `organisation`, which
    is its last user if that user has a quota."""

    size_bytes: int
    until_ms: int
    organisation: str = ""


class KeepTerms(NamedTuple):
    """A result's expiry time, the peer that may list and release it, and the organisation whose share it uses.
    At the requester's node, `is_confirmed` says that most of the agreeing members have listed these chunks."""

    until_ms: int
    reader: bytes = b""
    organisation: str = ""
    is_confirmed: bool = False


class KeptSet(msgspec.Struct, frozen=True, omit_defaults=True):
    data: Digest
    until_ms: int
    reader: bytes
    is_spare: bool = False  # the set may be removed early if its space is needed
    is_confirmed: bool = False


class DataStore:
    """The stored sets, by public digest. `held` maps each holder to its set. Each function in `needs` returns sets that
    jobs currently need."""

    def __init__(self, chunks: Chunks, store: Store, clock: Clock, keep_days: int) -> None:
        self.chunks = chunks
        self.offered_bytes = 0
        """The byte limit for others' jobs at a provider, or 0 for none. The owner's own sets do not count."""
        self.needs: list[Callable[[], Iterable[DataUse]]] = []
        self.sets = {Digest(key): unpack(row, StoredSet) for key, row in store.scan(_SET)}
        self.held = {holder: Digest(row) for holder, row in store.scan(_HOLDER)}
        self.kept = {name: unpack(row, KeptSet) for name, row in store.scan(_KEPT)}
        self._stored_chunks = {data: chunks.numbers(data) for data in self.sets}
        self._sent = {key: int.from_bytes(row) for key, row in store.scan(_SENT)}  # a bit for each chunk
        self.sent_until: LRUCache[tuple[bytes, Digest], int] = LRUCache(SETS_MAX)
        """The end offset of the last range that each peer fetched of each set. It is used only to show progress."""
        self._store = store
        self._clock = clock
        self._fetched_ms = max(FETCHED_DAYS, keep_days) * DAY_MS
        self._changing = asyncio.Lock()
        self._draft_numbers = itertools.count()

    # Queries

    def missing(self, use: DataUse, space: bytes = b"") -> list[int]:
        """Return the numbers of the chunks that are not on disk, or that the tenant with the id `space` has not
        sent."""
        here = self.chunks.numbers(use.digest)
        shown = {number for number in here if self.shows(space, use.digest, number)}
        return [number for number in range(chunk_count(use.size_bytes)) if number not in shown]

    def shows(self, space: bytes, data: Digest, number: int) -> bool:
        """Return whether the tenant `space` may see a chunk. It must have uploaded it, as anyone may know its
        digest."""
        return not space or bool(self._sent.get(data + space, 0) >> number & 1)

    def chunk_digest(self, data: Digest, number: int) -> Digest:
        """Return the digest of a chunk of a held set, or b"" if there is no such chunk."""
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
        """Return whether the chunk is stored and has this digest. Remove it if it is damaged."""
        async with self._changing:
            chunk = await asyncio.to_thread(self.chunks.read, data, number, 0, SEALED_CHUNK_BYTES + 1)
            if chunk is not None and await asyncio.to_thread(blob_digest, chunk) == digest:
                return True
            await asyncio.to_thread(self.chunks.discard, data, number)
            self._stored_chunks.get(data, set()).discard(number)
            return False

    def read_range(
        self, address: Digest, offset: int, size: int, may_download: Callable[[Digest], bool]
    ) -> bytes | None:
        """Serve a range to a peer, as if the set's chunks were one blob. The range is cut at the end of its chunk. The
        peer must know the set's secret `address`, which only members learn."""
        data = public_digest(address)
        is_lent = data in self.sets and may_download(data)
        return self.chunks.read(data, *divmod(offset, SEALED_CHUNK_BYTES), size) if is_lent else None

    # Adding sets

    async def hold(self, holder: bytes, chunks: ChunkList) -> None:
        """Hold a set for `holder`, replacing its earlier one. On DiskFull, the earlier set stays."""
        use = use_of(chunks)
        async with self._changing:
            if holder not in self.held and len(self.held) >= SETS_MAX:
                raise _too_many()
            rows = (Row(_HOLDER, holder, use.digest), Row(_DIGESTS, use.digest, b"".join(chunks.chunks)))
            await self._admit(use, 0, rows)
            self.held[holder] = use.digest
        await self.sweep()

    async def expect(self, use: DataUse, organisation: str = "", *, is_transient: bool = False) -> None:
        """Register a set that a job needs, before its chunks are fetched. Raise DiskFull or QuotaReached."""
        async with self._changing:
            until_ms = _LONG_AGO_MS if is_transient else self._clock.now_ms() + self._fetched_ms
            await self._admit(use, until_ms, (), organisation, is_for_others=True)

    async def keep(self, name: bytes, chunks: ChunkList, terms: KeepTerms, freed_bytes: int = 0) -> None:
        """Keep a result's set under `name`, replacing any earlier one. The caller promises to free `freed_bytes` of
        disk space while it stores the chunks. Raise DiskFull or QuotaReached."""
        use = use_of(chunks)
        if name in self.kept and self.kept[name].data != use.digest:
            await self.drop_kept(name)
        kept = KeptSet(use.digest, terms.until_ms, terms.reader, is_confirmed=terms.is_confirmed)
        async with self._changing:
            rows = (Row(_KEPT, name, pack(kept)), Row(_KEPT_LIST, name, encode(chunks)))
            await self._admit(use, 0, rows, terms.organisation, freed_bytes, is_for_others=bool(terms.reader))
            self.kept[name] = kept

    async def keep_new(
        self,
        name: bytes,
        size_bytes: int,
        terms: KeepTerms,
        make: Callable[[int], Awaitable[bytes]],
        list_chunks: Callable[[], ChunkList],
    ) -> None:
        """Make the chunks of a result from the last to the first, and keep them as the set that `list_chunks` names.

        The chunks go into a draft, to which all limits apply before the first one is made. `make` must free as much
        disk space as it returns. Raise DiskFull, QuotaReached, WorldError, or the error of `make`.
        """
        draft = DataUse(digest("data set draft", name, next(self._draft_numbers).to_bytes(8)), size_bytes)
        protected = [draft]
        await self.drop_kept(name)
        await self.sweep()  # A killed process may have left a draft with the same digest.
        self.needs.append(protected.copy)
        try:
            async with self._changing:
                until_ms = _LONG_AGO_MS if terms.reader else 0
                await self._admit(draft, until_ms, (), terms.organisation, size_bytes, is_for_others=bool(terms.reader))
            await self.put_each(draft.digest, reversed(range(chunk_count(size_bytes))), make)
            chunks = list_chunks()
            use = use_of(chunks)
            protected.append(use)
            await self._rename(draft.digest, use.digest)
            await self.keep(name, chunks, terms)
        finally:
            self.needs.remove(protected.copy)

    async def _rename(self, draft: Digest, data: Digest) -> None:
        """Move the chunks of a draft to the set `data`. Its row is saved first, so that no chunk is ever unlisted."""
        async with self._changing:
            if data not in self.sets:
                await self._store.save([Row(_SET, data, pack(self.sets[draft]))])
                self.sets[data] = self.sets[draft]
                self._stored_chunks[data] = set()
            await asyncio.to_thread(self.chunks.move, draft, data)
            self._stored_chunks[data] |= self._stored_chunks[draft]
            await self._remove(draft)

    def _require_share(self, use: DataUse, organisation: str, idle: list[Digest]) -> None:
        """Raise QuotaReached above the organisation's share. A single set may use all the space that was offered."""
        busy = (self.sets[data] for data in self.sets.keys() - {use.digest, *idle})
        sizes = [use.size_bytes, *(one.size_bytes for one in busy if one.organisation == organisation)]
        share = (self._room() + sum(map(self._bytes_of, self.sets))) // 2
        if (len(sizes) > 1 and sum(map(stored_bytes, sizes)) > share) or len(sizes) > SETS_MAX // 2:
            limit = f"{share:,} bytes in {SETS_MAX // 2} sets"
            raise QuotaReached(f"your organisation's jobs need more than its share for data sets here: {limit}")

    def _of_largest_user(self, idle: list[Digest], weight: Callable[[Digest], int]) -> list[Digest]:
        """Return the idle sets of the organisation whose sets have the largest total `weight`."""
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
        """Register a set if it can fit. Space is freed only when its chunks arrive, because they may never do so."""
        data, idle = use.digest, self._list_idle(use.digest)
        if data in self.sets:
            self._stored_chunks[data] = self.chunks.numbers(data)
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
            await self._remove(min(self._of_largest_user(idle, lambda _: 1), key=self._bytes_of))
        shelved = StoredSet(use.size_bytes, until_ms, organisation)
        await self._store.save([Row(_SET, data, pack(shelved)), *rows])
        self.sets[data] = shelved
        self._stored_chunks.setdefault(data, set())

    async def put(self, data: Digest, number: int, chunk: bytes, space: bytes = b"") -> None:
        """Store a chunk that the caller has verified, evicting idle sets if needed. Raise DiskFull or WorldError."""
        async with self._changing:
            if data not in self.sets:
                raise WorldError(
                    "the data set was removed during the upload", field="data", fix="add the data set again"
                )
            is_for_others = data in self._list_for_others()
            while number not in self._stored_chunks[data] and self._room(is_for_others=is_for_others) < len(chunk):
                if not (idle := self._list_idle(data)):
                    raise DiskFull(
                        f"there is not enough disk space for chunk {number} of the data set", field="data", fix=_FIX
                    )
                await self._remove(self._of_largest_user(idle, self._bytes_of)[0])
            await asyncio.to_thread(self.chunks.put, data, number, chunk)
            self._stored_chunks[data].add(number)
            if not self.shows(space, data, number):
                await self._save_sent(data + space, self._sent.get(data + space, 0) | 1 << number)

    async def show_all(self, use: DataUse, space: bytes) -> None:
        """Treat all chunks of a set as uploaded by the tenant `space`, which must have the right to read them."""
        async with self._changing:
            if space and use.digest in self.sets:
                await self._save_sent(use.digest + space, (1 << chunk_count(use.size_bytes)) - 1)

    async def _save_sent(self, key: bytes, sent: int) -> None:
        await self._store.save([Row(_SENT, key, sent.to_bytes(sent.bit_length() // 8 + 1))])
        self._sent[key] = sent

    async def put_each(
        self,
        data: Digest,
        numbers: Iterable[int],
        make: Callable[[int], Awaitable[bytes]],
        reserve: Callable[[], AbstractAsyncContextManager[None]] = nullcontext,
        is_parallel: Callable[[], bool] = lambda: False,
    ) -> None:
        """Call `make` for each chunk in turn, and store each chunk while the next is made. While `is_parallel` returns
        true, three chunks are made at once. A chunk is in memory only inside `reserve`. An error of `make` or `put` is
        raised after all work has stopped."""
        waiting = deque(numbers)
        making = asyncio.Lock()
        has_advanced = asyncio.Event()

        async def put_next() -> None:
            async with reserve():
                async with nullcontext() if is_parallel() else making:
                    if not waiting:
                        return
                    number = waiting.popleft()
                    chunk = await make(number)
                await self.put(data, number, chunk)

        async def put_rest(may_work: Callable[[], bool]) -> Exception | None:
            try:
                while waiting:
                    if may_work():
                        await put_next()
                        has_advanced.set()
                    else:
                        has_advanced.clear()
                        await has_advanced.wait()
            except Exception as error:  # raised below, once the other tasks have ended too
                waiting.clear()
                has_advanced.set()
                return error
            return None

        # The third task reserves nothing while it is idle, so a slow peer occupies only two places.
        for error in await asyncio.gather(put_rest(lambda: True), put_rest(lambda: True), put_rest(is_parallel)):
            if error is not None:
                raise error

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
        here, size = self._stored_chunks[data], self.sets[data].size_bytes
        last = chunk_count(size) - 1
        shorter = SEALED_CHUNK_BYTES - sealed_chunk_bytes(size, last) if last in here else 0
        return len(here) * SEALED_CHUNK_BYTES - shorter

    # Removing sets

    async def release(self, holder: bytes) -> None:
        """End a hold. The chunks are deleted first, because a full disk has no room even to delete a row."""
        async with self._changing:
            data = self.held.pop(holder, None)
            if data is not None and data in self._list_idle():
                await self._remove(data, Row(_HOLDER, holder, None))
            else:
                await self._store.save([Row(_HOLDER, holder, None)])

    async def keep_as_spare(self, name: bytes, for_ms: int) -> None:
        """Mark a result's set for removal after `for_ms`, or earlier if its space is needed."""
        async with self._changing:
            if (kept := self.kept.get(name)) is None:
                return
            until_ms = min(kept.until_ms, self._clock.now_ms() + for_ms)
            kept = self.kept[name] = replace(kept, until_ms=until_ms, is_spare=True)
            shelved = self.sets[kept.data] = replace(self.sets[kept.data], until_ms=until_ms)
            try:
                await self._store.save([Row(_KEPT, name, pack(kept)), Row(_SET, kept.data, pack(shelved))])
            except WorldError as error:
                log.warning("the large files of a result could not be marked as fetched: %s", error)

    async def drop_kept(self, name: bytes) -> None:
        """Remove the set of a result, if there is one. If the disk fails, a later sweep removes the rest."""
        async with self._changing:
            if (kept := self.kept.pop(name, None)) is None:
                return
            rows = [Row(_KEPT, name, None), Row(_KEPT_LIST, name, None)]
            try:
                await (self._remove(kept.data, *rows) if kept.data in self._list_idle() else self._store.save(rows))
            except WorldError as error:
                log.warning("the large files of a result could not be deleted; a later cleanup will retry: %s", error)

    async def sweep(self) -> None:
        """Remove the expired idle sets, and further idle sets while the disk is nearly full."""
        for name in [name for name, kept in self.kept.items() if kept.until_ms <= self._clock.now_ms()]:
            await self.drop_kept(name)
        async with self._changing:
            try:
                while (idle := self._list_idle()) and self._should_evict(idle[0]):
                    await self._remove(idle[0])
            except WorldError as error:
                log.warning("a data set could not be deleted; the next cleanup will retry: %s", error)

    async def make_room(self, size_bytes: int, wanted: Iterable[DataUse] = ()) -> None:
        """Remove idle sets, other than the `wanted` ones that the run will read, until the disk has `size_bytes` free
        for the run's files or none is left."""
        spared = [use.digest for use in wanted]
        async with self._changing:
            try:
                while self.chunks.free_bytes() < size_bytes and (idle := self._list_idle(*spared)):
                    await self._remove(self._of_largest_user(idle, self._bytes_of)[0])
            except WorldError as error:
                log.warning("a data set could not be deleted to make room for a run: %s", error)

    def _should_evict(self, data: Digest) -> bool:
        return self.sets[data].until_ms <= self._clock.now_ms() or self._room(is_for_others=True) < 0

    def _list_idle(self, *spared: Digest) -> list[Digest]:
        """Return the sets that may be removed, least recently used first."""
        needed = {*spared, *self.held.values(), *(use.digest for needs in self.needs for use in needs())}
        needed.update(kept.data for kept in self.kept.values() if not kept.is_spare)
        return sorted(self.sets.keys() - needed, key=lambda data: (self.sets[data].until_ms, data))

    async def _remove(self, data: Digest, *rows: Row) -> None:
        await asyncio.to_thread(self.chunks.remove, data)
        del self.sets[data], self._stored_chunks[data]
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
