"""A process of a network that ends comes back, and the user is told why; what was stopped on purpose stays down."""

from __future__ import annotations

import json
import os
import pty
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.networks.network import Network, content_of, is_gone, running, until
from tests.support.programs import guests

from quorate.home.processes import SUPERVISOR, recorded
from quorate.node.deployment import control

pytestmark = pytest.mark.slow

NODES = 2
LEADER = """
import fcntl, subprocess, sys, termios, time
fcntl.ioctl(0, termios.TIOCSCTTY, 0)
subprocess.run([sys.executable, "-m", "quorate", "localnet", "up", "--nodes", "1"], check=True)
time.sleep(600)
"""
"""What a terminal window runs: it owns the terminal, starts a network and waits for more."""


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with running(NODES, supervised=True) as started:
        yield started


def supervisor(home: Path) -> int:
    return int(json.loads((home / SUPERVISOR).read_bytes())["pid"])


@pytest.mark.fresh
def test_each_process_has_its_own_name_folder_session_and_log(network: Network) -> None:
    for one in recorded(network.home):
        place, folder = Path(f"/proc/{one.pid}"), network.home / one.name
        assert (place / "comm").read_text().strip() == f"q-{one.name}"
        assert ((place / "cwd").resolve(), (place / "fd" / "2").resolve()) == (folder, folder / "log.txt")
        assert os.getsid(one.pid) == one.pid
        assert "SigBlk:\t0000000000000000" in (place / "status").read_text()
    assert b"deployment.supervisor" in Path(f"/proc/{supervisor(network.home)}/cmdline").read_bytes()


def test_every_process_that_is_killed_comes_back_and_status_says_why(network: Network) -> None:
    before = {process.name: process.pid for process in recorded(network.home)}
    for pid in before.values():
        os.kill(pid, signal.SIGKILL)
    until(lambda: all(one.ends == 1 and one.alive for one in control.status(network.home)), 20)
    assert not set(before.values()) & {process.pid for process in recorded(network.home)}
    until(lambda: control.overview(network.home / "node" / "door.sock").get("peers") == NODES + 1, 30)
    network.await_standing()
    with network.client() as client:
        job = client.submit(guests.private(guests.REVERSE, b"abc", NODES))
        assert client.wait(job, 30).decrypt() == b"cba"
        members = {member.node[:8] for member in client.explain(job).members}
    told = quorate(network.home, "localnet", "status")
    assert told.returncode == 0
    shown = [line.split()[-1] for line in told.stdout.splitlines() if re.match(r"provider-\d +provider ", line)]
    assert set(shown) == members, "status and explain name a provider in the same way"
    for name in before:
        assert f"{name} ended once at " in told.stdout
    assert "it was killed by SIGKILL" in told.stdout
    assert "provider-1 ended once" in quorate(network.home, "doctor").stdout


@pytest.mark.spoils
def test_a_network_goes_on_without_its_supervisor_and_gets_a_new_one(network: Network) -> None:
    before = {process.name: process.pid for process in recorded(network.home)}
    os.kill(supervisor(network.home), signal.SIGKILL)
    until(lambda: not control.is_supervised(network.home), 5)
    told = quorate(network.home, "localnet", "status")
    assert told.returncode == 0
    assert "no supervisor is running" in told.stderr
    again = quorate(network.home, "localnet", "up", "--nodes", str(NODES))
    assert again.returncode == 0
    assert "was already up: 2 providers" in again.stdout
    assert {process.name: process.pid for process in recorded(network.home)} == before
    os.kill(before["provider-2"], signal.SIGKILL)
    until(lambda: network.alive("provider-2"), 20)


@pytest.mark.spoils
def test_what_is_stopped_on_purpose_stays_down(network: Network) -> None:
    pids = [process.pid for process in recorded(network.home)]
    os.kill(pids[-1], signal.SIGKILL)  # `down` may come while a process is about to be started again
    control.down(network.home)
    time.sleep(1.5)
    assert all(is_gone(pid) for pid in pids)
    commands = [content_of(path) for path in Path("/proc").glob("[0-9]*/cmdline") if os.access(path, os.R_OK)]
    assert not [line for line in commands if os.fsencode(network.home) in line]


def test_a_network_outlives_the_terminal_that_started_it() -> None:
    with tempfile.TemporaryDirectory(prefix="q-", dir="/tmp") as folder:
        home = Path(folder) / "h"
        master, slave = pty.openpty()
        window = subprocess.Popen(
            [sys.executable, "-c", LEADER],
            stdin=slave,
            stdout=slave,
            stderr=slave,
            start_new_session=True,
            env={**os.environ, "QUORATE_HOME": str(home)},
        )
        try:
            os.close(slave)
            until(lambda: control.overview(home / "node" / "door.sock").get("standing_offers") == 1, 30)
            time.sleep(0.5)
            os.close(master)  # the window is closed: the kernel sends SIGHUP
            assert window.wait(10) == -signal.SIGHUP
            time.sleep(0.5)
            assert control.is_supervised(home)
            assert [(one.alive, one.ends) for one in control.status(home)] == [(True, 0)] * 3
        finally:
            window.kill()
            control.down(home, purge=True)
