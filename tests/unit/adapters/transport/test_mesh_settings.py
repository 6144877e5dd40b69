"""Names on the mesh and the configuration that goes to Zenoh. Refusals of settings are tested with the transport."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest
from tests.support.transport.certificates import Network
from tests.support.transport.meshes import NETWORK_ID, identity, node

from quorate.adapters.transport.key_names import Channel, KeyNames
from quorate.adapters.transport.limits import check_room
from quorate.adapters.transport.mesh_settings import MeshSettings, check_settings
from quorate.adapters.transport.session_options import peer_options, peer_rules
from quorate.errors import InvalidField, PolicyRefused, QuorateError
from quorate.model.network_membership import DIRECT_MEMBERS_MAX, MEMBERS_MAX
from quorate.model.nodes.addresses import parse_endpoint
from quorate.model.units import DAY_MS, Millis, NodeId

KEYS = KeyNames.of(NETWORK_ID)
NOW_MS = 1_000_000_000_000


@pytest.fixture
def settings(tmp_path: Path) -> MeshSettings:
    return MeshSettings(
        NETWORK_ID, identity(0), "127.0.0.1:7001", Network(tmp_path).certify(node(0)), ("127.0.0.1:7002",)
    )


def test_keys_name_network_and_node() -> None:
    assert KEYS.inbox(node(0), 0, Channel.BLOBS) == f"q/0001020304050607/{node(0).hex()}/in/01/*"
    assert KEYS.node_up(KEYS.up(node(1), "1f")) == (node(1), "1f")


@pytest.mark.parametrize(
    "key",
    [
        "",
        f"q/0001020304050607/{'a0' * 32}/in",
        f"q/0001020304050607/{'a0' * 32}/up",
        f"q/0001020304050607/{'a0' * 32}/up/",
        f"q/0001020304050607/{'a0' * 32}/up/1/2",
        f"q/ff01020304050607/{'a0' * 32}/up/1",
        f"q/0001020304050607/{'A0' * 32}/up/1",
        f"q/0001020304050607/{'a0' * 31}/up/1",
        f"x/0001020304050607/{'a0' * 32}/up/1",
    ],
)
def test_other_keys_are_nobodys_liveliness(key: str) -> None:
    assert KEYS.node_up(key) is None


def test_a_short_network_id_is_refused() -> None:
    with pytest.raises(InvalidField, match="network"):
        KeyNames.of(bytes(7))


def test_only_tls_is_configured(settings: MeshSettings) -> None:
    options = {path: json.loads(value) for path, value in peer_options(settings).items()}
    assert options["listen/endpoints"] == ["tls/127.0.0.1:7001"]
    assert options["connect/endpoints"] == ["tls/127.0.0.1:7002"]
    assert options["transport/link/protocols"] == ["tls"]
    assert options["transport/link/tls"]["enable_mtls"] is True
    assert options["scouting/multicast/enabled"] is False
    assert options["transport/shared_memory/enabled"] is False
    assert options["adminspace/enabled"] is False
    assert options["access_control"]["default_permission"] == "deny"


def test_a_node_does_not_dial_itself(tmp_path: Path) -> None:
    credentials = Network(tmp_path).certify(node(0))
    own = MeshSettings(NETWORK_ID, identity(0), "127.0.0.1:7001", credentials, ("127.0.0.1:7001", "127.0.0.1:7002"))
    assert json.loads(peer_options(own)["connect/endpoints"]) == ["tls/127.0.0.1:7002"]


def test_rules_are_per_member_and_the_same_for_any_order_of_members() -> None:
    rules = peer_rules(KEYS, node(0), frozenset({node(0), node(1), node(2)}))
    assert rules == peer_rules(KEYS, node(0), frozenset({node(2), node(1), node(0)}))
    subjects = rules["subjects"]
    assert subjects == [{"id": n.hex(), "cert_common_names": [n.hex()]} for n in sorted(map(node, range(3)))]
    listed = {rule["id"]: rule for rule in rules["rules"]}  # type: ignore[attr-defined, index]
    assert listed[f"to-{node(1).hex()}"]["key_exprs"] == [f"{KEYS.prefix}/{node(1).hex()}/in/*/{node(0).hex()}"]
    assert listed[f"to-{node(1).hex()}"]["flows"] == ["egress"]
    assert listed[f"from-{node(1).hex()}"]["key_exprs"] == [f"{KEYS.prefix}/{node(0).hex()}/in/*/{node(1).hex()}"]
    assert listed[f"from-{node(1).hex()}"]["flows"] == ["ingress"]


def test_a_network_of_one_denies_everyone_else() -> None:
    rules = peer_rules(KEYS, node(0), frozenset({node(0)}))
    own = {"id": node(0).hex(), "cert_common_names": [node(0).hex()]}
    assert (rules["subjects"], rules["default_permission"]) == ([own], "deny")


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"network": b"short"}, "network"),
        ({"listen": "127.0.0.1:70000"}, "listen"),
        ({"listen": "tcp/127.0.0.1:7000"}, "listen"),
        ({"connect": ("127.0.0.1:7000,tcp/127.0.0.1:7001",)}, "connect"),
        ({"members": frozenset({NodeId(b"short")})}, "members"),
        ({"hub": True}, "hub"),
        ({"hub": True, "has_hubs": True, "listen": ""}, "listen"),
    ],
)
def test_settings_out_of_bounds_are_refused(settings: MeshSettings, changes: dict[str, object], field: str) -> None:
    values = {name: getattr(settings, name) for name in MeshSettings.__slots__} | changes
    with pytest.raises(InvalidField, match=f"^{field}: "):
        check_settings(MeshSettings(**values), Millis(NOW_MS))


def test_time_decides_over_the_certificate(settings: MeshSettings) -> None:
    now_ms = time.time_ns() // 1_000_000
    check_settings(settings, Millis(now_ms))
    for off_ms in (-3_600_000, DAY_MS + 3_600_000):
        with pytest.raises(QuorateError, match="has expired or is not yet valid"):
            check_settings(settings, Millis(now_ms + off_ms))


@pytest.mark.parametrize("text", ["10.0.0.1:7700", "[fd00::1]:1", "a-1.example:65535", "0.0.0.0:7", "[::]:7"])
def test_an_address_is_written_as_it_was_read(text: str) -> None:
    assert str(parse_endpoint(text.upper(), "listen")) == text


@pytest.mark.parametrize("text", ["", "a", "a:0", "10.0.0.256:1", "10.1:1", "::1:7", "[a]:1", "-a:1", "a:1?x", "a:1\n"])
def test_other_text_is_no_address(text: str) -> None:
    with pytest.raises(InvalidField, match=r"^listen: .* is not a valid address"):
        parse_endpoint(text, "listen")


def test_a_full_network_says_what_to_do() -> None:
    check_room(DIRECT_MEMBERS_MAX - 1, hubs=False)
    check_room(DIRECT_MEMBERS_MAX, hubs=True)
    with pytest.raises(PolicyRefused, match=r"full.*network create --hubs"):
        check_room(DIRECT_MEMBERS_MAX, hubs=False)
    with pytest.raises(PolicyRefused, match="full"):
        check_room(MEMBERS_MAX, hubs=True)
