"""A client for the JSON-RPC of CometBFT (the engine), which listens only on a Unix socket in a private directory.

An engine that starts from a snapshot must request block headers from other engines. It sends these requests to a relay
on another Unix socket, which forwards them over the nodes' own network. So no machine has an open RPC port.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Literal

import h11
import msgspec

from quorate.errors import WorldError

CALL_S = 10.0  # the timeout of one RPC call
QUESTION_BYTES_MAX = 1_024


class HeaderQuestion(msgspec.Struct, frozen=True):
    """An RPC request from another validator. Only these read-only methods are allowed."""

    method: Literal["commit", "validators", "consensus_params"]
    params: dict[str, str | None] = {}
    id: int = 0

    @property
    def subject(self) -> bytes:
        return msgspec.json.encode((self.method, self.params), order="sorted")


def has_result(answer: bytes) -> bool:
    return b'"result"' in answer[:64]


async def call_engine(socket: Path, method: str, params: object = None, number: int = 0) -> bytes:
    """Call an RPC method, and return the JSON response. Raises WorldError if the engine does not respond."""
    body = msgspec.json.encode({"jsonrpc": "2.0", "id": number, "method": method, "params": params or {}})
    return await _post(socket, method, b"POST / HTTP/1.0", body)


async def give_entry(socket: Path, entry: bytes) -> None:
    """Submit an entry to the engine. Raises WorldError if it does not respond. The entry is form-encoded, because the
    engine parses JSON several times over, which took a quarter of its processor time."""
    head = b"POST /broadcast_tx_async HTTP/1.0\r\nContent-Type: application/x-www-form-urlencoded"
    await _post(socket, "broadcast_tx_async", head, b"tx=0x" + entry.hex().encode())


async def _post(socket: Path, method: str, head: bytes, body: bytes) -> bytes:
    try:
        async with asyncio.timeout(CALL_S):
            reader, writer = await asyncio.open_unix_connection(socket)
            with contextlib.closing(writer):
                # In HTTP/1.0, the response ends when the connection closes.
                writer.write(b"%b\r\nContent-Length: %d\r\n\r\n%b" % (head, len(body), body))
                return (await reader.read()).partition(b"\r\n\r\n")[2]
    except OSError as error:
        raise WorldError(
            f"CometBFT did not respond to {method}: {error.strerror or 'timed out'}", field="cometbft"
        ) from None


async def result_of(socket: Path, method: str, params: object = None) -> Any:
    """Call an RPC method, and return its decoded result. Raises WorldError if the call fails."""
    answer = await call_engine(socket, method, params)
    try:
        return msgspec.json.decode(answer)["result"]
    except (msgspec.DecodeError, KeyError):
        raise WorldError(
            f"the CometBFT call {method} failed: {answer[:300].decode(errors='replace')}", field="cometbft"
        ) from None


async def relay(
    fetch: Callable[[bytes], Awaitable[bytes]], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Serve one HTTP request from the local engine, by passing its body to `fetch` and sending back the result."""
    http, question = h11.Connection(h11.SERVER), b""
    with contextlib.closing(writer), contextlib.suppress(OSError, h11.ProtocolError):
        while not isinstance(event := http.next_event(), h11.EndOfMessage):
            if event is h11.NEED_DATA:
                http.receive_data(await reader.read(QUESTION_BYTES_MAX))
            elif isinstance(event, h11.Data):
                question += event.data
            if isinstance(event, h11.ConnectionClosed) or len(question) > QUESTION_BYTES_MAX:
                return
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + await fetch(question))
        await writer.drain()
