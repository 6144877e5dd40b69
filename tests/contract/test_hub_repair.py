"""Hubs and spokes repair the links on which Zenoh loses declarations."""

from __future__ import annotations

import asyncio
import signal
import socket
import struct
import time
from pathlib import Path
from typing import Any

import pytest
from tests.support.transport.mesh_fixtures import Process
from tests.support.transport.meshes import HUBS, HubMesh, ZenohMesh, node, panic, started, until

from quorate.adapters.transport import hubs, zenoh_session
from quorate.adapters.transport.hubs import HubRoutes, SpokeRoutes
from quorate.adapters.transport.key_names import Channel
from quorate.adapters.transport.zenoh import ZenohTransport

pytestmark = pytest.mark.slow


async def test_a_hub_reopens_a_session_that_has_no_token_of_a_linked_hub(
    tmp_path: Path, opened: list[ZenohTransport], monkeypatch: pytest.MonkeyPatch
) -> None:
    record_token = HubRoutes.token

    def lose_at_first(routes: HubRoutes, *token: Any) -> None:
        if routes.opened > 1 or routes.settings.node == node(HUBS[0]):
            record_token(routes, *token)

    monkeypatch.setattr(HubRoutes, "token", lose_at_first)
    mesh = HubMesh(tmp_path)
    opened += [mesh.make(HUBS[0], connect=()), mesh.make(HUBS[1])]
    for hub in opened:
        await started(hub)
    await until(lambda: all(hub.peers() for hub in opened))


def session_of(transport: ZenohTransport) -> zenoh_session.Session:
    (session,) = transport._post.routes._sessions.values()
    return session


def cut_one_connection(session: zenoh_session.Session) -> None:
    link = session._session.info.links()[0]
    zenoh_session.cut_links({(link.src, link.dst)})


async def start_hub_and_spoke(mesh: HubMesh, opened: list[ZenohTransport]) -> None:
    opened += [mesh.make(HUBS[0], connect=()), mesh.make(0, connect=(mesh.endpoints[HUBS[0]],))]
    for transport in opened:
        await started(transport)
    await until(lambda: all(transport.peers() for transport in opened))


async def test_closing_a_link_does_not_wait_for_the_peer(tmp_path: Path, opened: list[ZenohTransport]) -> None:
    mesh = HubMesh(tmp_path)
    await start_hub_and_spoke(mesh, opened)

    def read_lingering() -> list[int]:
        found = []

        def read(connection: socket.socket) -> None:
            if ("127.0.0.1", mesh.ports[HUBS[0]]) in (connection.getsockname(), connection.getpeername()):
                found.append(struct.unpack("ii", connection.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, 8))[0])

        zenoh_session.visit_sockets(read)
        return found

    await until(lambda: read_lingering() == [0, 0])


async def test_a_hub_cuts_the_links_that_outlive_its_session(
    tmp_path: Path, opened: list[ZenohTransport], monkeypatch: pytest.MonkeyPatch
) -> None:
    await start_hub_and_spoke(HubMesh(tmp_path), opened)
    hub, spoke = opened
    former = session_of(hub)
    end = former._end
    monkeypatch.setattr(former, "_end", lambda last_word: None)
    before = spoke.sessions_opened
    try:
        hub.reload_credentials()
        await until(lambda: spoke.sessions_opened > before)
    finally:
        end("")


async def test_a_spoke_replaces_a_session_that_zenoh_has_reconnected(
    tmp_path: Path, opened: list[ZenohTransport]
) -> None:
    await start_hub_and_spoke(HubMesh(tmp_path), opened)
    spoke = opened[1]
    before = spoke.sessions_opened
    cut_one_connection(session_of(spoke))
    time.sleep(1)  # a busy event loop misses the time without a link
    await until(lambda: spoke.sessions_opened > before)


async def test_a_spoke_replaces_a_session_that_has_no_token_of_its_hub(
    tmp_path: Path, opened: list[ZenohTransport], monkeypatch: pytest.MonkeyPatch
) -> None:
    record_token = SpokeRoutes.token
    monkeypatch.setattr(SpokeRoutes, "token", lambda routes, *token: routes.opened > 1 and record_token(routes, *token))
    monkeypatch.setattr(hubs, "_EMPTY_LINK_S", 1.0)
    await start_hub_and_spoke(HubMesh(tmp_path), opened)


async def test_a_hub_reopens_when_one_of_two_connections_to_another_hub_has_ended(
    tmp_path: Path, opened: list[ZenohTransport], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hubs, "_INTERRUPTED_S", 0.5)
    opened += map(HubMesh(tmp_path).make, HUBS)
    for hub in opened:
        await started(hub)
    await until(lambda: all(hub.peers() and len(session_of(hub)._connections) == 2 for hub in opened))
    cut_one_connection(session_of(opened[0]))
    await until(lambda: any(hub.sessions_opened > 1 for hub in opened))


async def test_a_silent_spoke_becomes_unreachable_although_its_link_is_full(
    tmp_path: Path, opened: list[ZenohTransport], processes: list[Process]
) -> None:
    mesh = HubMesh(tmp_path)
    hub = mesh.make(HUBS[0], connect=())
    opened.append(hub)
    await started(hub)
    processes.append(Process(mesh, 0, tmp_path, connect=(mesh.endpoints[HUBS[0]],)))
    await until(hub.peers)
    processes[0].process.send_signal(signal.SIGSTOP)
    session = session_of(hub)
    for _ in range(300):  # these puts do not block, so only the lease ends the link
        for side in (0, 1):
            session._session.put(session._keys.inbox(node(0), side, Channel.BLOBS, node(1)), bytes(40_000))
        await asyncio.sleep(0.005)
    await until(lambda: not hub.peers())


class PoisonedSession:
    """A session whose routing lock is poisoned: it still lists its links, but each put panics."""

    put = staticmethod(panic)

    def __init__(self, session: Any) -> None:
        self._session = session

    def __getattr__(self, name: str) -> Any:
        return getattr(self._session, name)


@pytest.mark.parametrize("kind", ["hub", "spoke", "direct"])
async def test_a_panic_in_a_live_session_is_logged_and_a_new_session_delivers_the_message(
    tmp_path: Path, opened: list[ZenohTransport], caplog: pytest.LogCaptureFixture, kind: str
) -> None:
    if kind == "direct":
        mesh = ZenohMesh(tmp_path)
        opened += [mesh.make(1), mesh.make(0)]
    else:
        mesh = HubMesh(tmp_path)
        opened += [mesh.make(HUBS[0], connect=()), mesh.make(0, connect=(mesh.endpoints[HUBS[0]],))]
    inboxes = [await started(transport) for transport in opened]
    await until(lambda: all(transport.peers() for transport in opened))
    sender, inbox = (opened[1], inboxes[0]) if kind == "spoke" else (opened[0], inboxes[1])
    session = session_of(sender)
    session._session = PoisonedSession(session._session)
    await sender.send(*sender.peers(), b"hello")
    await until(lambda: inbox.messages, 60)
    assert [message for _, message in inbox.messages] == [b"hello"]
    assert caplog.text.count(f"{zenoh_session.LIVE_PANIC}: PoisonError") == 1


async def test_a_panic_in_a_closed_session_is_not_reported(
    tmp_path: Path, opened: list[ZenohTransport], caplog: pytest.LogCaptureFixture
) -> None:
    await start_hub_and_spoke(HubMesh(tmp_path), opened)
    session = session_of(opened[0])
    opened[0].reload_credentials()
    await until(lambda: opened[0].sessions_opened == 2)
    session._session = PoisonedSession(session._session)
    session.lane(node(0), 0, Channel.MESSAGES).send(b"late")
    assert zenoh_session.LIVE_PANIC not in caplog.text
    assert not opened[0]._post.routes._stale


async def test_a_session_that_is_still_closing_has_not_failed_to_close(
    tmp_path: Path, opened: list[ZenohTransport], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A node that takes it for a failure exits, to free its port."""
    await start_hub_and_spoke(HubMesh(tmp_path), opened)
    session, usual, flags = session_of(opened[0]), zenoh_session._close, []
    monkeypatch.setattr(zenoh_session, "_close", lambda inner: flags.append(session.failed_to_close) or usual(inner))
    opened[0].reload_credentials()
    await until(lambda: bool(flags))
    assert flags[0] is False
