"""A persistent HTTP/1.1 connection to the node's API (its "door") over a Unix socket, TCP or TLS, built on h11."""

from __future__ import annotations

import asyncio
import ipaddress
import ssl
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

import h11

from quorate.errors import InvalidField, TooLarge
from quorate.model.users.access import DoorAddress

CONNECT_S = 5.0
READ_BYTES = 1 << 18
JOINED_BYTES_MAX = 1 << 16
"""A body up to this size is sent in one write together with the headers."""


class Broken(Exception):
    """The connection ended before the response was complete, or the response was not valid HTTP."""


class HttpAnswer(NamedTuple):
    status: int
    body: bytes


class ApiTarget(NamedTuple):
    """A TCP or TLS address of a node's API. `name` is the value of the Host header."""

    host: str
    port: int
    name: str
    tls: ssl.SSLContext | None
    server_name: str | None

    def __str__(self) -> str:
        return f"{'https' if self.tls else 'http'}://{self.name}"


def parse_address(address: DoorAddress) -> Path | ApiTarget:
    """Parse the address of a node's API. Raises InvalidField if it is invalid, or is plain HTTP to another machine."""
    if address.url.startswith("unix:"):
        return Path(address.url.removeprefix("unix:"))
    try:
        url = urlsplit(address.url)
        host = (url.hostname or "").encode("idna").decode()
        if url.scheme == "https" and host and url.netloc.isascii():
            tls = ssl.create_default_context(cadata=address.authority or None)
            tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # also trust the server's own certificate as an authority
            return ApiTarget(host, url.port or 443, url.netloc, tls, address.server_name or host)
        if url.scheme == "http" and (host == "localhost" or ipaddress.ip_address(host).is_loopback):
            return ApiTarget(host, url.port or 80, url.netloc, None, None)
    except (ValueError, TypeError, ssl.SSLError):
        pass
    limit = "https with a valid certificate authority, http on this machine, or unix:PATH"
    raise InvalidField(
        f"{address.url[:100]!a} is not a usable address for a node",
        field="door",
        limit=limit,
        fix="ask the node's owner for its address",
    )


def _check_size(size: int, bytes_max: int | None) -> int:
    if bytes_max is not None and size > bytes_max:
        raise TooLarge(
            f"the node's response has {size:,} bytes or more, which is too large",
            field="answer",
            limit=f"{bytes_max:,} bytes",
        )
    return size


class Connection:
    """Sends one request at a time. Close it after an exception, or when `goes_on` (keep-alive) is false."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, host: str = "door") -> None:
        self.authorization = ""
        self._host = host
        self._reader = reader
        self._writer = writer
        self._http = h11.Connection(h11.CLIENT)
        self.goes_on = True

    @classmethod
    async def open(cls, place: Path | ApiTarget) -> Connection:
        """Connect to a Unix socket or a TCP address. Raises OSError, which includes TimeoutError."""
        async with asyncio.timeout(CONNECT_S):
            if isinstance(place, Path):
                return cls(*await asyncio.open_unix_connection(place, limit=READ_BYTES))
            host, port, name, tls, server_name = place
            ends = await asyncio.open_connection(host, port, ssl=tls, server_hostname=server_name, limit=READ_BYTES)
            return cls(*ends, name)

    def close(self) -> None:
        self._writer.close()

    async def ask(
        self, method: str, path: str, body: bytes | None, patience_s: float, bytes_max: int | None = None
    ) -> HttpAnswer:
        """Send a request and return the response. Raises Broken, or TimeoutError after `patience_s` of silence."""
        try:
            async with asyncio.timeout(patience_s) as waiting:
                await self._send_request(method, path, body)
                status, size, pieces = 0, 0, []
                async for event in self._events():
                    if isinstance(event, h11.Response):
                        status = event.status_code
                    elif isinstance(event, h11.Data):
                        pieces.append(bytes(event.data))
                        size = _check_size(size + len(event.data), bytes_max)
                        waiting.reschedule(asyncio.get_running_loop().time() + patience_s)
                self._end_of_cycle()
                return HttpAnswer(status, b"".join(pieces))
        except (h11.ProtocolError, ConnectionError, ssl.SSLError) as error:
            raise Broken(str(error)) from None

    def _end_of_cycle(self) -> None:
        """Record whether the connection stays open after this response, and if so, reset it for the next request."""
        self.goes_on = self._http.our_state is h11.DONE and self._http.their_state is h11.DONE
        if self.goes_on:
            self._http.start_next_cycle()

    async def stream(self, path: str, patience_s: float) -> AsyncGenerator[int | bytes, None]:
        """Send a GET request, and yield the status and then the body as it arrives. Raises the errors of `ask`."""
        try:
            await self._send_request("GET", path, None)
            events = self._events()
            while True:
                async with asyncio.timeout(patience_s):
                    event = await anext(events, None)
                if event is None:
                    return
                if isinstance(event, h11.Response):
                    yield event.status_code
                elif isinstance(event, h11.Data):
                    yield bytes(event.data)
        except (h11.ProtocolError, ConnectionError, ssl.SSLError) as error:
            raise Broken(str(error)) from None

    async def _send_request(self, method: str, path: str, body: bytes | None) -> None:
        headers = [("host", self._host)]
        if self.authorization:
            headers.append(("authorization", self.authorization))
        if body is not None:
            headers.append(("content-length", str(len(body))))
        head = self._http.send(h11.Request(method=method, target=path, headers=headers)) or b""
        data = (self._http.send(h11.Data(data=body)) or b"") if body else b""
        self._http.send(h11.EndOfMessage())
        for piece in (head + data,) if len(data) <= JOINED_BYTES_MAX else (head, data):
            self._writer.write(piece)
        await self._writer.drain()

    async def _events(self) -> AsyncGenerator[h11.Event, None]:
        """Yield the h11 events of one response."""
        while True:
            event = self._http.next_event()
            if event is h11.NEED_DATA:
                self._http.receive_data(await self._reader.read(READ_BYTES))
            elif isinstance(event, h11.Event) and not isinstance(event, h11.ConnectionClosed):
                yield event
                if isinstance(event, h11.EndOfMessage):
                    return
            else:
                raise Broken("closed")
