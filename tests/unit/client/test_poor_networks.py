"""The client's transport against slow, silent and lost connections and against proxies, all on the loopback address."""

from __future__ import annotations

import asyncio
import contextlib
import re
import socket
import ssl
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from tests.support.transport.api_certificates import api_certificate

from quorate.api.products import ENDPOINTS
from quorate.client.transport import api_client, connection, upload_progress
from quorate.client.transport.api_client import ApiClient
from quorate.client.transport.repetition import HARMLESS_POSTS, RECOGNIZED_POSTS, follows_loss
from quorate.errors import NoNetwork, QuorateError, WorldError, WrongNetwork
from quorate.model.units import KIB, MIB
from quorate.model.users.access import DoorAddress
from quorate.sockets import unsent_bytes

Behaviour = Callable[[asyncio.StreamReader, asyncio.StreamWriter, int], Awaitable[None]]
"""What the node does after the headers of a request, which declare a body of this size."""
GOOD = b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ngood"
ATTEMPTS = 1 + len(api_client.RESEND_PAUSES_S)
NEAR, FAR = "near.test", "far.test"  # only the proxy can resolve the second name
SILENCE_S = 1.0
UNKNOWN = "not known whether the node carried out the request"


async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
    await reader.readexactly(size)
    writer.write(GOOD)


async def cut(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
    await reader.readexactly(size // 2)
    raise ConnectionAbortedError


async def stay_silent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
    await asyncio.Event().wait()


def refuse(status: int) -> Behaviour:
    async def behave(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
        writer.write(b"HTTP/1.1 %d No\r\ncontent-length: 0\r\n\r\n" % status)
        await asyncio.Event().wait()

    return behave


class Server(ABC):
    """Listens on the loopback address, and ends its connections with the test."""

    def __init__(self) -> None:
        self.requests: list[bytes] = []
        self.connections = 0
        self._tasks: list[Any] = []

    @abstractmethod
    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None: ...

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        self._tasks.append(asyncio.current_task())
        with contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            await self.serve(reader, writer)
        writer.transport.abort()

    @contextlib.asynccontextmanager
    async def listen(self, tls: ssl.SSLContext | None = None) -> AsyncIterator[None]:
        self.listener = await asyncio.start_server(self._accept, "127.0.0.1", 0, ssl=tls)
        self.listener.sockets[0].setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 * KIB)
        self.port = self.listener.sockets[0].getsockname()[1]
        yield
        self.listener.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks)


class Node(Server):
    """Treats its requests as `script` says, and repeats the last behaviour."""

    def __init__(self, authority: str) -> None:
        super().__init__()
        self.authority = authority
        self.script: list[Behaviour] = [respond]

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            self.requests.append(head := await reader.readuntil(b"\r\n\r\n"))
            size = re.search(rb"content-length: (\d+)", head)
            behave = self.script.pop(0) if self.script[1:] else self.script[0]
            await behave(reader, writer, int(size[1]) if size else 0)

    def client(self, host: str = NEAR) -> ApiClient:
        return ApiClient(DoorAddress(f"https://{host}:{self.port}", authority=self.authority, server_name="localhost"))


class Proxy(Server):
    """Responds to every CONNECT with `status`, and connects it to `target_port`."""

    status = 200
    target_port = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.requests.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 %d So\r\n\r\n" % self.status)
        if self.status != 200:
            return
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self.target_port)
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))


async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    with contextlib.closing(sink), contextlib.suppress(OSError):
        while data := await source.read(MIB):
            sink.write(data)


@contextlib.asynccontextmanager
async def start_node(folder: Path) -> AsyncIterator[Node]:
    folder.mkdir()
    certificate, key = api_certificate(folder)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    node = Node(Path(certificate).read_text())
    async with node.listen(tls):
        yield node


@pytest.fixture
async def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Node]:
    resolve = socket.getaddrinfo

    def resolve_on_loopback(host: str, *more: Any, **named: Any) -> Any:
        if host not in (NEAR, "127.0.0.1"):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return resolve("127.0.0.1", *more, **named)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_on_loopback)
    monkeypatch.setattr(api_client, "RESEND_PAUSES_S", (0.01,) * (ATTEMPTS - 1))
    monkeypatch.setattr(api_client, "REOPEN_S", 0.01)
    for name in ("https_proxy", "all_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    async with start_node(tmp_path / "node") as started:
        yield started


@pytest.fixture
async def api(node: Node) -> AsyncIterator[ApiClient]:
    async with node.client() as client:
        yield client


@pytest.fixture
async def proxy(node: Node, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Proxy]:
    proxy = Proxy()
    proxy.target_port = node.port
    async with proxy.listen():
        monkeypatch.setenv("HTTPS_PROXY", f"http://ann:sesame@127.0.0.1:{proxy.port}")
        yield proxy


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_client, "ANSWER_S", SILENCE_S)


async def read_slowly(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
    """Take two and a half timeouts for the body."""
    for _ in range(32):
        await reader.readexactly(size // 32)
        await asyncio.sleep(2.5 * SILENCE_S / 32)
    writer.write(GOOD)


@pytest.mark.usefixtures("impatient")
async def test_a_slow_upload_outlasts_the_timeout_and_reports_its_progress(node: Node, api: ApiClient) -> None:
    node.script = [read_slowly]
    reports: list[tuple[str, int, int]] = []
    progress = upload_progress.UploadProgress(lambda *report: reports.append(report), 8 * MIB)
    with progress.track(8 * MIB):
        assert await api.send("PUT", "/x", bytes(8 * MIB)) == b"good"
    assert node.connections == 1
    assert len(reports) > 2
    assert reports == sorted(reports)
    assert reports[-1] == ("sending", 8 * MIB, 8 * MIB)


@pytest.mark.usefixtures("impatient", "proxy")
async def test_an_upload_may_wait_in_the_buffers_of_a_proxy(node: Node) -> None:
    node.script = [read_slowly]
    async with node.client(FAR) as api:
        assert await api.send("PUT", "/x", bytes(8 * MIB)) == b"good"
    assert node.connections == 1


@pytest.mark.usefixtures("impatient")
async def test_a_slow_download_outlasts_the_timeout(node: Node, api: ApiClient) -> None:
    async def write_slowly(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 15\r\n\r\n")
        for _ in range(15):
            await asyncio.sleep(SILENCE_S / 10)
            writer.write(b"x")

    node.script = [write_slowly]
    assert await api.send("GET", "/x") == b"x" * 15
    assert node.connections == 1


@pytest.mark.usefixtures("impatient")
@pytest.mark.parametrize("size", [0, 16 * MIB])
async def test_a_silent_node_gets_a_second_connection_and_no_third(node: Node, api: ApiClient, size: int) -> None:
    node.script = [stay_silent]
    with pytest.raises(WorldError, match="timed out"):
        await api.send("PUT", "/x", bytes(size))
    assert node.connections == 2


async def test_a_refusal_ends_an_upload_that_the_node_does_not_read(node: Node, api: ApiClient) -> None:
    node.script = [refuse(401), respond]
    with pytest.raises(QuorateError, match="status 401"):
        await api.send("PUT", "/x", bytes(16 * MIB))
    assert await api.send("GET", "/x") == b"good"


@pytest.mark.parametrize("size", [10, 4 * MIB])
async def test_a_lost_request_is_sent_again_a_bounded_number_of_times(node: Node, api: ApiClient, size: int) -> None:
    node.script = [cut, cut, refuse(408), respond, cut]
    assert await api.send("PUT", "/x", bytes(size)) == b"good"
    node.requests.clear()
    with pytest.raises(NoNetwork, match="was lost") as caught:
        await api.send("PUT", "/x", bytes(size))
    assert len(node.requests) == ATTEMPTS
    assert UNKNOWN not in str(caught.value)


async def test_a_node_that_is_down_is_not_waited_for(
    node: Node, api: ApiClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def stop(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
        node.listener.close()
        writer.transport.abort()

    monkeypatch.setattr(api_client, "RESEND_PAUSES_S", (0, 3_600))
    node.script = [stop]
    for client in (api, api, node.client(FAR)):
        with pytest.raises(NoNetwork, match="no node responds"):
            await asyncio.wait_for(client.send("GET", "/x"), 60)


async def test_a_request_outlasts_a_proxy_that_is_away(
    node: Node, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def cut_and_block(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
        proxy.status = 503
        writer.transport.abort()

    monkeypatch.setattr(api_client, "RESEND_PAUSES_S", (0.02,) * 1_000)
    node.script = [cut_and_block, respond]
    async with node.client(FAR) as api, asyncio.timeout(60):
        sending = asyncio.create_task(api.send("GET", "/x"))
        while len(proxy.requests) < 3 and not sending.done():
            await asyncio.sleep(0.01)
        proxy.status = 200
        assert await sending == b"good"


@pytest.mark.parametrize("name", ["pay_from_treasury", "note_repayment", "an_endpoint_of_the_future"])
async def test_a_request_that_could_act_twice_is_sent_once(node: Node, api: ApiClient, name: str) -> None:
    node.script = [cut, respond]
    with pytest.raises(NoNetwork, match=UNKNOWN):
        await api.send("POST", "/x", b"pay", name=name)
    assert len(node.requests) == 1


async def test_a_refused_copy_does_not_prove_that_the_first_had_no_effect(node: Node, api: ApiClient) -> None:
    node.script = [cut, refuse(403)]
    with pytest.raises(QuorateError, match=f"{UNKNOWN}.*quorate list") as caught:
        await api.send("POST", "/v1/jobs", b"job", name="submit")
    assert follows_loss(caught.value)
    with pytest.raises(QuorateError) as caught:
        await api.apart().send("POST", "/v1/jobs", b"job", name="submit")
    assert not follows_loss(caught.value)


def test_the_lists_of_repeatable_requests_name_endpoints() -> None:
    assert {one.name for one in ENDPOINTS if one.method == "POST"} >= HARMLESS_POSTS | RECOGNIZED_POSTS
    assert {one.name for one in ENDPOINTS if one.method == "PUT"} == {"put_blob", "put_chunk"}


async def test_a_connection_that_a_router_may_have_forgotten_is_not_reused(
    node: Node, api: ApiClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    for idle_s_max, connections in ((3_600, 1), (0, 1), (0, 2)):
        monkeypatch.setattr(connection, "IDLE_S_MAX", idle_s_max)
        await api.send("GET", "/x")
        assert node.connections == connections


@pytest.mark.usefixtures("impatient", "proxy")
@pytest.mark.parametrize("loss", [cut, stay_silent])
async def test_a_lost_stream_ends_so_that_its_reader_opens_it_again(node: Node, loss: Behaviour) -> None:
    async def send_event(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n6\r\nid: 1\n\r\n")
        await loss(reader, writer, size)

    node.script = [send_event, loss]
    api = node.client(FAR)
    assert [line async for line in api.events("/x")] == [b"id: 1"]
    with pytest.raises(WorldError):
        await anext(api.events("/x"))


async def test_the_proxy_gets_the_login_and_no_proxy_exempts_a_host(
    node: Node, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with node.client(FAR) as api:
        assert await api.send("GET", "/x") == b"good"
    assert proxy.requests[0].startswith(f"CONNECT {FAR}:{node.port} ".encode())
    assert b"Basic YW5uOnNlc2FtZQ==" in proxy.requests[0]
    assert b"Basic" not in node.requests[0]
    monkeypatch.setenv("NO_PROXY", FAR)
    with pytest.raises(NoNetwork, match="no node responds"):
        await node.client(FAR).send("GET", "/x")
    assert proxy.connections == 1


async def test_another_certificate_behind_the_proxy_gets_no_request(node: Node, proxy: Proxy, tmp_path: Path) -> None:
    async with start_node(tmp_path / "other") as other:
        proxy.target_port = other.port
        with pytest.raises(WrongNetwork, match=r"(?i)certificate .* rejected.*HTTPS_PROXY") as caught:
            await node.client(FAR).send("GET", "/x")
    assert not other.requests
    assert "sesame" not in str(caught.value)


async def test_a_direct_route_is_used_if_an_inspecting_proxy_was_faster(
    node: Node, proxy: Proxy, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def let_proxy_win(target: Any, through: Any, timeout_s: float) -> Any:
        return await connection.connect(target, through, timeout_s), through

    monkeypatch.setattr(connection, "connect_either", let_proxy_win)
    async with start_node(tmp_path / "other") as other, node.client() as api:
        proxy.target_port = other.port
        assert await api.send("GET", "/x") == b"good"
    assert proxy.connections == 1


@pytest.mark.parametrize("kind", ["403", "407", "502", "dead", "socks5://ann:sesame@x:1", "http://ann:sesame@[:x"])
async def test_a_useless_proxy_stops_no_direct_connection_and_its_password_is_not_shown(
    node: Node, proxy: Proxy, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if kind.isdigit():
        proxy.status = int(kind)
    elif kind == "dead":
        proxy.listener.close()
    else:
        monkeypatch.setenv("HTTPS_PROXY", kind)
    for host in (NEAR, "127.0.0.1"):
        async with node.client(host) as api:
            assert await api.send("GET", "/x") == b"good"
    with pytest.raises(NoNetwork, match=r"(?i)HTTPS_PROXY: a direct connection failed") as caught:
        await node.client(FAR).send("GET", "/x")
    assert "sesame" not in str(caught.value)


async def test_a_system_without_unix_sockets_or_the_socket_option_connects_over_tls(
    api: ApiClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(socket, "AF_UNIX", raising=False)
    monkeypatch.delattr(asyncio, "open_unix_connection", raising=False)
    monkeypatch.setattr(unsent_bytes, "_TCP_NOTSENT_LOWAT", None)
    assert await api.send("PUT", "/x", bytes(MIB)) == b"good"
    with pytest.raises(NoNetwork, match="no node responds"):
        await ApiClient(Path("node", "door.sock")).send("GET", "/x")


async def test_a_deletion_is_sent_once(node, api):
    node.script = [cut, respond]
    with pytest.raises(NoNetwork, match=UNKNOWN):
        await api.send("DELETE", "/x")
    assert len(node.requests) == 1


@pytest.mark.usefixtures("impatient")
async def test_a_copy_that_is_refused_after_silence_proves_nothing(node, api):
    node.script = [stay_silent, refuse(403)]
    with pytest.raises(QuorateError, match=UNKNOWN) as caught:
        await api.send("POST", "/v1/jobs", b"job", name="submit")
    assert follows_loss(caught.value)


@pytest.mark.usefixtures("proxy")
@pytest.mark.parametrize("host", [NEAR, FAR])
async def test_a_certificate_of_the_same_authority_for_another_name_gets_no_request(node, host):
    address = DoorAddress(f"https://{host}:{node.port}", authority=node.authority, server_name="other.test")
    with pytest.raises(WrongNetwork):
        await ApiClient(address).send("GET", "/x")
    assert not node.requests


async def test_a_request_that_is_sent_once_gets_a_new_connection(node, api):
    await api.send("GET", "/x")
    await api.send("POST", "/x", b"pay", name="pay_from_treasury")
    assert node.connections == 2


@pytest.mark.parametrize("status", [502, 503, 504])
async def test_the_error_of_a_reverse_proxy_counts_as_a_lost_response(node, api, status):
    node.script = [refuse(status), respond, refuse(status)]
    assert await api.send("POST", "/v1/jobs", b"job", name="submit") == b"good"
    with pytest.raises(NoNetwork, match=UNKNOWN):
        await api.send("POST", "/x", b"pay", name="pay_from_treasury")
    assert len(node.requests) == 3
