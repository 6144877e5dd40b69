"""A home directory that two machines see is not stopped, started or purged from the machine that does not run it."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from tests.support.terminal import cli_for

from quorate.errors import NetworkRunning
from quorate.home.processes import (
    RECORD,
    SUPERVISOR,
    Process,
    ProcessHost,
    identify_host,
    is_alive,
    mark_started,
    record,
    start_time,
)
from quorate.node.deployment import control, localnet, shared_home
from quorate.node.deployment.backup import restore_backup
from quorate.node.deployment.new_network import create_whole

pytestmark = pytest.mark.slow


HOLD_LOCK = "import fcntl, sys; fcntl.lockf(one := open(sys.argv[1], 'a'), fcntl.LOCK_EX); print(flush=True); input()"
OTHER_HOST = ProcessHost("gpu1", "another boot", "pid:[1]")


@pytest.fixture
def home(tmp_path_factory: pytest.TempPathFactory) -> Path:
    home = tmp_path_factory.mktemp("h")
    create_whole(home, ["sequencer", "node", "provider-1"], localnet.Founding())
    return home


@pytest.fixture
def holder(home: Path, request: pytest.FixtureRequest) -> Iterator[subprocess.Popen[bytes]]:
    """Start a process that holds the lock of the node's store, or of the file that the test names."""
    path = home / getattr(request, "param", "node/store.db.lock")
    with subprocess.Popen([sys.executable, "-S", "-c", HOLD_LOCK, path], stdin=-1, stdout=-1) as process:
        assert process.stdout is not None
        process.stdout.readline()
        yield process
        process.kill()


def record_on(home: Path, pid: int, host: ProcessHost) -> Process:
    """Record the node on `host`, with an id and a start time that also fit the process `pid` of this machine."""
    process = msgspec.structs.replace(mark_started(Process("node", "requester", 0), pid), host=host)
    record(home, [process])
    return process


@pytest.mark.parametrize("holder", ["node/store.db.lock", SUPERVISOR], indirect=True)
def test_every_command_names_the_host_and_changes_nothing(
    home: Path, holder: subprocess.Popen[bytes], capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    record_on(home, holder.pid, OTHER_HOST)
    before, run = sorted(home.rglob("*")), cli_for(capfd, monkeypatch, home)
    commands = ["node stop", "node stop --purge --yes", "node status", "node start", "node migrate"]
    for command in (*commands, "localnet up", "localnet status", "localnet down", "localnet down --purge --yes"):
        done = run(*command.split())
        assert (done.code, done.out) == (62, ""), command
        assert "is running on the host 'gpu1'" in " ".join(done.err.split()), command
    with pytest.raises(NetworkRunning, match="gpu1"):
        restore_backup(home, home / "network.cbor")
    assert (sorted(home.rglob("*")), holder.poll()) == (before, None)


def test_another_pid_namespace_of_this_machine_is_told_apart(home: Path, holder: subprocess.Popen[bytes]) -> None:
    process = record_on(home, holder.pid, msgspec.structs.replace(identify_host(), pid_namespace="pid:[1]"))
    assert not is_alive(process)
    with pytest.raises(NetworkRunning, match="another container or PID namespace"):
        control.down(home)


def test_the_record_of_a_crashed_machine_blocks_nothing(home: Path) -> None:
    (home / "node" / "store.db.lock").touch()
    record_on(home, 1, OTHER_HOST)
    assert control.down(home) == []
    assert not (home / RECORD).exists()


def test_a_record_of_release_0_3_0_still_stops_its_process(home: Path, holder: subprocess.Popen[bytes]) -> None:
    old = {"name": "node", "role": "requester", "port": 0, "pid": holder.pid, "started": start_time(holder.pid)}
    (home / RECORD).write_text(json.dumps([old]))
    assert control.down(home) == ["node"]


def test_the_lock_alone_protects_a_node_that_recorded_no_host(
    home: Path, holder: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(NetworkRunning, match=f"kill {holder.pid}"):
        control.down(home, purge=True)
    monkeypatch.setattr(shared_home, "find_lock_holder", lambda path: 0)  # the kernel's value for an invisible holder
    with pytest.raises(NetworkRunning, match="on another machine or in another container"):
        control.down(home, purge=True)
    assert (home / "node" / "identity.key").exists()
