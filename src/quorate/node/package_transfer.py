"""Transfers package files between nodes, for machines whose package index lacks them. A peer requests ranges of a file
as it does for a blob, with the file's SHA-256 as the digest. Every node serves the packages of the runtimes. For
wheels, see `wheels.py` of the provider and of the requester."""

from __future__ import annotations

import asyncio
import hashlib
import io
from collections.abc import Callable, Sequence
from functools import cache
from typing import IO, Any

from quorate.errors import UnknownBlob
from quorate.execute.native.rootfs import required_packages
from quorate.execute.packages.file_store import PackageFiles, PinnedFile
from quorate.execute.runtimes.published import published
from quorate.execute.sandbox.install import BACKEND_PACKAGES
from quorate.model.units import Digest, NodeId
from quorate.node.node import Node
from quorate.node.transfers.blob_fetcher import Fetcher
from quorate.node.transfers.range_requests import PAUSE_S

BEGIN_S = 60  # the time allowed for a download to begin
BYTES_PER_S_MIN = 100_000


def download_timeout_s(size_bytes: int) -> float:
    """Return the timeout for a whole download, so that a peer that sends very slowly cannot delay it further."""
    return BEGIN_S + size_bytes / BYTES_PER_S_MIN


async def download(
    fetcher: Fetcher,
    sha256: bytes,
    size_bytes: int,
    file: IO[bytes],
    sources: Sequence[NodeId],
    others: Sequence[NodeId],
) -> bool:
    """Download into `file`, and return whether it succeeded. The `sources` have the file, and `others` may have it."""
    arriving, digest = _ArrivingFile(file), Digest(sha256)
    await arriving.discard(digest)
    try:
        async with asyncio.timeout(download_timeout_s(size_bytes)):
            return await fetcher.fetch_into(arriving, digest, size_bytes, sources, others)
    except TimeoutError:
        return False


async def file_range(files: PackageFiles, sha256: bytes, offset: int, size: int) -> bytes | None:
    def read() -> bytes | None:
        try:
            with files.path(sha256).open("rb") as file:
                file.seek(offset)
                return file.read(size)
        except OSError:
            return None

    return await asyncio.to_thread(read)


async def wait_while(is_wanted: Callable[[], bool], task: asyncio.Future[Any]) -> None:
    """Wait until `task` is done or no longer wanted. The task is cancelled only if this wait is cancelled."""
    try:
        while is_wanted() and not task.done():
            await asyncio.wait([task], timeout=PAUSE_S)
    except asyncio.CancelledError:
        task.cancel()
        await asyncio.wait([task])
        raise


async def lend_runtime_package(
    files: PackageFiles, peer: NodeId, sha256: Digest, offset: int, size: int
) -> bytes | None:
    return await file_range(files, sha256, offset, size) if sha256 in _runtime_sizes() else None


async def runtime_package_from_peers(node: Node, sha256: bytes) -> bytes:
    """Download a runtime package into memory (none is larger than a blob), or raise UnknownBlob."""
    size_bytes, file = _runtime_sizes().get(sha256), io.BytesIO()
    await node.contacts.look_for_lenders()
    peers = sorted(node.peers() - {node.node_id})
    if not size_bytes or not await download(node.fetcher, sha256, size_bytes, file, sources=(), others=peers):
        raise UnknownBlob(f"no peer has the runtime package {sha256.hex()[:16]}", field="sha256")
    return file.getvalue()


@cache
def _runtime_sizes() -> dict[bytes, int]:
    files: list[PinnedFile] = [*required_packages(), *BACKEND_PACKAGES]
    files += [known.original for known in published() if known.original]
    sizes = {bytes.fromhex(known.wheel.sha256): known.wheel.size_bytes for known in published()}
    return sizes | {file.sha256: file.size_bytes for file in files}


class _ArrivingFile:
    """Implements `Downloads` for one package file, and checks its SHA-256."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._hash = hashlib.sha256()

    def received(self, digest: Digest) -> int:
        return self._file.tell()

    async def append(self, digest: Digest, offset: int, data: bytes) -> int:
        self._hash.update(data)
        self._file.write(data)
        return self._file.tell()

    async def finish(self, digest: Digest, name: Digest | None = None) -> bool:
        return self._hash.digest() == digest

    async def discard(self, digest: Digest) -> None:
        self._file.seek(0)
        self._file.truncate()
        self._hash = hashlib.sha256()
