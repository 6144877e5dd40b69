"""Requests byte ranges of blobs from peers, and serves their requests. Both use authenticated messages."""

from __future__ import annotations

import asyncio
import logging
import secrets
import struct
from collections.abc import Callable

from quorate.adapters.transport.limits import BLOB_OFFSET_MAX, BLOB_RANGE_BYTES_MAX
from quorate.errors import WorldError
from quorate.model.units import Digest, NodeId
from quorate.ports import BlobSource

RANGE = struct.Struct(">32sQI")  # a request: the blob's digest, the offset and the size
HEAD_BYTES = 9
"""The header has one byte for the message kind, and a random nonce that the response repeats."""
_LOG = logging.getLogger(__name__)
_ASK, _FOUND, _ABSENT, _FAILED, _BUSY, _GONE = (bytes([kind]) for kind in range(16, 22))
_REASONS = {
    _BUSY: "the peer is busy",
    _FAILED: "the peer could not read the blob",
    _FOUND: "the peer sent more data than was requested",
    _GONE: "the peer did not respond",
}
_SERVED_AT_ONCE_MAX = 64


class Ranges:
    def __init__(self, blobs: BlobSource, send: Callable[[NodeId, bytes], None]) -> None:
        self._blobs, self._send = blobs, send
        self._waiting: dict[tuple[NodeId, bytes], asyncio.Future[bytes]] = {}
        self._serving: set[asyncio.Task[None]] = set()

    async def fetch(self, peer: NodeId, digest: Digest, offset: int, size: int) -> bytes | None:
        nonce = secrets.token_bytes(HEAD_BYTES - 1)
        waiting = self._waiting[peer, nonce] = asyncio.get_running_loop().create_future()
        try:
            self._send(peer, _ASK + nonce + RANGE.pack(digest, offset, size))
            response: bytes = await waiting
        finally:
            del self._waiting[peer, nonce]
        if response[:1] == _FOUND and len(response) <= HEAD_BYTES + size:
            return response[HEAD_BYTES:]
        if response[:1] == _ABSENT:
            return None
        raise WorldError(_REASONS[response[:1]], field="peer", fix="try again or ask another peer")

    def receive(self, peer: NodeId, message: bytes, *, congested: bool) -> None:
        """Handle a request or response, or raise ValueError. If the peer's stream is `congested`, refuse requests."""
        kind, nonce = message[:1], message[1:HEAD_BYTES]
        if kind in (_FOUND, _ABSENT, _FAILED, _BUSY):
            waiting = self._waiting.get((peer, nonce))
            if waiting is not None and not waiting.done():
                waiting.set_result(message)
            return
        if kind != _ASK or len(message) != HEAD_BYTES + RANGE.size:
            raise ValueError("a peer sent a message that is not a valid request for a part of a blob")
        digest, offset, size = RANGE.unpack_from(message, HEAD_BYTES)
        if size > BLOB_RANGE_BYTES_MAX or offset > BLOB_OFFSET_MAX:
            raise ValueError("a peer requested a part of a blob whose size or offset is too large")
        if congested or len(self._serving) >= _SERVED_AT_ONCE_MAX:
            self._send(peer, _BUSY + nonce)
            return
        task = asyncio.create_task(self._serve(peer, nonce, Digest(digest), offset, size), name="mesh-blob")
        self._serving.add(task)
        task.add_done_callback(self._serving.discard)

    async def _serve(self, peer: NodeId, nonce: bytes, digest: Digest, offset: int, size: int) -> None:
        try:
            data = await self._blobs(peer, digest, offset, size)
        except Exception as error:  # the peer must get a response, whatever fails
            _LOG.error("blob source failed: %s", type(error).__name__)
            self._send(peer, _FAILED + nonce)
        else:
            self._send(peer, _ABSENT + nonce if data is None else _FOUND + nonce + data)

    def give_up(self, is_gone: Callable[[NodeId], bool]) -> None:
        for (peer, _), waiting in self._waiting.items():
            if is_gone(peer) and not waiting.done():
                waiting.set_result(_GONE)

    def close(self) -> None:
        self.give_up(lambda peer: True)
        for task in self._serving:
            task.cancel()
