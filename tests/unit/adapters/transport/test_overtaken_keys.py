"""A link heals after a second copy of one of its ends has come and gone."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from tests.world.simulation.genesis import identity_of

from quorate.adapters.transport import direct_mesh, hubs, relayed_frames
from quorate.adapters.transport.hubs import SpokeRoutes
from quorate.adapters.transport.key_names import Channel
from quorate.adapters.transport.mesh_base import Above
from quorate.adapters.transport.mesh_settings import MeshSettings
from quorate.errors import BadSeal


class End:
    def __init__(self, name: str, run: str) -> None:
        settings: Any = SimpleNamespace(identity=identity_of(name), network=bytes(32), listen="")
        self.node = settings.identity.node_id
        self.sent: list[bytes] = []
        self.seals = direct_mesh.DirectSeals(settings, run, lambda *given: self.sent.append(given[2]), lambda *_: None)

    def ask(self, other: End) -> None:
        self.seals.want_key(other.node)
        for source, target in [(self, other), (other, self)] * 2:
            target.seals.tick(())
            while source.sent:
                target.seals.open(source.node, Channel.MESSAGES, source.sent.pop(0))
        assert not self.sent

    def greet(self, other: End) -> bytes | None:
        self.seals.put(other.node, Channel.MESSAGES, b"hello")
        return other.seals.open(self.node, Channel.MESSAGES, self.sent.pop())


def test_a_node_replaces_a_key_that_its_second_copy_has_overtaken(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(direct_mesh, "time", clock)
    member, server, copy = End("p00", "a"), End("sequencer", "b"), End("sequencer", "c")
    server.ask(member)
    copy.ask(member)
    copy.greet(member)
    with pytest.raises(BadSeal, match="overtaken"):
        server.greet(member)
    clock.monotonic = lambda: direct_mesh.FRESH_KEY_S + 1
    member.ask(server)
    assert server.greet(member) == member.greet(server) == b"hello"


class Spoke(SpokeRoutes):
    """Its frames go into a list instead of to a hub."""

    def __init__(self, name: str) -> None:
        self.sent: list[bytes] = []
        self.heard: list[bytes] = []
        members = frozenset(identity_of(one).node_id for one in ("p00", "sequencer"))
        settings = MeshSettings(bytes(32), identity_of(name), "", None, members=members)
        super().__init__(settings, Above(lambda *given: self.heard.append(given[2]), lambda _: None, lambda: 0))
        (self.peer,) = members - {settings.node}
        self.token(None, self.peer, "run_1_0", is_up=True)

    def _send(self, node: bytes, channel: Channel, payload: bytes) -> None:
        self.sent.append(payload)

    def exchange(self, other: Spoke) -> None:
        for source, target in [(self, other), (other, self)] * 3:
            target.tick({})
            while source.sent:
                target.frame(target.peer, Channel.MESSAGES, source.sent.pop(0))

    def reaches(self, other: Spoke) -> bool:
        self.exchange(other)
        other.heard.clear()
        self.put(self.peer, Channel.MESSAGES, b"hello")
        self.exchange(other)
        return other.heard == [b"hello"]


def test_a_node_behind_a_hub_replaces_such_a_key_too(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(relayed_frames, "time", clock)
    member, server, copy = Spoke("p00"), Spoke("sequencer"), Spoke("sequencer")
    assert server.reaches(member)
    assert copy.reaches(member)
    assert not server.reaches(member)
    for attempt in range(relayed_frames.PINGS + 1):
        assert not member.sent, "it tries its key first"
        clock.monotonic = lambda attempt=attempt: relayed_frames.FRESH_KEY_S + 1 + 5 * attempt
        member.tick({member.peer: relayed_frames.SUSPECT_S + 1})
    assert server.reaches(member)
    assert member.reaches(server)


def test_a_peer_that_returns_keeps_its_key_but_a_token_alone_does_not_bring_it_back() -> None:
    member, server = Spoke("p00"), Spoke("sequencer")
    assert server.reaches(member)
    member.attendance.forget(member.peer)
    member.token(None, member.peer, f"{server._run}_2_0", is_up=True)
    member.tick({})
    assert (member.peer in member.attendance, member.sent) == (False, [])
    assert server.reaches(member)
    assert member.peer in member.attendance


def test_an_unused_peer_is_not_followed_by_a_new_session(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr(hubs, "time", clock)
    monkeypatch.setattr(hubs, "FOLLOW_ALL_MAX", 1)
    member = Spoke("p00")
    assert not member.sent
    member.use(member.peer)
    assert member.peer in member._list_followed()
    clock.monotonic = lambda: hubs.IN_USE_S + 1
    assert member._list_followed() == [member.settings.node]
