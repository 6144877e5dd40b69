"""Records with tcpdump what the processes of a network send to each other."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.machines.hosts import Lan
from tests.support.networks.network import Network


@contextlib.contextmanager
def captured(network: Network, file: Path) -> Iterator[None]:
    """Only connections to the ports on which the network listens by now."""
    if os.geteuid() or not (shutil.which("tcpdump") and shutil.which("ss")):
        pytest.skip("capturing packets needs root, tcpdump and iproute2")
    ports = " or ".join(f"port {port}" for port in _ports(network))
    with _dumped(["tcpdump", "-i", "lo", "-B", "65536", "--immediate-mode", "-U", "-w", "-", ports], file):
        yield


def captured_bridge(lan: Lan, file: Path) -> contextlib.AbstractContextManager[None]:
    """Record all packets between the hosts. They can take a second to reach the file."""
    entered = ["nsenter", f"--target={lan.hosts['switch'].pid}", "--net"]
    return _dumped([*entered, "tcpdump", "-i", "lan", "-B", "65536", "-U", "-w", "-"], file)


@contextlib.contextmanager
def _dumped(command: list[str], file: Path) -> Iterator[None]:
    with file.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=subprocess.PIPE, text=True) as dump:
        assert dump.stderr is not None
        try:
            assert any("listening on" in line for line in dump.stderr)
            yield
        finally:
            dump.send_signal(signal.SIGINT)
        assert "\n0 packets dropped by kernel" in dump.stderr.read()


def packets(file: Path, chosen: str) -> bytes:
    """Those that fit a filter of tcpdump."""
    command = ["tcpdump", "-r", "-", "-w", "-", chosen]
    return subprocess.run(command, input=file.read_bytes(), capture_output=True, check=True).stdout


def _ports(network: Network) -> list[str]:
    owners = [f"pid={network.process(name).pid}," for name in network.ids if network.alive(name)]
    sockets = subprocess.run(["ss", "-Hltunp"], capture_output=True, text=True, check=True).stdout.splitlines()
    return [re.findall(r":(\d+) ", line)[0] for line in sockets if any(owner in line for owner in owners)]
