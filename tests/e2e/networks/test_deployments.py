"""Create, join and run, as users type it. All deployments are on loopback, and share one network."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import until
from tests.support.networks.sites import COMMAND_S, answer, homes, invitation, unused_address
from tests.support.repository import ROOT
from tests.support.terminal import cli_for

from quorate import connect
from quorate.cli.machines.node_join import JoinOptions
from quorate.errors import (
    AlreadyJoined,
    ContradictoryOptions,
    InvitationRefused,
    MissingKey,
    NameTaken,
    NoNetwork,
    PortTaken,
)
from quorate.home.config import load_config
from quorate.home.processes import recorded
from quorate.model.nodes.addresses import parse_endpoint
from quorate.node.admission.invitation import Invitation
from quorate.node.deployment import control
from quorate.node.deployment.join import JoinSettings, join

pytestmark = pytest.mark.slow

EXAMPLE = ROOT / "examples" / "aggregation"
SUMS = (str(EXAMPLE / "aggregation.wasm"), "--input", str(EXAMPLE / "input.json"))
JOIN = [sys.executable, "-m", "quorate", "node", "join"]


@pytest.fixture(scope="module")
def sites() -> Iterator[Path]:
    """The founder `a`, and the provider `b`, which has no runtime."""
    with homes() as folder:
        line = answer(folder / "a", "network", "create", "--listen", unused_address())["invitation"]
        env = {"QUORATE_HOME": str(folder / "b"), "QUORATE_INVITATION": line, "QUORATE_RUNTIMES": str(folder / "none")}
        done = subprocess.run([*JOIN, "--name", "b"], env=os.environ | env, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        (folder / "said").write_text(done.stdout + done.stderr)
        (folder / "used").write_text(line)
        yield folder


def run_a_job(home: Path) -> None:
    until(lambda: (view := control.node_view(home)) and view.offers and view.peers >= 2, 120, 0.1)
    done = quorate(home, "run", *SUMS, "--proof", "trust", timeout_s=COMMAND_S)
    assert '"sum":752200' in done.stdout, done.stderr


def test_a_provider_joins_and_runs_the_job_of_the_founder(sites: Path) -> None:
    said = (sites / "said").read_text()
    assert "its offer is posted" in said
    assert "quorate runtime add python" in said
    assert "1 provider of 1 operator: this network cannot vote" in said
    run_a_job(sites / "a")


def test_each_command_says_that_the_network_cannot_vote(
    sites: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    with homes() as folder:
        run = cli_for(capfd, monkeypatch, folder / "a")
        assert run("network", "create", "--listen", unused_address()).code == 0
        assert "--machines 3 --separate-operators" in run("network", "members").err
        assert "will share one vote" in run("network", "invite", "--machines", "4").err
        separate = run("network", "invite", "--machines", "4", "--separate-operators")
        assert "each its own operator" in separate.out
        assert ("controls up to 4 votes" in separate.err, "cannot vote" in separate.err) == (True, False)
        foreign = cli_for(capfd, monkeypatch, sites / "b")("node", "join", separate.out, "--runtimes", "native")
        assert "already belongs to another network" in foreign.err


def test_a_repeated_join_finishes_the_setup_and_survives_what_it_cannot_have(sites: Path) -> None:
    env = {"QUORATE_HOME": str(sites / "b"), "QUORATE_NATIVE": "off", "HOME": str(sites), "PATH": str(sites)}
    command = [*JOIN, str(sites / "used"), "--runtimes", "native", "--unit", "--json"]
    done = subprocess.run(command, env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    (sites / "b" / "node" / "environment.json").unlink()
    report = json.loads(done.stdout)
    assert (report["name"], report["already_member"], report["unit"]["state"]) == ("b", True, "unavailable")
    assert [(one["name"], one["state"]) for one in report["runtimes"]] == [("native", "unavailable")]
    assert "QUORATE_NATIVE" in report["unit"]["settings"]


def test_the_secret_of_the_invitation_stays_nowhere(sites: Path) -> None:
    secret = (sites / "used").read_bytes().rpartition(b"/")[2]
    places = [sites / "said", Path(f"/proc/{recorded(sites / 'b')[0].pid}/environ"), *(sites / "b" / "node").iterdir()]
    assert [path for path in places if path.is_file() and secret in path.read_bytes()] == []


def test_a_requester_joins_and_gets_a_valid_receipt(sites: Path) -> None:
    home, receipt = sites / "r", str(sites / "receipt.json")
    (sites / "line").write_text(f"network 55fd\njoin with: quorate node join {invitation(sites / 'a')}\none use\n")
    is_refused(quorate(home, "node", "join", str(sites / "lime")), "InvalidField", "check the path")
    assert answer(home, "node", "join", str(sites / "line"), "--role", "requester")["roles"] == ["requester"]
    run_a_job(home)
    answer(home, "receipt", "--out", receipt)
    assert quorate(home, "verify", receipt).stdout.startswith("valid")
    assert quorate(home, "run", *SUMS, timeout_s=COMMAND_S).stderr.endswith(", here, free\n")
    control.down(home)


def test_a_joined_provider_runs_the_job_of_its_owner_but_buys_none(sites: Path) -> None:
    done = quorate(sites / "b", "run", *SUMS, timeout_s=COMMAND_S)
    assert '"sum":752200' in done.stdout, done.stderr
    assert done.stderr.endswith(", here, free\n")
    is_refused(quorate(sites / "b", "run", *SUMS, "--proof", "trust"), "MissingKey", "cannot submit jobs")


def test_a_requester_on_a_small_board_gets_no_workers() -> None:
    assert JoinOptions(role="requester").has_own_workers()
    assert not JoinOptions(role="requester", profile="pi-zero-2w").has_own_workers()
    assert not JoinOptions(role="requester", device_class="Minimal").has_own_workers()
    assert not JoinOptions(role="requester", runs_jobs=False).has_own_workers()


def test_a_provider_has_a_door_of_its_owner_and_takes_no_jobs_there(sites: Path) -> None:
    door = sites / "b" / "node" / "door.sock"
    assert door.stat().st_mode & 0o777 == 0o600
    with socket.socket(socket.AF_UNIX) as plain:
        plain.connect(str(door))
        plain.sendall(b"GET /v1/jobs HTTP/1.0\r\n\r\n")
        assert b"send the request to a node that has the role requester" in plain.makefile("rb").read()
    with pytest.raises(MissingKey, match="--role requester"):
        connect(sites / "b")


def test_a_refused_second_try_as_a_requester_leaves_no_user(sites: Path) -> None:
    home, fresh = sites / "twice", Invitation.parse(invitation(sites / "a"))
    join(home, fresh, JoinSettings())
    (home / "network.cbor").unlink()
    with pytest.raises(AlreadyJoined, match="--role provider"):
        join(home, fresh, JoinSettings(role="requester"))
    assert not (home / "client").exists()
    assert join(home, fresh, JoinSettings()).role == "provider"


def test_a_refused_join_leaves_nothing_and_spends_nothing(sites: Path) -> None:
    home, fresh = sites / "x", Invitation.parse(invitation(sites / "a"))
    used = Invitation.parse((sites / "used").read_text())
    for error, invited, wishes in (
        (InvitationRefused, used, JoinSettings()),
        (NameTaken, fresh, JoinSettings(name="b")),
        (PortTaken, fresh, JoinSettings(listen=fresh.address)),
        (ContradictoryOptions, fresh, JoinSettings(hub=True)),
        (ContradictoryOptions, fresh, JoinSettings(name="x", hub=True, listen=unused_address())),
    ):
        with pytest.raises(error):
            join(home, invited, wishes)
        assert not home.exists()
    is_refused(quorate(sites / "b", "node", "join", str(fresh)), "AlreadyJoined", "is already running")
    assert join(home, fresh, JoinSettings(name="x")).name == "x"


def test_a_join_that_is_interrupted_after_the_admission_is_finished_by_the_same_line(sites: Path) -> None:
    home, line = sites / "i", invitation(sites / "a")
    ctrl_c = (
        "import sys; from quorate.cli.main import main\n"
        "def hook(event, given):\n"
        "    if event == 'open' and 'network.cbor' in str(given[0]): raise KeyboardInterrupt\n"
        "sys.addaudithook(hook); sys.exit(main())"
    )
    command = [sys.executable, "-c", ctrl_c, "--home", str(home), "node", "join", "-", "--name", "i"]
    done = subprocess.run(command, input=line, capture_output=True, text=True)
    assert (done.returncode, "to finish joining" in done.stderr) == (128 + signal.SIGINT, True), done.stderr
    with pytest.raises(InvitationRefused):
        join(sites / "other", Invitation.parse(line), JoinSettings())
    with pytest.raises(NoNetwork, match="the same quorate node join"):
        control.start(home)
    assert join(home, Invitation.parse(line), JoinSettings(name="i")).name == "i"


def test_the_founder_comes_back_on_its_ports_and_nobody_else_restarts(sites: Path) -> None:
    home, provider = sites / "a", recorded(sites / "b")
    control.down(home)
    with pytest.raises(NoNetwork, match="fix: quorate node start"):
        connect(home)
    until(lambda: (view := control.node_view(sites / "b")) and view.waits_for, 120, 0.1)
    waiting = quorate(sites / "b", "node", "status")
    assert (waiting.returncode, "waiting for a connection to the ledger" in waiting.stdout) == (60, True)
    desk = load_config(home / "node" / "config.json").desk
    with socket.create_server(parse_endpoint(desk, "desk")), pytest.raises(PortTaken, match=desk):
        control.start(home)
    answer(home, "node", "start")
    run_a_job(home)
    assert recorded(sites / "b") == provider
