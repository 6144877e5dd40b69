"""The proxy variables beside curl, faulty proxies, hubs that cannot be reached, and the bounds of a shared port."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import socket
import ssl
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from tests.support.machines.hosts import lacking
from tests.support.ports import free_ports
from tests.support.transport.certificates import Network
from tests.support.transport.meshes import HUBS, HubMesh, node, started, until

from quorate.adapters.transport import hub_dialer, hubs
from quorate.adapters.transport.zenoh import ZenohTransport
from quorate.errors import NoNetwork
from quorate.model.nodes.addresses import NodeAddress
from quorate.node.admission import client
from quorate.node.admission.listener import AdmissionLimits, AdmissionListener
from quorate.node.admission.shared_port import SharedPort
from quorate.sockets import https_proxy
from quorate.sockets.https_proxy import Proxy, connect, find_proxy

pytestmark = pytest.mark.slow

FIRST, SECOND = "http://127.0.0.1:1001", "127.0.0.1:1002"
EXEMPTIONS = ["*", "x,*", "hub.test", ".hub.test", "HUB.test.", "ub.test", "*.hub.test", "x , a.hub.test", "2.7"]
EXEMPTIONS += ["a.hub.test:443", "192.0.2.7", "192.0.2.1/24", "192.0.2.0/30", "2001:db8::7", ","]
ENVIRONMENTS = [
    *({"HTTPS_PROXY": FIRST, "NO_PROXY": exempt} for exempt in EXEMPTIONS),
    {"HTTPS_PROXY": FIRST, "https_proxy": SECOND},
    {"HTTPS_PROXY": FIRST, "https_proxy": "", "all_proxy": SECOND},
    {"HTTPS_PROXY": FIRST, "NO_PROXY": "*", "no_proxy": "other.test"},
    {"HTTPS_PROXY": FIRST, "NO_PROXY": "*", "no_proxy": ""},
    {"ALL_PROXY": "http://ann:a%40b@127.0.0.1/"},
    {"http_proxy": FIRST},
]
RECORD = b"\x16\x03\x01\x00\x02hi"


@pytest.mark.skipif(bool(lacking()) or not shutil.which("curl"), reason=lacking() or "needs curl")
@pytest.mark.parametrize("host", ["a.hub.test", "192.0.2.7", "2001:db8::7"])
def test_the_variables_mean_what_they_mean_to_curl(host: str) -> None:
    """In a namespace without a network, the error of curl names the port that it has tried."""
    curl = ["unshare", "--net", "curl", "-qsS", "--resolve", "a.hub.test:443:192.0.2.7"]
    for environment in ENVIRONMENTS:
        command = [*curl, f"https://{NodeAddress(host, 443)}"]
        error = subprocess.run(command, env=environment, capture_output=True, text=True).stderr
        proxy = find_proxy(host, environment)
        assert f" port {proxy.parse()[0].port if proxy else 443} " in error, environment


def test_loopback_has_no_proxy_and_no_error_shows_a_password() -> None:
    assert not any(find_proxy(host, {"HTTPS_PROXY": FIRST}) for host in ("localhost", "127.0.0.2", "::1"))
    assert Proxy("HTTPS_PROXY", "ann:a%40b@[::1]:8").parse() == (("::1", 8), b"ann:a@b")
    assert Proxy("HTTPS_PROXY", "http://:token@proxy.test:8").parse()[1] == b":token"
    for url in ("socks5://ann:4711@proxy.test", "http://ann:4711/x@proxy.test", "http://ann:4711@[", "a..b"):
        with pytest.raises(NoNetwork, match="not the address") as refusal:
            Proxy("HTTPS_PROXY", url).parse()
        assert "4711" not in str(refusal.value)


@contextlib.asynccontextmanager
async def serve_faulty_proxy(response: bytes, context: ssl.SSLContext | None = None) -> AsyncIterator[Proxy]:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(response)
            if context:
                await writer.start_tls(context)
            heard.append(await reader.read())

    heard: list[bytes] = []
    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        yield Proxy("HTTPS_PROXY", str(NodeAddress(*server.sockets[0].getsockname())))
    assert not any(heard)


@pytest.mark.parametrize(
    ("response", "problem"),
    [(b"HTTP/1.1 503 No\r\n\r\n", "could not reach"), (b"x" * 20_000, "valid HTTP"), (b"", "timed out")],
    ids=["failing", "endless", "silent"],
)
async def test_a_faulty_proxy_is_named(response: bytes, problem: str) -> None:
    async with serve_faulty_proxy(response) as proxy:
        with pytest.raises(NoNetwork, match=problem):
            await connect(NodeAddress("hub.test", 443), proxy, 30 if response else 0.2)


async def test_interim_responses_of_a_proxy_are_skipped() -> None:
    interim = b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: <a>\r\n\r\n"
    async with serve_faulty_proxy(interim + b"HTTP/1.1 200 OK\r\n\r\n") as proxy:
        (await connect(NodeAddress("hub.test", 443), proxy, 30)).close()
    async with serve_faulty_proxy(interim + b"HTTP/1.1 403 No\r\n\r\n") as proxy:
        with pytest.raises(NoNetwork, match="HTTP 403"):
            await connect(NodeAddress("hub.test", 443), proxy, 30)


async def test_a_faulty_proxy_is_named_although_a_firewall_accepts_the_direct_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    firewall = await asyncio.start_server(lambda reader, writer: writer.close(), "127.0.0.1", 0)
    async with firewall, serve_faulty_proxy(b"HTTP/1.1 403 No\r\n\r\n") as proxy:
        monkeypatch.setattr(client, "find_proxy", lambda host: proxy)
        with pytest.raises(NoNetwork, match="HTTPS_PROXY"):
            await client.call_authority(str(NodeAddress(*firewall.sockets[0].getsockname())), bytes(32), b"secret")


async def test_a_proxy_that_inspects_tls_is_named_and_hears_nothing(
    tmp_path: Path, opened: list[ZenohTransport], monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "other").mkdir()
    mesh, foreign = HubMesh(tmp_path), Network(tmp_path / "other").certify(node(1))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(foreign.certificate_path, foreign.key_path)
    async with serve_faulty_proxy(b"HTTP/1.1 200 OK\r\n\r\n", context) as proxy:
        for module in (client, hub_dialer):
            monkeypatch.setattr(module, "find_proxy", lambda host: proxy)
        with pytest.raises(NoNetwork, match="inspects TLS"):
            await client.call_authority(mesh.endpoints[1], bytes(32), b"secret")
        opened.append(mesh.make(0, connect=mesh.endpoints[1:2]))
        await started(opened[0])
        await until(lambda: "inspects TLS" in caplog.text)


async def test_a_refusing_proxy_does_not_delay_the_return_to_a_direct_hub(
    tmp_path: Path, opened: list[ZenohTransport], monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(https_proxy, "REFUSED_PAUSE_S", 600)
    mesh = HubMesh(tmp_path)
    async with serve_faulty_proxy(b"HTTP/1.1 403 No\r\n\r\n") as proxy:
        monkeypatch.setattr(hub_dialer, "find_proxy", lambda host: proxy)
        opened += [mesh.make(0, connect=(mesh.endpoints[HUBS[0]],)), mesh.make(HUBS[0], connect=())]
        await started(opened[0])
        await until(lambda: "refuses connections" in caplog.text)
        await started(opened[1])
        await until(opened[0].peers)
    assert caplog.text.count("refuses connections") == 1


async def test_a_hub_ends_an_unfinished_handshake(tmp_path: Path, opened: list[ZenohTransport]) -> None:
    """A shared port relies on this, because it cannot tell members from strangers."""
    mesh = HubMesh(tmp_path)
    opened.append(mesh.make(HUBS[0], connect=()))
    await started(opened[0])
    with await send(NodeAddress("127.0.0.1", mesh.ports[HUBS[0]]), RECORD[:6]) as connection:
        assert await asyncio.wait_for(receive(connection), 20) == b""


@pytest.mark.parametrize("reachable", [1, 2])
async def test_a_spoke_keeps_its_links_if_it_cannot_reach_its_preferred_hubs(
    tmp_path: Path, opened: list[ZenohTransport], monkeypatch: pytest.MonkeyPatch, reachable: int
) -> None:
    monkeypatch.setattr(hubs, "_SHUN_S", 0.1)
    monkeypatch.setattr(hubs, "_SETTLE_S", 0.1)
    mesh = HubMesh(tmp_path)
    ranked = list(map(int, hubs.ranked_hubs(node(0), {node(hub): str(hub) for hub in (*HUBS, 8)})))
    for place, hub in enumerate(ranked):
        closed = "" if hub in ranked[-reachable:] else mesh.endpoints[1 + place]
        earlier = tuple(mesh.endpoints[other] for other in ranked[:place])
        opened.append(mesh.make(hub, hub=True, announced=closed, connect=earlier))
    opened.append(spoke := mesh.make(0, connect=(mesh.endpoints[ranked[-1]],)))
    for transport in opened:
        await started(transport)
    await until(lambda: len(spoke.peers()) == 3 and spoke._post.routes.opened >= reachable)
    await asyncio.sleep(3)
    assert spoke._post.routes.opened == reachable


@contextlib.asynccontextmanager
async def serve_shared_port(folder: Path, wait_s: float) -> AsyncIterator[NodeAddress]:
    """Serve a port with room for two links. Its hub repeats one record, and then reads nothing."""

    async def answer(question: bytes) -> bytes:
        return question[::-1]

    async def repeat(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        ends.callback(writer.close)
        writer.write(await reader.read(len(RECORD)))

    (folder / "authority.key").write_bytes(Network(folder).authority.key_pem)
    outer, inner = (NodeAddress("127.0.0.1", port) for port in free_ports(2))
    shared = SharedPort(str(inner), 2, wait_s)
    listener = AdmissionListener(str(outer), folder, answer, AdmissionLimits(1, wait_s), shared)
    async with await asyncio.start_server(repeat, *inner), asyncio.timeout(60):
        with contextlib.ExitStack() as ends:
            ends.callback(asyncio.create_task(listener.serve()).cancel)
            yield outer


async def send(address: NodeAddress, *parts: bytes) -> socket.socket:
    connection = await connect(address, None, 30)
    for part in parts:
        connection.send(part)
        await asyncio.sleep(0.06)
    return connection


async def receive(connection: socket.socket) -> bytes:
    with contextlib.suppress(ConnectionResetError):
        return await asyncio.get_running_loop().sock_recv(connection, 100)
    return b""


async def test_a_shared_port_bounds_connections_and_bytes(tmp_path: Path) -> None:
    async with serve_shared_port(tmp_path, 600) as address:
        for wrong in (b"GET / HTTP/1.1", b"\x16\x03\x01\x40\x01"):
            with await send(address, wrong) as refused:
                assert await receive(refused) == b""
        with contextlib.ExitStack() as ends:
            links = []
            for expected in (RECORD, RECORD, b""):
                links.append(ends.enter_context(await send(address, RECORD[:3], RECORD[3:6], RECORD[6:])))
                assert await receive(links[-1]) == expected
            idler = ends.enter_context(await send(address))
            assert await client.call_authority(str(address), None, b"abc") == b"cba"
            assert await receive(idler) == b""
            with pytest.raises(TimeoutError):  # the link is neither evicted nor buffered
                await asyncio.wait_for(asyncio.get_running_loop().sock_sendall(links[0], bytes(1 << 26)), 1)


async def test_a_shared_port_bounds_time(tmp_path: Path) -> None:
    async with serve_shared_port(tmp_path, 0.5) as address:
        for sent in (b"", RECORD[:6], RECORD):
            with await send(address, sent) as connection:
                while await receive(connection):
                    pass
