"""When a mesh without hubs opens its session again."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from tests.support.meshes import NETWORK_ID, node

from quorate.adapters.transport import direct
from quorate.adapters.transport.attendance import RETURN_S
from quorate.adapters.transport.mesh_settings import MeshSettings


def test_a_member_with_ever_new_addresses_seldom_reopens_the_session(monkeypatch: pytest.MonkeyPatch) -> None:
    now, renew = 0.0, Mock()
    monkeypatch.setattr(direct, "time", Mock(monotonic=lambda: now))
    monkeypatch.setattr(direct.DirectRoutes, "renew", renew)
    settings = MeshSettings(NETWORK_ID, node(0), "", Mock(), members=frozenset({node(0), node(1)}))
    routes = direct.DirectRoutes(settings, Mock())
    for port in range(7700, 7720):
        for is_up in (True, False):
            routes.token(Mock(), node(1), f"run_1_10.0.0.2:{port}", is_up)
        now += RETURN_S + 1
        routes.tick({})
    assert renew.call_count == 1
    now += 600
    routes.tick({})
    assert renew.call_count == 2, "its last address is still dialled"
