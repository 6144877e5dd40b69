"""What happens to people's machines, for the hosts of `hosts.py`. Each fault lasts as long as its `with` block."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator

from tests.support.machines.hosts import Host, Lan


@contextlib.contextmanager
def asleep(host: Host) -> Iterator[None]:
    """Stop the processes of a host, and silence its kernel too."""

    def signal_all(number: int) -> None:
        for pid in host.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    signal_all(signal.SIGSTOP)
    try:
        with host.cut_off():
            yield
    finally:
        signal_all(signal.SIGCONT)


@contextlib.contextmanager
def slowed(lan: Lan, host: Host, mbit_per_s: int) -> Iterator[None]:
    """Limit both directions of a host's cable."""
    ends = {"eth0": host, f"port{list(lan.hosts).index(host.name)}": lan.hosts["switch"]}
    bucket = ("tbf", "rate", f"{mbit_per_s}mbit", "burst", "70k", "latency", "100ms")
    with contextlib.ExitStack() as repairs:
        for device, owner in ends.items():
            owner.run("tc", "qdisc", "add", "dev", device, "root", *bucket).check_returncode()
            repairs.callback(owner.run, "tc", "qdisc", "del", "dev", device, "root")
        yield


def swap_address(host: Host) -> None:
    """Move a host to the other half of its subnet, which is free among up to 126 hosts. A second call moves it back."""
    subnet, _, number = host.address.rpartition(".")
    moved = f"{subnet}.{int(number) ^ 128}"
    host.ip(f"address del {host.address}/24 dev eth0", f"address add {moved}/24 dev eth0")
    host.address = moved
