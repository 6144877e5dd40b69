"""The hosts of other tests are what they claim: far, lossy, cut off, behind NAT, and gone afterwards."""

from __future__ import annotations

import os
import signal
import sys

import pytest
from tests.support.machines.hosts import Host, bridged, lacking
from tests.support.networks.network import is_gone

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(lacking()), reason=lacking())]

KNOCK = """
import socket, sys, time
began = time.monotonic()
try:
    socket.create_connection((sys.argv[1], 9), float(sys.argv[2]))
except ConnectionRefusedError:
    print(time.monotonic() - began)
"""
BURST = """
import socket, sys
for _ in range(900):
    socket.socket(type=socket.SOCK_DGRAM).sendto(bytes(1400), (sys.argv[1], 9))
"""


def answer_s(host: Host, address: str, patience_s: float = 60) -> float:
    """How long the kernel at `address` takes to refuse a connection. 0 if it gives no answer."""
    return float(host.run(sys.executable, "-S", "-c", KNOCK, address, str(patience_s)).stdout or 0)


def test_cables_delay_lose_and_break() -> None:
    with bridged() as lan:
        near, far, home = lan.host("near"), lan.host("far", delay_ms=50), lan.behind_nat("home")
        assert min(answer_s(near, address) for address in ("far.test", far.address, far.address6)) >= 0.09
        assert answer_s(home, near.address)
        assert not answer_s(near, home.address, 0.3)
        with near.cut_off():
            assert not answer_s(home, near.address, 0.3)
        assert answer_s(home, near.address)
        near.lose(1000)
        assert not answer_s(home, near.address, 0.3)


def test_a_delayed_cable_survives_bursts_in_both_directions() -> None:
    """A cable that hangs looks like a provider that has gone silent, so the job of another test would be rejected."""
    with bridged() as lan:
        near = lan.host("near")
        far = lan.host("far", delay_ms=20)
        cable = lan.hosts["switch"].processes()
        assert answer_s(near, far.address)
        for _ in range(3):
            for pid in cable:  # packets pile up, as when a busy machine does not schedule the cable
                os.kill(pid, signal.SIGSTOP)
            for source, target in ((near, far), (far, near)):
                source.run(sys.executable, "-S", "-c", BURST, target.address).check_returncode()
            for pid in cable:
                os.kill(pid, signal.SIGCONT)
            assert answer_s(near, far.address)


def test_nothing_stays_after_a_failure() -> None:
    left: list[int] = []

    def fails() -> None:
        with bridged() as lan:
            lan.host("far", delay_ms=1).run("sh", "-c", "setsid sleep 600 </dev/null >/dev/null 2>&1 &")
            left.extend(pid for host in lan.hosts.values() for pid in (host.pid, *host.processes()))
            raise KeyError

    with pytest.raises(KeyError):
        fails()
    assert len(left) > 3
    assert all(map(is_gone, left))
