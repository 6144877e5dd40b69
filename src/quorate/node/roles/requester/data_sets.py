"""Stores the data sets of a node's users. The node sees their sizes and encrypted chunks, but no keys or names.

Throughout, `space` is the id of the caller's tenant, or empty for the owner of the node.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from functools import partial

from quorate.access.caller import OWNER, Caller
from quorate.crypto.data_sealing import use_of
from quorate.crypto.digests import blob_digest
from quorate.errors import AboveCap, InvalidField, UnknownData
from quorate.model.job_parts.dataset import CHUNK_BLOCKS, SEALED_BLOCK_BYTES, DataOrder, DataUse, sealed_chunk_bytes
from quorate.model.responses.views import HeldData
from quorate.model.units import Digest
from quorate.node.transfers.data_set_store import SETS_MAX, DataStore

TENANT_SETS_MAX = SETS_MAX // 8
"""The limit per tenant, so that one tenant cannot use up the node's limit of data sets."""
ADD_AGAIN = "add the data set again with `quorate data add PATH`, which uploads only what is missing"
GrantedSpaces = Callable[[Caller, bytes], list[bytes]]


class DataHandler:
    """Implements the API for data sets. `granted` lists the tenants that have granted a set to a caller."""

    def __init__(self, store: DataStore, granted: GrantedSpaces) -> None:
        self._granted = granted
        self._store = store

    def space_for(self, caller: Caller, data: Digest) -> bytes:
        """Return the space from which the caller reads a set: one with a complete, granted copy, or else its own."""
        is_whole = partial(self.is_whole, data=data)
        return next(filter(is_whole, self._granted(caller, data)), caller.space)

    def is_whole(self, space: bytes, data: Digest) -> bool:
        return data in self._sets_of(space) and not self._store.missing(self._use(data), space)

    async def hold(self, space: bytes, order: DataOrder) -> None:
        others = sum(holder.endswith(space) and holder != order.label + space for holder in self._store.held)
        if space and others >= TENANT_SETS_MAX:
            raise AboveCap(
                "the tenant has too many data sets to add another",
                field="data",
                limit=f"{TENANT_SETS_MAX} sets",
                fix="remove a data set",
            )
        await self._store.hold(order.label + space, order.chunks)

    def holds(self, space: bytes, order: DataOrder) -> bool:
        return use_of(order.chunks).digest in self._sets_of(space)

    async def release(self, space: bytes, label: Digest) -> None:
        await self._store.release(label + space)

    def listing(self, caller: Caller) -> list[HeldData]:
        own = self._sets_of(caller.space)
        spaces = {self._use(data): self.space_for(caller, data) for data in sorted(self._sets_of(b""))}
        return [
            HeldData(use.digest.hex(), use.size_bytes, len(self._store.missing(use, space)))
            for use, space in spaces.items()
            if use.digest in own or space != caller.space
        ]

    async def check(self, space: bytes, data: Digest, number: int) -> bool:
        listed = self._chunk_digest(space, data, number)
        return self._store.shows(space, data, number) and await self._store.is_sound(data, number, listed)

    async def put(self, space: bytes, data: Digest, number: int, chunk: bytes) -> None:
        listed = self._chunk_digest(space, data, number)
        size = sealed_chunk_bytes(self._use(data).size_bytes, number)
        if len(chunk) != size or await asyncio.to_thread(blob_digest, chunk) != listed:
            raise InvalidField(
                f"the uploaded bytes do not match chunk {number} of the data set", field="data", fix=ADD_AGAIN
            )
        await self._store.put(data, number, chunk, space)

    def block(self, caller: Caller, data: Digest, block: int) -> bytes:
        space = self.space_for(caller, data)
        number, place = divmod(block, CHUNK_BLOCKS)
        self._chunk_digest(space, data, number)
        sealed = self._store.chunks.read(data, number, place * SEALED_BLOCK_BYTES, SEALED_BLOCK_BYTES)
        if not sealed or not self._store.shows(space, data, number):
            raise UnknownData(f"chunk {number} of the data set is missing", field="data", fix=ADD_AGAIN)
        return sealed

    def require_whole(self, uses: Iterable[DataUse], caller: Caller = OWNER) -> None:
        """Raise UnknownData unless the node has every chunk of these sets, so that providers can fetch them."""
        for use in dict.fromkeys(uses):
            space = self.space_for(caller, use.digest)
            if use.digest not in self._sets_of(space) or self._use(use.digest) != use:
                raise _unknown(use.digest)
            if missing := self._store.missing(use, space):
                message = f"chunk {missing[0]} of data set {use.digest.hex()[:16]} is missing at the node"
                raise UnknownData(message, field="data", fix=ADD_AGAIN)

    def _use(self, data: Digest) -> DataUse:
        return DataUse(digest=data, size_bytes=self._store.sets[data].size_bytes)

    def _sets_of(self, space: bytes) -> set[Digest]:
        return {data for holder, data in self._store.held.items() if holder.endswith(space)}

    def _chunk_digest(self, space: bytes, data: Digest, number: int) -> Digest:
        if data not in self._sets_of(space):
            raise _unknown(data)
        if not (listed := self._store.chunk_digest(data, number)):
            raise InvalidField(f"the data set has no chunk {number}", field="number", fix="number the chunks from 0")
        return listed


def _unknown(data: Digest) -> UnknownData:
    return UnknownData(
        f"the node has no data set {data.hex()[:16]}", field="data", fix="upload it with quorate data add PATH"
    )
