"""Encrypts the large files of a result as a data set in the node's store (docs/adr/jobs.md).

A run writes the files into a private directory. Encryption starts at the end and truncates the files as it goes, so the
disk never holds the result twice. The key must never encrypt two different contents: it is derived from the digests of
the files, each chunk is encrypted only once, and a provider that was killed starts again with a new run.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import tempfile
from bisect import bisect_right
from collections.abc import AsyncIterator, Callable
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate.crypto.data_sealing import DataCipher, chunk_list, derive_result_key
from quorate.crypto.digests import blob_digest
from quorate.crypto.sealing import out_key
from quorate.errors import DiskFull, QuotaReached, WorldError
from quorate.execute.engine import Execution
from quorate.execute.kind import Guest
from quorate.execute.named_votes import complete_stopped, divide_execution, is_stopped_sandbox
from quorate.execute.sandbox import disk_tree
from quorate.execute.segment_state import complete_segment
from quorate.files.private import make_private_folder, world_error
from quorate.jobs.large_files import allows_large_results
from quorate.model.job import Job, JobCore
from quorate.model.job_parts.dataset import CHUNK_BYTES, DataFile, DataSet
from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX, LARGE_RESULTS_FILE, LargeFiles
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest
from quorate.node.roles.provider.data_sets import DataUnavailable
from quorate.node.transfers.data_set_store import DataStore, KeepTerms
from quorate.privacy.claims import bucket, build_link
from quorate.privacy.tier import OpenedInput, Sealed
from quorate.verify.methods import method_of


class ResultFolder(NamedTuple):
    """A run's output directory, and the name for storing its large files. `path` is empty if the job allows none."""

    name: bytes
    path: str
    is_wanted: Callable[[], bool]


class _PlainFiles:
    """The large files of a run, read as one sequence of chunks. The methods do blocking I/O."""

    def __init__(self, folder: str, listed: LargeFiles, key: bytes) -> None:
        self._paths = [os.path.join(folder, file.path) for file in listed.files]
        self._starts = list(accumulate((file.size_bytes for file in listed.files), initial=0))
        self._cipher = DataCipher(key, self._starts[-1])
        self.digests: dict[int, Digest] = {}

    def take_last_chunk(self, number: int) -> bytes:
        """Return the sealed chunk, record its digest, and remove its plaintext from the disk."""
        chunk = self._seal_chunk(number)
        self.digests[number] = blob_digest(chunk)
        for path, offset, _ in self._list_parts(number):
            if offset:
                os.chmod(path, 0o600)
                os.truncate(path, offset)
            else:
                os.unlink(path)
        return chunk

    def _seal_chunk(self, number: int) -> bytes:
        parts = []
        for path, offset, size in self._list_parts(number):
            with open(path, "rb", buffering=0) as file:
                parts.append(os.pread(file.fileno(), size, offset))
            if len(parts[-1]) != size:
                raise DataUnavailable("the provider's disk has lost a part of a large file of the result")
        return self._cipher.seal_chunk(number, b"".join(parts))

    def _list_parts(self, number: int) -> list[tuple[str, int, int]]:
        """Return the path, offset and size of each part of a file that belongs to this chunk."""
        position, end = number * CHUNK_BYTES, min(self._starts[-1], (number + 1) * CHUNK_BYTES)
        parts = []
        while position < end:
            index = bisect_right(self._starts, position) - 1
            size = min(end, self._starts[index + 1]) - position
            parts.append((self._paths[index], position - self._starts[index], size))
            position += size
        return parts


class ResultSealer:
    """Manages the runs' output directories under `root`, and deletes leftovers at startup. Without a `root`, no run can
    have large files. The methods raise DataUnavailable, whose message is sent as the provider's refusal."""

    def __init__(self, store: DataStore, root: Path | None) -> None:
        self._store = store
        self._root = root
        if root is not None:
            disk_tree.empty_folder(root)  # and not remove it, because an operator may have mounted a volume there

    @contextlib.asynccontextmanager
    async def open_folder(
        self, name: bytes, core: JobCore, is_wanted: Callable[[], bool]
    ) -> AsyncIterator[ResultFolder]:
        """Provide an empty directory for a run, and remove it afterwards."""
        if self._root is None or not allows_large_results(core):
            yield ResultFolder(name, "", is_wanted)
            return
        try:
            make_private_folder(self._root)
            path = tempfile.mkdtemp(dir=self._root.absolute())
        except (OSError, WorldError) as error:
            raise self._to_refusal(error) from None
        try:
            yield ResultFolder(name, path, is_wanted)
        finally:
            try:
                os.rmdir(path)  # Most runs leave it empty, and then need no thread.
            except OSError:
                await asyncio.to_thread(shutil.rmtree, path, ignore_errors=True)

    async def complete_result(self, folder: ResultFolder, execution: Execution, guest: Guest, job: Job) -> Execution:
        """Return the result on which the members vote, if the run was stopped, has patterns or is a segment."""
        vote_on, path = guest.workspace.vote_on, folder.path
        try:
            if is_stopped_sandbox(execution, job.core, guest.workspace):
                is_bought = method_of(job.core.proof).is_bought
                return await asyncio.to_thread(complete_stopped, execution, vote_on, path, is_bought=is_bought)
            if vote_on:
                execution = await asyncio.to_thread(divide_execution, execution, vote_on, path)
            if not guest.workspace.segment:
                return execution
            return await asyncio.to_thread(complete_segment, execution, guest.run_input, path, is_private=job.private)
        except OSError as error:
            raise self._to_refusal(error) from None

    async def store_large_files(
        self, folder: ResultFolder, opened: OpenedInput, execution: Execution, sealed: Sealed, terms: KeepTerms
    ) -> tuple[Sealed, DataSet | None]:
        """Store the large files of `execution` durably, if it has any, and return `sealed` with their size bucket in
        its claim, and their data set. After a failure, none of them stays in the store."""
        listing = next((file.content for file in execution.files if file.path == LARGE_RESULTS_FILE), None)
        if not folder.path or listing is None:
            return sealed, None
        listed = decode(listing, LargeFiles)
        key = derive_result_key(out_key(opened.secret.content_key) if opened.secret else None, listed)
        try:
            data = await self._store_chunks(folder, listed, key, terms)
        except (OSError, WorldError, QuotaReached, DataUnavailable) as error:
            await self._store.sweep()  # This removes the chunks that were stored before the failure.
            raise self._to_refusal(error) from None
        # The requester's node cannot decrypt the result, so this size signals that there are large files to fetch.
        size_bytes = max(listed.size_bytes, INLINE_TOTAL_BYTES_MAX + 1)
        return sealed._replace(body=replace(sealed.body, out_bucket_bytes=bucket(size_bytes, 1))), data

    async def _store_chunks(self, folder: ResultFolder, listed: LargeFiles, key: bytes, terms: KeepTerms) -> DataSet:
        plain = _PlainFiles(folder.path, listed, key)
        files = tuple(DataFile(file.path, file.size_bytes) for file in listed.files)

        async def take_chunk(number: int) -> bytes:
            _require_wanted(folder)
            return await asyncio.to_thread(plain.take_last_chunk, number)

        def describe() -> DataSet:
            digests = tuple(digest for _, digest in sorted(plain.digests.items()))
            return DataSet(key=key, files=files, chunks=digests)

        await self._store.keep_new(folder.name, listed.size_bytes, terms, take_chunk, lambda: chunk_list(describe()))
        return describe()

    def _to_refusal(self, error: Exception) -> DataUnavailable:
        """Convert an error into a refusal. It is sent to the requester's node, so it must not name a local file."""
        if isinstance(error, OSError):
            error = world_error(error, self._root or Path(), "writing under")
        if isinstance(error, DiskFull):
            return DataUnavailable("disk full: no room for the large files of the result")
        if isinstance(error, QuotaReached):
            return DataUnavailable(error.message)
        return error if isinstance(error, DataUnavailable) else DataUnavailable("the provider cannot store the result")


async def add_link(sealed: Sealed, guest: Guest, execution: Execution, state: DataSet | None) -> Sealed:
    """Add the link to the vote, if the job is a segment. It covers the chunks of `state`, so it comes after them."""
    if not guest.workspace.segment:
        return sealed
    link = await asyncio.to_thread(build_link, guest.run_input, execution, state)
    return sealed._replace(body=replace(sealed.body, vote=replace(sealed.body.vote, link=link)))


def _require_wanted(folder: ResultFolder) -> None:
    if not folder.is_wanted():
        raise DataUnavailable("the job was stopped while its result was sealed")
