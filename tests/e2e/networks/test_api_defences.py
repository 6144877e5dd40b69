"""Clocks, limits and TLS of an API, over real sockets. The application behind it only counts and repeats bytes."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path

import httpx2
import pytest
import uvloop
from msgspec.structs import replace
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send
from tests.support.networks.network import until
from tests.support.transport.api_certificates import api_certificate

from quorate.api import uvicorn_server
from quorate.api.bodies import send_paced
from quorate.api.uvicorn_server import STEP_BYTES, ConnectionLimits, address_group, answer_on
from quorate.errors import ContradictoryOptions, InvalidField, PortTaken
from quorate.home.config import TcpListener
from quorate.model.units import MIB
from quorate.node.deployment.tcp_listener import open_tcp_listener

pytestmark = pytest.mark.slow

PATIENT = ConnectionLimits(tick_s=0.01, head_ticks=10**6, step_ticks=10**6)
PLAIN = TcpListener("127.0.0.1:0")
WAIT_S = 120


def head(path: str, length: int = 0) -> bytes:
    return f"POST {path} HTTP/1.1\r\nHost: door\r\nContent-Length: {length}\r\n\r\n".encode()


class Served:
    """Callers may connect before `start`, so that no clock runs while a test sets its scene."""

    def __init__(self, door: TcpListener, held: contextlib.ExitStack) -> None:
        self.door, self._held = open_tcp_listener(door), held
        self.begun = self.ended = 0
        held.enter_context(self.door.listener)

    def call(self, first: bytes = b"") -> socket.socket:
        plain = self._held.enter_context(socket.create_connection(self.door.listener.getsockname(), WAIT_S))
        plain.sendall(first)
        return plain

    def start(self, **changes: int) -> None:
        loop = uvloop.new_event_loop()
        task = loop.create_task(answer_on(self.door.listener, self._app, self.door.tls, PATIENT._replace(**changes)))
        thread = threading.Thread(target=loop.run_until_complete, args=(asyncio.wait([task]),))
        thread.start()
        for step in (loop.close, thread.join, lambda: loop.call_soon_threadsafe(task.cancel)):
            self._held.callback(step)

    async def _app(self, scope: Scope, receive: Receive, send: Send) -> None:
        self.begun += 1
        with contextlib.suppress(ClientDisconnect):
            if scope["path"] != "/refuse":
                await Request(scope, receive).body()
            if scope["path"] == "/wait":
                await receive()
            await send_paced(Response(bytes(32 * MIB if scope["path"] == "/large" else 0)), send)
        self.ended += 1


def all_of(plain: socket.socket) -> bytes:
    """What arrives until the API ends the connection."""
    found = bytearray()
    with contextlib.suppress(ConnectionError):
        while part := plain.recv(MIB):
            found += part
    return bytes(found)


@pytest.fixture
def held(caplog: pytest.LogCaptureFixture) -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as stack:
        yield stack
    assert [record.getMessage() for record in caplog.get_records("call")] == []


@pytest.fixture
def served(held: contextlib.ExitStack) -> Served:
    return Served(PLAIN, held)


@pytest.fixture
def secured(tmp_path: Path) -> TcpListener:
    certificate, key = api_certificate(tmp_path)
    return replace(PLAIN, certificate=certificate, key=key)


def test_half_a_request_is_ended_and_a_long_wait_is_not(served: Served) -> None:
    waiting, silent = served.call(head("/wait")), served.call()
    halves = {b"head": served.call(head("/")[:-5]), b"body": served.call(head("/", 100) + b"half")}
    served.start(head_ticks=10, step_ticks=20)
    assert all_of(silent) == b""
    for field, half in halves.items():
        answer = all_of(half)
        assert answer.startswith(b"HTTP/1.1 408 ")
        assert b'"field":"%s"' % field in answer
    waiting.setblocking(False)
    with pytest.raises(BlockingIOError):
        waiting.recv(1)


@pytest.mark.parametrize(
    ("first", "drop"),
    [(head("/") + b"GET /", b"a"), (head("/", 10**12), b"a"), (head("/refuse", 10**12), bytes(2 * STEP_BYTES))],
    ids=["second head", "body", "refused body"],
)
def test_sending_without_end_keeps_no_connection(served: Served, first: bytes, drop: bytes) -> None:
    sender = served.call(first)
    served.start(head_ticks=20, step_ticks=20)
    with pytest.raises(ConnectionError):
        until(lambda: sender.sendall(drop), WAIT_S)


def test_a_slow_reader_is_ended(served: Served) -> None:
    reader = served.call(head("/large"))
    served.start(step_ticks=20)
    until(lambda: reader.recv(1) and served.ended, WAIT_S)
    assert len(all_of(reader)) < 16 * MIB


@pytest.mark.parametrize("junk", [b"\x16\x03\x01\r\n\r\n", b"GET /" + b"a" * 17_000], ids=["TLS", "long head"])
def test_what_is_no_request_gets_a_problem(served: Served, junk: bytes) -> None:
    sender = served.call(junk)
    served.start()
    assert b'"title":"MalformedBytes"' in all_of(sender)


@pytest.mark.parametrize("limit", ["connections", "per_address"])
def test_silent_connections_lock_nobody_out(served: Served, limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(uvicorn_server.ipaddress.IPv4Address, "is_loopback", limit == "connections")
    silent = [served.call() for _ in range(100)]
    served.start(**{limit: 4})
    assert served.call(head("/")).recv(MIB).startswith(b"HTTP/1.1 200 ")
    assert [all_of(one) for one in silent[:97]] == [b""] * 97
    for count in range(2, 6):
        served.call(head("/wait"))
        until(lambda count=count: served.begun == count, WAIT_S)
    refused = all_of(served.call())
    assert (refused[:12], b"retry-after: 1" in refused, served.ended) == (b"HTTP/1.1 429", True, 1)


def test_one_subscriber_of_ipv6_is_one_address() -> None:
    assert address_group("2001:db8::1") == address_group("2001:db8::2") != address_group("2001:db8:0:1::1")


def test_tls_answers_under_the_name_of_its_certificate(secured: TcpListener, held: contextlib.ExitStack) -> None:
    served = Served(secured, held)
    clear, halves = served.call(head("/")), [served.call(b"\x16\x03\x01") for _ in range(3)]
    served.start(connections=4)
    assert b"HTTP" not in all_of(clear)
    served.call()
    trusted = ssl.create_default_context(cadata=served.door.authority)
    answer = httpx2.get(f"{served.door.url}/large", verify=trusted, timeout=WAIT_S, trust_env=False)
    assert (len(answer.content), served.begun, all_of(halves[0])) == (32 * MIB, 1, b"")


def test_settings_that_are_refused(served: Served, secured: TcpListener) -> None:
    for door, error, words in (
        (TcpListener("0.0.0.0:7070"), ContradictoryOptions, "unencrypted"),
        (TcpListener("[::]:7070"), ContradictoryOptions, "unencrypted"),
        (TcpListener("7070"), InvalidField, "not a valid address"),
        (TcpListener(str(served.door.endpoint)), PortTaken, "in use"),
        (replace(PLAIN, origins=("*",)), InvalidField, "door-origin"),
        (replace(secured, key=""), ContradictoryOptions, "both a certificate file and a key file"),
        (replace(secured, certificate=secured.key), InvalidField, "door-certificate"),
    ):
        with pytest.raises(error, match=words):
            open_tcp_listener(door)
    Path(secured.key).chmod(0o644)
    with pytest.raises(InvalidField, match="chmod 600"):
        open_tcp_listener(secured)
