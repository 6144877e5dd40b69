"""Adds, lists and removes the data sets of one user. Their keys and names stay in the user's keyring.

Adding reads the files twice: to compute the digests of the sealed chunks, and to send the chunks that the node lacks.
Unchanged content keeps its key, so adding it again resumes an interrupted upload or repairs damaged chunks.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any, TypeAlias, TypeVar

import msgspec

from quorate.api.endpoints import data_sets, grants
from quorate.api.endpoints.data_sets import DataLabel, DataPiece, NamedChunk
from quorate.client.data.data_files import NO_FINGERPRINT, DataSource, open_source
from quorate.client.keys.granted_data import opened_data, require_grant_id
from quorate.client.keys.keyring import DataKeys, Keyring, require_data_name
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.data_sealing import DataCipher, chunk_list, use_of
from quorate.crypto.digests import KEY_BYTES, blob_digest, digest
from quorate.crypto.signing import Identity, RandomBytes
from quorate.errors import BadSeal, DiskFull, NameTaken, NoNetwork, UnknownData, WorldError, WrongKey
from quorate.execute.engine import BlockSource
from quorate.files.large_buffers import reuse_large_buffers
from quorate.model.job_parts.dataset import CHUNK_BYTES, DataOrder, DataSet
from quorate.model.units import Digest
from quorate.model.users.grant import did_of
from quorate.scripts.job_files import Named

DataProgress: TypeAlias = Callable[[str, int, int], None]
"""A callback that gets the step (reading, sealing or sending), the bytes done so far, and the size of the set."""
CHUNKS_AT_ONCE = 3
LOCK_POLL_S = 0.2
_T = TypeVar("_T")


class _InUse(WorldError):
    """Another command is adding or removing the data set."""


class DataView(msgspec.Struct, frozen=True):
    """A data set of this user. A program finds its files under `paths`. Jobs can use it if no chunk is missing.
    The `source` of a granted set is its owner, and that of a result's set is its job."""

    name: str
    digest: str
    size_bytes: int
    paths: tuple[str, ...]
    source: str
    chunks: int
    missing_chunks: int


class AddedData(DataView, frozen=True):
    """A data set that was just added. `replaced` is true if the name referred to another set before. `left_out` lists
    the key files and tool directories that were excluded."""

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
        source = await asyncio.to_thread(open_source, path)
        name = name or _name_for(Path(source.origin))
        with self._lock_name(name):
            return (await self._add(source, name, fresh, progress))[1]

    async def add_in_turn(
        self, source: DataSource, name: str, progress: DataProgress | None, *, is_named_by_content: bool = False
    ) -> DataSet:
        """Add a data set like `add`, but first wait while another process sends a set of this name."""
        with contextlib.ExitStack() as held:
            while True:
                with contextlib.suppress(_InUse):
                    held.enter_context(self._lock_name(name))
                    break
                await asyncio.sleep(LOCK_POLL_S)
            if is_named_by_content and (whole := await self._find_complete(name)):
                return whole
            return (await self._add(source, name, False, progress))[0].data

    async def _find_complete(self, name: str) -> DataSet | None:
        """Return the data set of this name if the node has all of its chunks."""
        with contextlib.suppress(UnknownData, WrongKey):
            data = self._keyring.data(name).data
            held = await self._api.ask(data_sets.held_data, None)
            if _hex_digest(data) in {one.digest for one in held if not one.missing_chunks}:
                self._keyring.touch_data(name)
                return data
        return None

    async def _add(
        self, source: DataSource, name: str, fresh: bool, progress: DataProgress | None
    ) -> tuple[DataKeys, AddedData]:
        """Seal and upload a data set, and save its keys. The caller must hold the lock of the name."""
        reuse_large_buffers()
        before = None
        with contextlib.suppress(UnknownData, WrongKey):
            before = self._keyring.data(name)
        keys = await self._make_keys(source, None if fresh else before, progress)
        keys = msgspec.structs.replace(keys, empty_folders=source.empty_folders)
        # Reserve space at the node first, so that the earlier set of this name is unchanged if the node is full.
        await self._api.ask(data_sets.hold_data, DataOrder(label=self._label(name), chunks=chunk_list(keys.data)))
        if keys != before:
            self._keyring.save_data(name, keys)
        is_new = before is None or before.data.key != keys.data.key
        try:
            sent = await self._send(source, keys.data, is_new, progress)
        except NoNetwork as error:
            error.extend_fix(f"the same command{' without --fresh' if fresh else ''} then continues the upload")
            raise
        await asyncio.to_thread(source.require_unchanged)  # a part that was sent already may have changed since
        self._keyring.touch_data(name)
        view = msgspec.structs.asdict(_view(name, keys, 0))
        return keys, AddedData(**view, sent_bytes=sent, replaced=is_new and bool(before), left_out=source.left_out)

    async def _make_keys(self, source: DataSource, before: DataKeys | None, progress: DataProgress | None) -> DataKeys:
        """Return the set's key and chunk digests. Changed files of the same total size are read twice, others once."""
        origin = os.fsencode(Path(source.origin).absolute()).decode(errors="replace")
        if before is not None and before.data.size_bytes == source.size_bytes:

            async def note(number: int) -> None:
                await asyncio.to_thread(source.note, number)

            await _for_each_chunk(source, note, "reading", progress)
            if before.fingerprint == await asyncio.to_thread(source.fingerprint):
                data = msgspec.structs.replace(before.data, files=source.files)
                return DataKeys(data, before.fingerprint, origin, source.stamp)
        key = self._draw(KEY_BYTES)
        cipher = DataCipher(key, source.size_bytes)

        def hash_sealed(number: int) -> Digest:
            return blob_digest(cipher.seal_chunk(number, source.note(number)))

        chunks = await _for_each_chunk(source, lambda at: asyncio.to_thread(hash_sealed, at), "sealing", progress)
        fingerprint = await asyncio.to_thread(source.fingerprint)
        return DataKeys(DataSet(key=key, files=source.files, chunks=tuple(chunks)), fingerprint, origin, source.stamp)

    async def _send(self, source: DataSource, data: DataSet, is_new: bool, progress: DataProgress | None) -> int:
        """Send the chunks that the node lacks, which is all of them if the key `is_new`. Return the bytes sent."""
        cipher = DataCipher(data.key, source.size_bytes)
        public = _hex_digest(data)

        async def send(number: int) -> int:
            if not is_new and (await self._api.ask(data_sets.check_chunk, DataPiece(public, number))).is_sound:
                return 0
            chunk = await asyncio.to_thread(source.sealed, cipher, number)
            await self._api.ask(data_sets.put_chunk, NamedChunk(public, number, chunk))
            return len(chunk)

        return sum(await _for_each_chunk(source, send, "sending", progress))

    async def hold(self, data: DataSet, name: str, source: str) -> None:
        """Give a name to a set whose chunks the node already has, in place of the earlier set of that name."""
        with self._lock_name(name):
            await self._api.ask(data_sets.hold_data, DataOrder(label=self._label(name), chunks=chunk_list(data)))
            self._keyring.save_data(name, DataKeys(data, NO_FINGERPRINT, source))

    async def take(self, grant: str, name: str) -> DataView:
        """Store a granted data set under a local name. Nothing is copied: jobs read the owner's chunks."""
        require_grant_id(grant)
        with self._lock_name(name):
            if name in self._keyring.data_names():
                raise NameTaken(
                    f"a data set named {name} already exists",
                    field="name",
                    fix="choose another name, or remove that data set",
                )
            order = await self._api.ask(grants.granted_data, grants.GrantName(grant))
            keys = DataKeys(opened_data(order, grant, self._identity), NO_FINGERPRINT, did_of(order.grant.owner))
            self._keyring.save_data(name, keys)
        return _view(name, keys, 0)

    async def listing(self) -> tuple[DataView, ...]:
        missing = {held.digest: held.missing_chunks for held in await self._api.ask(data_sets.held_data, None)}
        known = ((name, self._keyring.data(name)) for name in self._keyring.data_names())
        return tuple(
            _view(name, keys, missing.get(_hex_digest(keys.data), len(keys.data.chunks))) for name, keys in known
        )

    async def remove(self, name: str) -> None:
        with self._lock_name(name):
            await self._api.ask(data_sets.release_data, DataLabel(self._label(name).hex()))
            self._keyring.drop_data(name)

    def _label(self, name: str) -> Digest:
        """Return the node's label for a set. It depends on the secret key, so the node cannot guess the name."""
        return digest("data label", self._identity.to_bytes(), name.encode())

    @contextlib.contextmanager
    def _lock_name(self, name: str) -> Iterator[None]:
        require_data_name(name)
        try:
            lock = self._keyring.claim_data(name)
        except DiskFull:
            raise
        except WorldError:
            message = f"another command is adding or removing the data set {name}"
            raise _InUse(message, field="data", fix="wait until the other command finishes") from None
        try:
            yield
        finally:
            lock.release()


def blocks_at_node(api: ApiClient, data: tuple[DataSet, ...]) -> BlockSource:
    """Return a block source through which a guest on this machine reads data sets from the user's node."""
    sets = [(_hex_digest(one), DataCipher(one.key, one.size_bytes)) for one in data]

    async def block(place: int, number: int) -> bytes:
        public, cipher = sets[place]
        sealed = await api.ask(data_sets.get_block, DataPiece(public, number))
        try:
            return cipher.open_block(number, sealed)
        except BadSeal as error:
            raise BadSeal(error.message, field="data", fix="repair it with `quorate data add PATH`") from None

    return block


async def _for_each_chunk(
    source: DataSource, work: Callable[[int], Coroutine[Any, Any, _T]], step: str, progress: DataProgress | None
) -> list[_T]:
    """Return the result of `work` for each chunk. A few run at once, so that reading, sealing and sending overlap."""
    results: list[_T] = []
    running: deque[asyncio.Task[_T]] = deque()
    try:
        while len(results) < source.chunks:
            while len(running) < min(CHUNKS_AT_ONCE, source.chunks - len(results)):
                running.append(asyncio.create_task(work(len(results) + len(running))))
            results.append(await running.popleft())
            if progress is not None:
                progress(step, min(source.size_bytes, len(results) * CHUNK_BYTES), source.size_bytes)
    except Exception:
        await asyncio.gather(*running, return_exceptions=True)  # so that no request is still in flight afterwards
        raise
    finally:
        for task in running:
            task.cancel()
    return results


def _name_for(origin: Path) -> str:
    """Derive the name of a data set from its path: `trips` for trips.csv."""
    whole = Path(os.path.abspath(origin))
    return re.sub(r"[^\w.-]+", "-", whole.name if whole.is_dir() else whole.stem).strip(".-")


def _hex_digest(data: DataSet) -> str:
    return use_of(chunk_list(data)).digest.hex()


def _view(name: str, keys: DataKeys, missing_chunks: int) -> DataView:
    data = keys.data
    paths = tuple(file.path for file in keys.data.files)
    return DataView(name, _hex_digest(data), data.size_bytes, paths, keys.source, len(data.chunks), missing_chunks)
