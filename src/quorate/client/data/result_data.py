"""Describes the large files of a result as a data set, whose sealed chunks are already at the user's node.

The vote covers the digests of the files, but not those of the chunks. So the client accepts a list of chunks without
reading them only if most of the agreeing members have sent it (docs/security/jobs.md).
"""

from __future__ import annotations

import asyncio
import hashlib

from quorate.api.endpoints.jobs import JobName, ResultChunk, result_chunk, result_data
from quorate.client.results.result_chunks import STALL_S_MAX
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.data_sealing import DataCipher, chunk_list, derive_result_key, use_of
from quorate.crypto.digests import blob_digest
from quorate.errors import BadCommitment, InvalidField, NoNetwork, NotFinished
from quorate.model.job_parts.dataset import DataFile, DataSet, chunk_count
from quorate.model.responses.views import ResultData
from quorate.model.runs.large_files import LargeFile, LargeFiles
from quorate.model.units import digest_named
from quorate.privacy.tier import JobKeys


async def fetch_result_set(api: ApiClient, job: str, keys: JobKeys | None, large: tuple[LargeFile, ...]) -> DataSet:
    """Return the data set of the `large` files that the result of `job` lists, once the node has all of its chunks."""
    if not large:
        message = f"the result of job {job[:12]} has no large files"
        raise InvalidField(message, field="job", fix="pass its files to the next job as ordinary files")
    listed = LargeFiles(files=large)
    found = await _wait_for_chunks(api, job)
    if len(found.chunks) != chunk_count(listed.size_bytes):
        raise _mismatch_error(job)
    data = DataSet(
        key=derive_result_key(keys.out_key if keys else None, listed),
        files=tuple(DataFile(file.path, file.size_bytes) for file in large),
        chunks=tuple(map(digest_named, found.chunks)),
    )
    if use_of(chunk_list(data)).digest.hex() != found.digest:
        raise _mismatch_error(job)
    if not found.is_confirmed:
        await _verify_content(api, job, data, large)
    return data


async def _wait_for_chunks(api: ApiClient, job: str) -> ResultData:
    """Ask until no chunk is missing, also across restarts of the node. Raise NotFinished if the download stalls."""
    now = asyncio.get_running_loop().time
    previous = None
    advanced_s = now()
    while True:
        try:
            found = await api.ask(result_data, JobName(job))
        except NoNetwork:
            if now() >= advanced_s + STALL_S_MAX:
                raise
            await api.wait_for_return()
            continue
        if not found.missing_chunks:
            return found
        if found != previous:
            previous = found
            advanced_s = now()
        elif now() >= advanced_s + STALL_S_MAX:
            message = f"the node is still fetching the large files of job {job[:12]}, and no provider is sending them"
            raise NotFinished(message, field="result", fix="try again later; the node keeps trying")


async def _verify_content(api: ApiClient, job: str, data: DataSet, large: tuple[LargeFile, ...]) -> None:
    """Read all chunks, and compare them with the voted files. Every member has the key, so a single one could have
    sealed other content."""
    unread = memoryview(b"")
    number = 0
    for file in large:
        hashed = hashlib.sha256()
        left_bytes = file.size_bytes
        while left_bytes:
            if not unread:
                unread = memoryview(await _read_listed_chunk(api, job, data, number))
                number += 1
            part = unread[:left_bytes]
            hashed.update(part)
            left_bytes -= len(part)
            unread = unread[len(part) :]
        if hashed.digest() != file.sha256:
            raise _mismatch_error(job)


async def _read_listed_chunk(api: ApiClient, job: str, data: DataSet, number: int) -> bytes:
    """Return the plaintext of a chunk, which must be the one that `data` lists."""
    sealed = await api.ask(result_chunk, ResultChunk(job, number))
    if blob_digest(sealed) != data.chunks[number]:
        raise _mismatch_error(job)
    return b"".join(DataCipher(data.key, data.size_bytes).blocks_of(number, sealed))


def _mismatch_error(job: str) -> BadCommitment:
    message = f"the chunks at the node are not the large files that the result of job {job[:12]} lists"
    return BadCommitment(message, field="result", fix="try again later; if the error persists, run the job again")
