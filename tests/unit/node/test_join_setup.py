"""The address, the saved settings, the user unit and the runtimes of a joined machine. systemd is a mock on PATH."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace
from tests.support.networks.sites import unused_address

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli import runtime
from quorate.cli.machines import halt_warning
from quorate.cli.machines.join_setup import SetupOptions, SetupPlan, add_runtimes
from quorate.cli.machines.voting_note import assess_voting_here
from quorate.cli.main import main
from quorate.execute.runtimes.published import runtime_named
from quorate.home.config import NodeConfig
from quorate.home.paths import default_home_path
from quorate.home.processes import Process, mark_started, record
from quorate.model.nodes.addresses import parse_endpoint
from quorate.model.program import Program
from quorate.model.responses.admission_views import MemberState, MemberView
from quorate.model.responses.voting_capacity import assess_voting
from quorate.node import chosen_address
from quorate.node.chosen_address import choose_address, choose_first_address
from quorate.node.deployment import control, saved_environment
from quorate.node.deployment.configs import AS_BEFORE, configure, first_config, save_config
from quorate.node.deployment.new_network import found, require_no_network
from quorate.node.deployment.saved_environment import FILE, build_environment, save_environment
from quorate.node.deployment.systemd_unit import is_generated_like, unit_text
from quorate.node.deployment.user_unit import enable_user_unit
from quorate.node.listen_addresses import consecutive_addresses

SYSTEMCTL = """#!/bin/sh
echo "$*" >> "$HOME/calls"
[ ! -e "$HOME/fail-$2" ] || { echo "no $2" >&2; exit 1; }
"""
LOGINCTL = """#!/bin/sh
case "$*" in
*enable-linger*) [ ! -e "$HOME/fail-linger" ] && : > "$HOME/lingers" ;;
*) if [ -e "$HOME/lingers" ]; then echo Linger=yes; else echo Linger=no; fi ;;
esac
"""


@pytest.fixture
def user(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A user's directory, which also has the only programs on PATH. The environment has nothing else."""
    directory = tmp_path_factory.mktemp("u")
    monkeypatch.setattr(os, "environ", {"HOME": str(directory), "PATH": str(directory)})
    for name, script in (("systemctl", SYSTEMCTL), ("loginctl", LOGINCTL)):
        (directory / name).write_text(script)
        (directory / name).chmod(0o755)
    return directory


@pytest.fixture
def home(user: Path) -> Path:
    os.environ["XDG_DATA_HOME"] = str(user)
    found(Path(default_home_path()), unused_address())
    return Path(default_home_path())


@pytest.fixture
def provider(user: Path) -> Iterator[NodeConfig]:
    """A provider in the default home directory, whose admission endpoint accepts connections."""
    with socket.create_server(("127.0.0.1", 0)) as desk:
        config = first_config(Path(default_home_path()), "node")
        yield replace(config, roles=("provider",), listen_is_chosen=True, desk=f"127.0.0.1:{desk.getsockname()[1]}")


def test_providers_take_the_fixed_ports_in_order_even_before_they_listen(
    provider: NodeConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert chosen_address.PROVIDER_PORTS[0] == 7720
    assert chosen_address.has_fixed_port(provider, "127.0.0.1")
    assert chosen_address.has_fixed_port(replace(provider, home="/other"), "192.0.2.1")
    assert not chosen_address.has_fixed_port(replace(provider, home="/other"), "127.0.0.1")
    ports = consecutive_addresses(unused_address(), 3)
    monkeypatch.setattr(chosen_address, "PROVIDER_PORTS", [one.port for one in ports])
    monkeypatch.setattr(chosen_address, "host_towards", lambda _: ports[0].host)
    monkeypatch.setattr(chosen_address, "is_loopback", lambda _: False)
    with socket.create_server(ports[0]):
        first = choose_first_address(provider)
        second = choose_first_address(replace(provider, home="/other"))
    assert [first, second] == [str(ports[1]), str(ports[2])]
    monkeypatch.setattr(chosen_address, "_claims", {})  # as in the process that systemd starts meanwhile
    assert choose_address(replace(provider, listen=first)) == first


@pytest.mark.parametrize("route", ["", "127.0.0.1"], ids=["no route", "another route"])
def test_a_node_that_cannot_reach_its_network_keeps_its_address_or_does_not_start(
    provider: NodeConfig, monkeypatch: pytest.MonkeyPatch, route: str
) -> None:
    monkeypatch.setattr(chosen_address, "host_towards", lambda _: route)
    cut_off = replace(provider, home="/other", desk=unused_address())
    assert parse_endpoint(choose_address(replace(cut_off, listen="127.0.0.9:1")), "listen").host == "127.0.0.9"
    for last in ("192.0.2.1:7720", "0.0.0.0:7720", ""):
        with pytest.raises(errors.WorldError, match="when the network or VPN is up"):
            choose_address(replace(cut_off, listen=last))


@pytest.mark.parametrize("last", ["192.0.2.1:1", "0.0.0.0:1"])
def test_a_node_moves_to_the_address_from_which_its_network_responds(provider: NodeConfig, last: str) -> None:
    assert choose_address(replace(provider, home="/other", listen=last)).startswith("127.0.0.1:")


def test_an_offline_requester_starts_without_listening_and_listens_again_later(
    home: Path, provider: NodeConfig
) -> None:
    laptop = replace(provider, roles=("requester",), listen="192.0.2.1:1", desk=unused_address())
    for name in ("sequencer", "validator"):
        shutil.rmtree(home / name, ignore_errors=True)
    save_config(laptop)
    (offline,) = configure(home, AS_BEFORE)
    assert offline.listen == ""
    save_config(replace(offline, desk=provider.desk))
    (online,) = configure(home, AS_BEFORE)
    assert online.listen.startswith("127.0.0.1:")


def test_a_removed_setting_is_not_copied_back_from_the_running_node(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(saved_environment, "_read_running", lambda _: {"PIP_INDEX_URL": "https://index.example"})
    assert save_environment(home) == ["PIP_INDEX_URL"]
    os.environ["PIP_INDEX_URL"] = ""
    assert save_environment(home) == []
    del os.environ["PIP_INDEX_URL"]
    assert save_environment(home) == []
    assert "PIP_INDEX_URL" not in build_environment(home)
    os.environ["PIP_INDEX_URL"] = "https://new.example"
    assert save_environment(home) == ["PIP_INDEX_URL"]


def test_a_start_without_systemd_gets_the_saved_settings(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (home / FILE).write_text('{"QUORATE_NATIVE": "off"}')
    monkeypatch.setattr(subprocess, "Popen", launch := Mock())
    monkeypatch.setattr(control, "_record_supervisor", Mock())
    control.supervise(home)
    assert launch.call_args.kwargs["env"]["QUORATE_NATIVE"] == "off"


@pytest.mark.parametrize("jobs", [0, 1])
def test_a_unit_takes_over_only_an_idle_node_and_warns_of_a_halt(
    home: Path, user: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], jobs: int
) -> None:
    (user / "fail-is-active").touch()
    record(home, [Process("node", "provider", 0)])
    monkeypatch.setattr(control, "_get_json", Mock(return_value={"jobs_open": jobs}))
    monkeypatch.setattr(control, "is_up", Mock(return_value=True))
    monkeypatch.setattr(control, "await_service", Mock(return_value=None))
    monkeypatch.setattr(control, "start", Mock())
    monkeypatch.setattr(control, "down", stop := Mock())
    monkeypatch.setattr(halt_warning, "predict_halt", Mock(return_value="this halts the ledger"))
    assert main(["node", "join", "--unit"]) == 0
    printed = capsys.readouterr().err
    is_started = "--user start" in (user / "calls").read_text()
    assert (stop.called, is_started, "this halts the ledger" in printed) == (not jobs,) * 3
    assert ("has jobs in progress" in printed, "is enabled" in printed) == (bool(jobs), True)


def test_install_keeps_the_settings_in_a_private_file(
    home: Path, user: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    settings = {"QUORATE_NATIVE": "off", "PIP_INDEX_URL": "https://ann:hunter2@index.example/simple"}
    install = ["node", "install", "--to", str(user / "q.service")]
    os.environ.update(settings, QUORATE_INVITATION="hunter3", UV_PUBLISH_TOKEN="hunter4", PIP_TARGET="/x")
    assert main(install) == 0
    printed = capsys.readouterr().out
    assert "PIP_INDEX_URL, QUORATE_NATIVE" in printed
    assert "hunter" not in printed + (user / "q.service").read_text()
    assert json.loads((home / FILE).read_text()) == settings
    assert (home / FILE).stat().st_mode & 0o777 == 0o600
    for name in settings:
        del os.environ[name]
    assert main(install) == 0
    assert build_environment(home).items() >= settings.items()
    os.environ["QUORATE_NATIVE"] = ""
    assert main(install) == 0
    assert list(json.loads((home / FILE).read_text())) == ["PIP_INDEX_URL"]


def test_a_start_under_systemd_gets_the_saved_settings(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (home / FILE).write_text('{"QUORATE_NATIVE": "off"}')
    monkeypatch.chdir(home)
    monkeypatch.setattr(os, "execve", lambda program, arguments, environment: sys.exit(environment["QUORATE_NATIVE"]))
    with pytest.raises(SystemExit, match="off"):
        control.serve_here(home)
    (home / control.SUPERVISOR).unlink()  # it names the process of this test


@pytest.mark.parametrize("text", ["{", '{"LD_PRELOAD": "x"}', '{"QUORATE_NATIVE": 0}'])
def test_damaged_settings_are_not_ignored(home: Path, text: str) -> None:
    (home / FILE).write_text(text)
    with pytest.raises(errors.InvalidField, match="correct or delete"):
        build_environment(home)


def test_each_home_gets_its_own_unit_and_an_edited_one_stays(home: Path, user: Path) -> None:
    found(user / "b", unused_address())
    first, second = (enable_user_unit(one, start=False) for one in (home, user / "b"))
    assert (first.name, first.starts_at_boot, second.starts_at_boot) == ("quorate.service", True, True)
    assert second.name != first.name
    assert f"--user enable {second.name}" in (user / "calls").read_text()
    path, text = Path(first.path), unit_text(home, system=False)
    assert f"RestartPreventExitStatus={exit_code(errors.NetworkRunning(''))}\n" in text
    edited = text.replace("--foreground", "--foreground --keep 9")
    for before, after in ((text.replace(sys.executable, "/old/python"), text), (edited, edited)):
        path.write_text(before)
        assert enable_user_unit(home, start=False) == first
        assert path.read_text() == after


@pytest.mark.parametrize(
    ("failing", "state", "fix"),
    [
        ("linger", "needs_linger", "sudo loginctl enable-linger "),
        ("show-environment", "unavailable", "if this machine has systemd"),
        ("enable", "failed", "journalctl"),
        ("is-active", "failed", "journalctl"),
    ],
)
def test_a_unit_that_will_not_start_at_boot_says_so(home: Path, user: Path, failing: str, state: str, fix: str) -> None:
    (user / f"fail-{failing}").touch()
    report = enable_user_unit(home, start=True)
    assert (report.state, report.starts_at_boot, fix in report.fix) == (state, False, True)
    calls = (user / "calls").read_text()
    assert ("--user start" in calls, "--user disable" in calls) == (failing == "is-active",) * 2


def test_only_a_person_with_the_default_home_gets_the_setup_unasked(monkeypatch: pytest.MonkeyPatch) -> None:
    default, other, nothing = Path(default_home_path()), Path("/other"), SetupPlan((), unit=False)

    def plan(options: SetupOptions, home: Path, *, as_json: bool = False) -> SetupPlan:
        return options.plan(home, runs_programs=True, as_json=as_json)

    monkeypatch.setattr("sys.stdout.isatty", lambda: False)
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    assert plan(SetupOptions(), default) == nothing
    assert plan(SetupOptions(runtimes="native,python", unit=True), other) == (("native", "python"), True)
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert plan(SetupOptions(), default) == (("auto",), True)
    assert plan(SetupOptions(), other) == plan(SetupOptions(), default, as_json=True) == nothing
    assert plan(SetupOptions(no_start=True), default) == nothing
    assert plan(SetupOptions(runtimes="none", unit=False), default) == nothing
    with pytest.raises(errors.InvalidField, match="no runtime is called 'pyton'"):
        plan(SetupOptions(runtimes="pyton"), default)


def test_an_arm_machine_gets_python_and_is_told_why(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install = runtime.install_runtime

    def install_without_download(name: str) -> tuple[Program, bytes]:
        return install(name) if name == "native" else (runtime_named(name).program, b"")

    monkeypatch.setattr("platform.machine", lambda: "aarch64")
    monkeypatch.setattr(runtime, "install_runtime", install_without_download)
    native, python = add_runtimes(home, ("auto",))
    assert (native.state, "x86-64" in native.detail) == ("unavailable", True)
    assert python == ("python", "installed", "")


def test_a_vote_needs_three_operators_that_are_still_members() -> None:
    def members(operators: str, state: MemberState = "reachable") -> list[MemberView]:
        return [MemberView("", "", "provider", operator, operator, state, 0) for operator in operators]

    shared = assess_voting(members("aaaa") + members("b", "removed") + members("c", "left"))
    assert shared.summary.startswith("4 providers of 1 operator: this network cannot vote")
    assert "--machines 3 --separate-operators" in shared.fix
    assert "quorate network remove NAME" in shared.fix
    assert assess_voting(members("ab")).fix == "add providers of 1 more operator (quorate network invite)"
    assert assess_voting(members("abc")).summary == "3 providers of 3 operators: jobs can be voted on"
    assert "only 2 can be used" in assess_voting(members("ab") + members("c", "unreachable")).summary


def test_a_stop_names_the_processes_that_the_supervisor_of_a_unit_ends(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE) as node:
        record(home, [mark_started(Process("node", "provider", 0), node.pid)])
        monkeypatch.setattr(control, "end_supervisor", lambda _: node.communicate())
        assert control.down(home) == ["node"]


def test_hosts_that_share_their_units_each_start_only_their_own(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def enable_on(host: str) -> Path:
        monkeypatch.setattr(socket, "gethostname", lambda: host)
        return Path(enable_user_unit(home, start=False).path)

    units = {host: enable_on(host) for host in ("gpu1", "gpu2", "gpu3")}
    for host, path in units.items():
        assert enable_on(host) == path
        assert f"\nConditionHost={host}\n" in path.read_text()
    text = unit_text(home, system=False)
    assert not is_generated_like(units["gpu1"].read_text(), text)
    assert is_generated_like(text.replace("ConditionHost=gpu3\n", ""), text), "as earlier releases wrote it"
    assert "ConditionHost" not in unit_text(home, system=True)


def test_a_second_join_is_not_told_to_start_a_running_node(home: Path) -> None:
    with pytest.raises(errors.AlreadyJoined, match="start it with"):
        require_no_network(home)
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE) as node:
        record(home, [mark_started(Process("node", "provider", 0), node.pid)])
        with pytest.raises(errors.AlreadyJoined, match="which is already running"):
            require_no_network(home)


def test_a_provider_does_not_vote_on_the_jobs_of_its_own_node(home: Path) -> None:
    states: dict[str, MemberState] = {"a": "this node", "b": "reachable", "c": "reachable"}
    members = [MemberView(name, name, "provider", name, name, state, 0) for name, state in states.items()]
    save_config(replace(first_config(home, "node"), roles=("provider", "requester")))
    assert assess_voting_here(members).summary.startswith("2 providers of 2 operators besides this machine: this net")
    save_config(replace(first_config(home, "node"), roles=("provider",)))
    assert assess_voting_here(members).can_vote
