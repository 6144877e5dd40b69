"""Adds, lists and removes the data sets of one user. Their keys and names stay in the user's keyring.

Adding has three steps: read the files, seal them to learn the digests of the chunks, and send the chunks that the node
lacks. Unchanged content keeps its key, so adding it again goes on where it stopped, or mends what was damaged.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeAlias

import msgspec

from quorate.api.endpoints import data_sets, grants
from quorate.api.endpoints.data_sets import DataLabel, DataPiece, NamedChunk
from quorate.client.api_client import ApiClient
from quorate.client.data_files import DataSource
from quorate.client.drafting.files import Named
from quorate.client.granted_data import opened_data
from quorate.client.grants import require_grant_id
from quorate.client.keyring import DataKeys, Keyring, require_data_name
from quorate.crypto.data_sealing import DataCipher, chunk_list, use_of
from quorate.crypto.digests import KEY_BYTES, blob_digest, digest
from quorate.crypto.signing import Identity, RandomBytes
from quorate.errors import BadSeal, NameTaken, UnknownData, WorldError, WrongKey
from quorate.execute.engine import BlockSource
from quorate.model.dataset import CHUNK_BYTES, DataOrder, DataSet
from quorate.model.grant import did_of
from quorate.model.units import DIGEST_BYTES, Digest

DataProgress: TypeAlias = Callable[[str, int, int], None]
"""Gets the step (reading, sealing or sending), how many bytes of it are done, and the size of the set."""


class DataView(msgspec.Struct, frozen=True):
    """A data set of this user. A program finds its files under `paths`. Jobs can use it if no chunk is missing.
    The `source` of a granted set is its owner."""

    name: str
    digest: str
    size_bytes: int
    paths: tuple[str, ...]
    source: str
    chunks: int
    missing_chunks: int


class AddedData(DataView, frozen=True):
    """`replaced` says that the name stood for another set before. `left_out` has the files of keys and the folders of
    tools that a folder had."""

    sent_bytes: int
    replaced: bool
    left_out: tuple[str, ...] = ()


class DataSets:
    """The data sets of one user at one node."""

    def __init__(self, identity: Identity, keyring: Keyring, api: ApiClient, draw: RandomBytes) -> None:
        self._identity = identity
        self._keyring = keyring
        self._api = api
        self._draw = draw

    async def add(self, path: Named, name: str, fresh: bool, progress: DataProgress | None) -> AddedData:
        source = await asyncio.to_thread(DataSource, path)
        name = name or _name_for(source.origin)
        with self._alone(name):
            before = None
            with contextlib.suppress(UnknownData, WrongKey):
                before = self._keyring.data(name)
            keys = await self._sealed(source, None if fresh else before, progress)
            # The node comes first: if it has no room, the earlier set of this name stays as it is.
            await self._api.ask(data_sets.hold_data, DataOrder(label=self._label(name), chunks=chunk_list(keys.data)))
            if keys != before:
                self._keyring.save_data(name, keys)
            sent = await self._send(source, keys.data, progress)
        replaced = before is not None and before.data.key != keys.data.key
        view = msgspec.structs.asdict(_view(name, keys, 0))
        return AddedData(**view, sent_bytes=sent, replaced=replaced, left_out=source.left_out)

    async def _sealed(self, source: DataSource, before: DataKeys | None, progress: DataProgress | None) -> DataKeys:
        for _ in _chunks(source, "reading", progress):
            await asyncio.to_thread(source.note_next)
        fingerprint = await asyncio.to_thread(source.fingerprint)
        if before is not None and before.fingerprint == fingerprint:
            key, chunks = before.data.key, list(before.data.chunks)
        else:
            key, chunks = self._draw(KEY_BYTES), []
            cipher = DataCipher(key, source.size_bytes)
            for number in _chunks(source, "sealing", progress):
                chunks.append(blob_digest(await asyncio.to_thread(source.sealed, cipher, number)))
        origin = os.fsencode(source.origin.absolute()).decode(errors="replace")
        return DataKeys(DataSet(key=key, files=source.files, chunks=tuple(chunks)), fingerprint, origin)

    async def _send(self, source: DataSource, data: DataSet, progress: DataProgress | None) -> int:
        cipher = DataCipher(data.key, source.size_bytes)
        public = _public(data)
        sent = 0
        for number in _chunks(source, "sending", progress):
            if not (await self._api.ask(data_sets.check_chunk, DataPiece(public, number))).is_sound:
                chunk = await asyncio.to_thread(source.sealed, cipher, number)
                await self._api.ask(data_sets.put_chunk, NamedChunk(public, number, chunk))
                sent += len(chunk)
        return sent

    async def take(self, grant: str, name: str) -> DataView:
        """Gives a granted set a name here. Nothing is copied: jobs read the chunks of its owner."""
        require_grant_id(grant)
        with self._alone(name):
            if name in self._keyring.data_names():
                raise NameTaken(f"a data set is called {name}", field="name", fix="choose another, or remove that one")
            order = await self._api.ask(grants.granted_data, grants.GrantName(grant))
            keys = DataKeys(
                opened_data(order, grant, self._identity), Digest(bytes(DIGEST_BYTES)), did_of(order.grant.owner)
            )
            self._keyring.save_data(name, keys)
        return _view(name, keys, 0)

    async def listing(self) -> tuple[DataView, ...]:
        missing = {held.digest: held.missing_chunks for held in await self._api.ask(data_sets.held_data, None)}
        known = ((name, self._keyring.data(name)) for name in self._keyring.data_names())
        return tuple(_view(name, keys, missing.get(_public(keys.data), len(keys.data.chunks))) for name, keys in known)

    async def remove(self, name: str) -> None:
        with self._alone(name):
            await self._api.ask(data_sets.release_data, DataLabel(self._label(name).hex()))
            self._keyring.drop_data(name)

    def _label(self, name: str) -> Digest:
        """The secret key is part of it, so that the node cannot guess the name."""
        return digest("data label", self._identity.to_bytes(), name.encode())

    @contextlib.contextmanager
    def _alone(self, name: str) -> Iterator[None]:
        require_data_name(name)
        try:
            lock = self._keyring.claim(f"\0data {name}")
        except WorldError:
            raise WorldError(f"{name} is being added or removed", field="data", fix="wait until that ends") from None
        try:
            yield
        finally:
            lock.release()


def blocks_at_node(api: ApiClient, data: tuple[DataSet, ...]) -> BlockSource:
    """Lets a guest on this machine read data sets from the user's node."""
    sets = [(_public(one), DataCipher(one.key, one.size_bytes)) for one in data]

    async def block(place: int, number: int) -> bytes:
        public, cipher = sets[place]
        sealed = await api.ask(data_sets.get_block, DataPiece(public, number))
        try:
            return cipher.open_block(number, sealed)
        except BadSeal as fault:
            raise BadSeal(fault.message, field="data", fix="`quorate data add PATH` mends it") from None

    return block


def _chunks(source: DataSource, step: str, progress: DataProgress | None) -> Iterator[int]:
    """The numbers of the chunks. Reports each when the caller is done with it."""
    for number in range(source.chunks):
        yield number
        if progress is not None:
            progress(step, min(source.size_bytes, (number + 1) * CHUNK_BYTES), source.size_bytes)


def _name_for(origin: Path) -> str:
    """`trips` for trips.csv."""
    whole = Path(os.path.abspath(origin))
    return re.sub(r"[^\w.-]+", "-", whole.name if whole.is_dir() else whole.stem).strip(".-")


def _public(data: DataSet) -> str:
    return use_of(chunk_list(data)).digest.hex()


def _view(name: str, keys: DataKeys, missing_chunks: int) -> DataView:
    data, paths = keys.data, tuple(file.path for file in keys.data.files)
    return DataView(name, _public(data), data.size_bytes, paths, keys.source, len(data.chunks), missing_chunks)
