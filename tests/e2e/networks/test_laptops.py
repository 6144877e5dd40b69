"""A provider and a requester return by themselves after sleep, and at a new address."""

from __future__ import annotations

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.support.machines.host_faults import asleep, swap_address
from tests.support.machines.hosts import bridged, lacking
from tests.support.machines.spread import all_serve, invitation, join
from tests.support.networks.network import until

from quorate.home.processes import recorded

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(lacking()), reason=lacking())]

RETURN_S_MAX = 45
CLOCKS = """
import os, time

def shift(name, unit):
    read = getattr(time, name)
    setattr(time, name, lambda *clock: read(*clock) + unit * os.stat({path!r}).st_size)

shift("time", 1)
shift("time_ns", 10**9)
shift("clock_gettime_ns", 10**9)
"""
"""Advances the wall clock and the boot clock by a second for each byte of a file, but not the monotonic clock."""


@pytest.mark.drawn
@pytest.mark.parametrize("options", [(), ("--hubs",)], ids=["direct", "relayed"])
def test_laptops_return(options: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (skipped := tmp_path / "skipped").touch()
    (tmp_path / "sitecustomize.py").write_text(CLOCKS.format(path=str(skipped)))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    read_ns = time.time_ns
    monkeypatch.setattr(time, "time_ns", lambda: read_ns() + 10**9 * skipped.stat().st_size)
    with bridged() as lan:
        server = lan.host("server")
        server.quorate("network", "create", "--listen", f"{server.address}:7700", *options)
        provider = join(lan.host("seller"), invitation(server))
        requester = join(lan.host("buyer"), invitation(server), "--role", "requester", "--no-runs-jobs")

        def run_job(occasion: str) -> None:
            try:
                with ThreadPoolExecutor(1) as beside:  # `until` does not count the time that a busy machine withholds
                    served = beside.submit(all_serve, requester, "seller", given=occasion.encode())
                    until(served.done, RETURN_S_MAX)
                served.result()
            finally:
                print(occasion, lan.logs(), sep="\n", file=sys.stderr)

        run_job("at first")
        for laptop in (provider, provider, requester):
            with asleep(laptop):
                time.sleep(11)
            run_job("after a nap")
        with asleep(provider), asleep(requester):
            swap_address(provider)
            swap_address(requester)
            time.sleep(12)
        run_job("after both have moved")
        if not options:
            until(lambda: provider.asks("node", "status")["listen"] == f"{provider.address}:7720", 30)
        with asleep(provider), asleep(requester):
            skipped.write_bytes(bytes(9 * 3600))
            time.sleep(12)
        run_job("after a night")
        assert not any(process.ends for laptop in (provider, requester) for process in recorded(laptop.home))
