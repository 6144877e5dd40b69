"""Serves HTTP on an already listening socket, and closes connections that are too slow or stalled.

uvicorn implements the protocol. This module accepts the connections itself, so that they are counted before their TLS
handshake. Timeouts count ticks, one a second, so a pause of the node itself does not count against any caller.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import logging
import re
import socket
from email.utils import formatdate
from functools import partial
from itertools import takewhile
from ssl import SSLContext
from typing import Literal, NamedTuple
from urllib.parse import unquote

import h11
import uvicorn
from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from quorate.api.error_responses import raw_error_response
from quorate.errors import MalformedBytes, QuorateError, TooFast, TooSlow
from quorate.files.operating_system import IS_WINDOWS
from quorate.model.units import KIB
from quorate.sockets.unsent_bytes import limit_unsent_bytes

CLOSE_S = 1
KEEP_ALIVE_S = 75
HEAD_BYTES_MAX = 16 * KIB
_INTERNET = (socket.AF_INET, socket.AF_INET6)
_SELECTED_SOCKETS_MAX = 512  # of `select` on Windows
STEP_BYTES = 64 * KIB
ACCEPTS_AT_ONCE = 32
FILES_PER_CONNECTION = 4
"""A listener may use at most a quarter of the process's file descriptors. Stores, peers and workers need the rest."""

_ABSOLUTE_TARGET = re.compile(rb"(?i)https?://([^/@#]+)(/.*)?")
_Stage = Literal["head", "body", "work", "answer", "refused body", "idle"]


class ConnectionLimits(NamedTuple):
    """Headers must arrive within `head_ticks`, and bodies must advance by STEP_BYTES within `step_ticks`. `per_address`
    does not apply to this machine or to the `proxy`, where many users share one address."""

    tick_s: float = 1
    head_ticks: int = 10
    step_ticks: int = 30
    connections: int = 2_048
    per_address: int = 256
    proxy: str = ""


USUAL = ConnectionLimits()


class _Connection(H11Protocol):
    def __init__(self, peers: _Connections, address: str, plain: socket.socket) -> None:
        super().__init__(peers.settings, peers.state, {})
        self._peers = peers
        self.address = address
        self._last: _Stage = "head"
        self._ticks = self._moved_bytes = self._unsent_bytes = 0
        self._is_handed_over = False
        self._opening = self.loop.create_task(self._open(plain))
        self._opening.add_done_callback(lambda _: None if self._is_handed_over else plain.close())

    async def _open(self, plain: socket.socket) -> None:
        self._is_handed_over = True  # the loop now owns the socket; closing it twice could close another file
        try:
            await self.loop.connect_accepted_socket(lambda: self, plain, ssl=self._peers.tls)
        except (OSError, asyncio.CancelledError):
            self._peers.forget(self)

    @property
    def stage(self) -> _Stage:
        if self.cycle is None:
            return "head"
        if self.transport.get_write_buffer_size():
            return "answer"
        if self.conn.their_state is h11.SEND_BODY:
            if self.cycle.response_complete:
                return "refused body"
            return "work" if self.flow.read_paused else "body"
        if not self.cycle.response_complete:
            return "work"
        return "head" if self.timeout_keep_alive_task is None else "idle"

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        self._moved_bytes += len(data)
        if self._moved_bytes >= STEP_BYTES and self.stage in ("body", "work"):
            self._progress()

    def resume_writing(self) -> None:
        super().resume_writing()
        self._progress()

    def on_response_complete(self) -> None:
        self._progress()
        super().on_response_complete()

    def connection_lost(self, exc: Exception | None) -> None:
        self._peers.forget(self)
        self._unset_keepalive_if_required()
        super().connection_lost(exc)

    def send_400_response(self, msg: str) -> None:
        limit = f"HTTP/1.1 with {HEAD_BYTES_MAX} bytes of headers"
        self.end(
            MalformedBytes(
                "the data received is not a valid HTTP request",
                field="request",
                limit=limit,
                fix="check the URL scheme and the headers",
            )
        )

    def _progress(self) -> None:
        self._ticks = self._moved_bytes = self._unsent_bytes = 0
        self._peers.renew(self)

    def tick(self, limits: ConnectionLimits) -> None:
        stage = self.stage
        self._last, self._ticks = stage, self._ticks + 1 if stage == self._last else 0
        if stage == "answer":
            unsent = self.transport.get_write_buffer_size()
            if self._unsent_bytes - unsent >= STEP_BYTES:
                self._progress()
            self._unsent_bytes = max(self._unsent_bytes, unsent)
        ticks = limits.step_ticks if stage in ("body", "answer") else limits.head_ticks
        if stage in ("work", "idle") or self._ticks <= ticks:
            return
        limit = f"{f'{STEP_BYTES} bytes' if stage == 'body' else 'all of it'} in {ticks * limits.tick_s:g} s"
        # Send no error to a client without a request, which would take it for the response to its next one.
        has_request = stage == "body" or self.conn.trailing_data[0]
        self.end(
            TooSlow(
                "timed out waiting for the request to arrive", field=stage, limit=limit, fix="send the request again"
            )
            if has_request
            else None
        )

    def end(self, error: QuorateError | None = None) -> None:
        self._peers.forget(self)
        if self.transport is None:
            self._opening.cancel()
            return
        if error and self.conn.our_state in (h11.IDLE, h11.SEND_RESPONSE) and not self.transport.is_closing():
            self.transport.write(raw_error_response(error))
        if self.cycle:
            self.cycle.disconnected = True
        # Also abort, since `close` waits for a peer that may never read. The delay lets uvloop write the error.
        self.transport.close()
        self.loop.call_later(0.01 if error else 0, self.transport.abort)


class _Connections:
    """The connections of one listener, ordered by their last progress, oldest first."""

    def __init__(self, app: ASGIApp, tls: SSLContext | None, limits: ConnectionLimits) -> None:
        self.settings = uvicorn.Config(
            partial(_in_origin_form, app),
            interface="asgi3",
            http=H11Protocol,
            lifespan="off",
            ws="none",
            log_config=None,
            log_level=logging.ERROR,  # so that anonymous clients cannot fill the log with warnings
            access_log=False,
            proxy_headers=False,
            timeout_keep_alive=KEEP_ALIVE_S,
            h11_max_incomplete_event_size=HEAD_BYTES_MAX,
        )
        self.settings.load()
        self.state = ServerState()
        self.tls = tls
        self._limits = limits._replace(connections=affordable(limits.connections))
        self._all: dict[_Connection, None] = {}
        self._by_address: dict[str, dict[_Connection, None]] = {}

    def accept(self, listener: socket.socket) -> None:
        for _ in range(ACCEPTS_AT_ONCE):
            try:
                plain, peer = listener.accept()
            except (BlockingIOError, ConnectionError):
                return
            except OSError:
                # The process is out of file descriptors. The next tick resumes accepting.
                asyncio.get_running_loop().remove_reader(listener.fileno())
                return
            is_for_many = listener.family not in _INTERNET or peer[0] == self._limits.proxy
            self._admit(plain, "" if is_for_many else address_group(peer[0]))

    def _admit(self, plain: socket.socket, address: str) -> None:
        plain.setblocking(False)
        if limit := self._make_room(address):
            with plain, contextlib.suppress(OSError):
                if not self.tls:
                    plain.send(
                        raw_error_response(
                            TooFast(
                                "there are too many open connections",
                                field="connections",
                                limit=str(limit),
                                fix="close some connections",
                            )
                        )
                    )
                    plain.recv(HEAD_BYTES_MAX)  # unread bytes would reset the connection
            return
        if plain.family in _INTERNET:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # Otherwise the kernel buffers megabytes for a slow reader, which hides how slowly it reads.
            limit_unsent_bytes(plain, STEP_BYTES)
        connection = _Connection(self, address, plain)
        self._all[connection] = self._by_address.setdefault(address, {})[connection] = None

    def _make_room(self, address: str) -> int:
        """If a limit is reached, evict the connection that has stalled longest, so that silent ones lock nobody out.
        Return 0 on success, or the limit if the node is busy with a request on every connection."""
        own = self._by_address.get(address, {}) if address else {}
        for group, limit in ((own, self._limits.per_address), (self._all, self._limits.connections)):
            if len(group) >= limit:
                working = list(takewhile(lambda one: one.stage == "work", group))
                if len(working) == len(group):
                    return limit
                for one in working:  # move to the end, or every accept would rescan thousands of open streams
                    self.renew(one)
                next(iter(group)).end()
        return 0

    def renew(self, connection: _Connection) -> None:
        if connection in self._all:
            for group in (self._all, self._by_address[connection.address]):
                group[connection] = group.pop(connection)

    def forget(self, connection: _Connection) -> None:
        if connection in self._all:
            del self._all[connection], self._by_address[connection.address][connection]
            if not self._by_address[connection.address]:
                del self._by_address[connection.address]

    def tick(self) -> None:
        self.state.default_headers = [(b"date", formatdate(usegmt=True).encode())]
        for connection in list(self._all):
            connection.tick(self._limits)

    async def close(self) -> None:
        """Close all connections. Requests in progress get CLOSE_S to finish; the other clients can retry."""
        for connection in [one for one in self._all if one.stage in ("head", "idle")]:
            connection.end()
        try:
            if self.state.tasks:
                await asyncio.wait(self.state.tasks, timeout=CLOSE_S)
        finally:
            for connection in list(self._all):
                connection.end()
        await asyncio.sleep(0.01)  # lets streams notice the disconnect and end
        for task in self.state.tasks:
            task.cancel()
        if self.state.tasks:
            await asyncio.wait(self.state.tasks, timeout=CLOSE_S)


async def answer_on(
    listener: socket.socket, app: ASGIApp, tls: SSLContext | None = None, limits: ConnectionLimits = USUAL
) -> None:
    """Serve `app` until cancelled. The caller must close `listener` afterwards."""
    peers = _Connections(app, tls, limits)
    loop = asyncio.get_running_loop()
    descriptor = listener.fileno()
    listener.setblocking(False)
    try:
        while True:
            peers.tick()
            loop.add_reader(descriptor, peers.accept, listener)
            await asyncio.sleep(limits.tick_s)
    finally:
        loop.remove_reader(descriptor)
        await peers.close()


async def _in_origin_form(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Convert an absolute URL in the request line to a path and a `Host` header (RFC 9112, section 3.2.2)."""
    if found := _ABSOLUTE_TARGET.fullmatch(scope["raw_path"]):
        host, path = found.groups(b"/")
        headers = [(b"host", host), *(header for header in scope["headers"] if header[0] != b"host")]
        scope = {**scope, "raw_path": path, "path": unquote(path), "headers": headers}
    await app(scope, receive, send)


def address_group(host: str) -> str:
    """Return the key for per-address limits: "" for loopback, the IPv4 address, or an IPv6 subscriber's /64."""
    address = ipaddress.ip_address(host)
    address = getattr(address, "ipv4_mapped", None) or address  # a proxy may send an IPv4-mapped address
    return "" if address.is_loopback else address.packed[:8].hex()


def affordable(connections: int) -> int:
    """Raise the limit of open files as far as needed and allowed, and return how many of `connections` fit."""
    if IS_WINDOWS:
        return min(connections, _SELECTED_SOCKETS_MAX // FILES_PER_CONNECTION)
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    files = max(soft, min(hard, FILES_PER_CONNECTION * connections))
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, hard))
    return min(connections, files // FILES_PER_CONNECTION)
