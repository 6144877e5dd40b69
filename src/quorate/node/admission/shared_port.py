"""Lets the port of an admission endpoint also carry the traffic of its hub.

A caller of the endpoint names its protocol in the first TLS record (ALPN), and Zenoh names none. The record is only
peeked at, so each of the two servers does its own handshake, and the hub still demands a member's certificate.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket

from quorate.model.network_membership import MEMBERS_MAX
from quorate.model.nodes.addresses import parse_endpoint
from quorate.node.admission.client import HYBRID_ALPN
from quorate.sockets.https_proxy import connect
from quorate.sockets.socket_relay import IDLE_S, relay

_HEADER_BYTES = 5
_RECORD_BYTES_MAX = 16_384
_HANDSHAKE = b"\x16\x03"
_ALPN_ENTRY = bytes([len(HYBRID_ALPN)]) + HYBRID_ALPN.encode()
_POLL_S = 0.05
_CONNECT_S = 5.0


class SharedPort:
    """Relays connections to the hub that listens at `hub`.

    They do not count towards the endpoint's connection limit, so a flood evicts no member. Nor can strangers fill
    `links_max`: the endpoint accepts 200 connections a second, and Zenoh ends an unfinished handshake after 10 s.
    """

    def __init__(self, hub: str, links_max: int = MEMBERS_MAX, idle_s: float = IDLE_S) -> None:
        address = parse_endpoint(hub, "listen")
        self._hub = address._replace(host={"0.0.0.0": "127.0.0.1", "::": "::1"}.get(address.host, address.host))
        self._links_max = links_max
        self._idle_s = idle_s
        self._links: set[asyncio.Task[None]] = set()

    async def take_traffic(self, connection: socket.socket) -> bool:
        """Return False for a client of the endpoint, and relay or close any other connection. Call with a timeout."""
        with contextlib.ExitStack() as on_refusal:
            on_refusal.enter_context(connection)
            is_traffic = _ALPN_ENTRY not in await _peek_record(connection)
            if is_traffic:
                inner = on_refusal.enter_context(await connect(self._hub, None, _CONNECT_S))
                if len(self._links) >= self._links_max:
                    return True
                link = asyncio.create_task(relay(connection, inner, self._idle_s))
                self._links.add(link)
                link.add_done_callback(self._links.discard)
            on_refusal.pop_all()
            return is_traffic

    def close(self) -> None:
        for link in self._links:
            link.cancel()


async def _peek_record(connection: socket.socket) -> bytes:
    header = await _peek(connection, _HEADER_BYTES)
    size = int.from_bytes(header[3:], "big")
    if not header.startswith(_HANDSHAKE) or size > _RECORD_BYTES_MAX:
        raise ConnectionAbortedError
    return await _peek(connection, _HEADER_BYTES + size)


async def _peek(connection: socket.socket, size: int) -> bytes:
    """Poll until `size` bytes have arrived. A socket with unread bytes is always readable, so it cannot be awaited."""
    while True:
        with contextlib.suppress(BlockingIOError):
            if not (data := connection.recv(size, socket.MSG_PEEK)):
                raise EOFError
            if len(data) == size:
                return data
        await asyncio.sleep(_POLL_S)
