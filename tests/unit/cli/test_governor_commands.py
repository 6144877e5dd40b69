"""The commands of governors and their desks, on real files. No process is started."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from tests.support.networks.sites import homes, unused_address
from tests.support.terminal import Cli, cli_for

from quorate.cli.terminal import foreground
from quorate.crypto.tls_certificates import fingerprint_of
from quorate.errors import WrongNetwork
from quorate.home.config import load_config
from quorate.model.networks.admission_endpoints import Desks, DesksAnswer
from quorate.model.responses.admission_views import MemberView, RemovalView
from quorate.model.responses.governance_views import GovernorsView, ProposalView
from quorate.node.admission.endpoint_files import ROOTS, load_endpoints, save_endpoints
from quorate.node.deployment import admission_endpoint as desks
from quorate.node.deployment import control, new_network
from quorate.node.deployment.duplicate_check import identity_under

pytestmark = pytest.mark.slow


PROCESSES = ["sequencer", "node"]


@pytest.fixture
def home(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    for name in ("down", "start", "await_service"):
        monkeypatch.setattr(control, name, Mock(return_value=None))
    with homes() as folder:
        rules = new_network.Founding()
        new_network.create_whole(
            folder, PROCESSES, rules, new_network.plan_founder_configs(folder, unused_address(), "", rules)[1]
        )
        for name in PROCESSES:
            save_endpoints(folder / name, Desks(0, ()))
        yield folder


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, home: Path) -> Cli:
    return cli_for(capfd, monkeypatch, home)


def test_a_desk_moves_with_its_key_and_gets_a_new_key_in_its_place(run: Cli, home: Path) -> None:
    def desk(*arguments: str) -> tuple[str, str]:
        told = json.loads(run("network", "desk", *arguments, "--json").out)
        return told["address"], told["hash"]

    key, pem, address = (home / "authority.key").read_bytes(), (home / "authority.pem").read_bytes(), unused_address()
    assert (old := desk()[1]) == fingerprint_of(pem).hex()
    assert "other machines cannot connect" in run("network", "desk", "0.0.0.0:7710").err
    control.down.assert_not_called()
    assert desk(address) == (address, old)
    place, new = desk("--new-key")
    assert (place, control.down.call_count, control.start.call_count) == (address, 2, 2)
    assert new != old
    assert (home / "authority.key").read_bytes() != key
    assert all(pem in (home / name / ROOTS).read_bytes() for name in PROCESSES)


def test_reconnect_stops_the_node_only_for_a_good_answer(run: Cli, home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    line, peer = f"{unused_address()}/{'ab' * 32}", unused_address()
    monkeypatch.setattr(desks, "call_authority", call := AsyncMock(side_effect=WrongNetwork("another certificate")))
    assert "quorate network desk" in run("node", "reconnect", "junk").err
    assert "another certificate" in run("node", "reconnect", line).err
    assert call.call_args.args[:2] == (line.partition("/")[0], b"\xab" * 32)
    control.down.assert_not_called()
    told = DesksAnswer(Desks(7, ()), (peer,), identity_under(home).bundle, b"")
    monkeypatch.setattr(desks, "request_endpoints", AsyncMock(return_value=told))
    assert [run("node", "reconnect", line).code for _ in range(2)] == [0, 0]
    assert control.start.call_count == 2
    for name in PROCESSES:
        assert load_endpoints(home / name) == told.desks
        assert load_config(home / name / "config.json").connect.count(peer) == 1


def test_a_removal_names_what_the_operator_still_has(run: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    members = [MemberView("a", "east-validator", "validator", "east", "", "removed", 0)]
    for name, state in (("east-1", "unreachable"), ("east-2", "removed"), ("west-1", "unreachable")):
        members.append(MemberView(name, name, "provider", name[:4], "", state, 0))
    answers = RemovalView("a", "east-validator", ""), GovernorsView((), 1, "", 0, ()), members
    monkeypatch.setattr(foreground, "ask", Mock(side_effect=answers))
    said = run("network", "remove", "east-validator").err
    assert "east still has east-1;" in said
    assert "left the validator set" in said


def test_a_payment_names_an_equal_open_one(run: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    listed = tuple(ProposalView(at, f"pay {amount}", "waiting", (), 2, 0) for at, amount in ((1, 9), (2, 5), (3, 5)))
    view = GovernorsView((), 3, "", 0, listed)
    monkeypatch.setattr(foreground, "ask", Mock(side_effect=(listed[1], view, listed[2], view)))
    assert run("network", "pay", "5", "--to", "west").err == ""
    assert "proposal 2 is an identical payment" in run("network", "pay", "5", "--to", "west").err
