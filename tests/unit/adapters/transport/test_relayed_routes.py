"""What forged tokens cost a node in a mesh with hubs."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from tests.support.meshes import NETWORK_ID, identity, node, nodes

from quorate.adapters.transport.hubs import SpokeRoutes
from quorate.adapters.transport.limits import MEMBERS_MAX
from quorate.adapters.transport.mesh_settings import MeshSettings
from quorate.model.units import NodeId

SESSION = Mock()


@pytest.fixture
def routes() -> SpokeRoutes:
    return SpokeRoutes(MeshSettings(NETWORK_ID, node(0), "", Mock(), members=nodes(0, 1)), identity(0), Mock())


def test_forged_names_are_bounded_and_displace_no_member_and_no_later_newcomer(routes: SpokeRoutes) -> None:
    routes.token(SESSION, node(2), "run_1_0", True)
    routes.set_members(nodes(0, 1, 2))
    for number in range(2 * MEMBERS_MAX):
        routes.token(SESSION, NodeId(number.to_bytes(32, "big")), "run_1_0", True)
    routes.token(SESSION, node(3), "run_1_0", True)
    assert len(routes._peers) == MEMBERS_MAX + 1
    assert nodes(2, 3) <= routes._peers.keys()


def test_forged_tokens_of_a_member_are_bounded_and_do_not_close_its_way(routes: SpokeRoutes) -> None:
    forged = [f"forged_{number}_0" for number in range(100)]
    for word in (*forged, "run_1_0"):
        routes.token(SESSION, node(1), word, True)
    assert len(routes._peers[node(1)].tokens[SESSION, 0]) < 10
    for word in forged:
        routes.token(SESSION, node(1), word, False)
    assert routes._peers[node(1)].tokens
