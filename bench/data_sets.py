"""pandas over a data set of 487 MB, read in parts: what a second job sends beside the first, and its time beside native
Python.

One provider runs the jobs, so that it has a core to itself as native Python has. The guest may use 300 MiB, or the job
fails. Bytes are those that the kernel counts on the loopback device, and those that the client hands to its node.
"""

from __future__ import annotations

import argparse
import importlib.metadata
import importlib.util
import json
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from _machine import facts
from _network import ROOT, Network, network

import quorate
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.run import RunRequest, builder_of
from quorate.execute.runtimes.published import runtime_named
from quorate.execute.runtimes.store import RuntimeStore
from quorate.model.units import MIB

SCRIPT = ROOT / "examples" / "everyday" / "month.py"
MEMORY_MIB = 300


class Measured(NamedTuple):
    output: bytes
    wall_s: float
    cpu_s: float
    feeding_cpu_s: float = 0
    sent_bytes: int = 0


def native(folder: Path, *arguments: str) -> Measured:
    before = os.times()
    output = subprocess.check_output([sys.executable, SCRIPT, *arguments], cwd=folder)
    _, _, user_s, system_s, wall_s = (after - first for first, after in zip(before, os.times(), strict=True))
    return Measured(output, wall_s, user_s + system_s)


def loopback_bytes() -> int:
    lines = Path("/proc/net/dev").read_text().replace(":", " ").splitlines()
    return next(int(words[1]) for words in map(str.split, lines) if words[0] == "lo")


def job(running: Network, client: quorate.Quorate) -> Measured:
    limits = AskedLimits(memory_bytes=MEMORY_MIB * MIB)
    request = RunRequest(program=SCRIPT, runtime="python", arguments=["3"], data=[client.data("trips")], limits=limits)
    before, sent, began = running.use()["provider-1"], loopback_bytes(), time.perf_counter()
    draft, _ = client.fit(builder_of(request).proof("trust").build())
    output = client.wait(client.submit(draft)).decrypt()
    wall_s, after = time.perf_counter() - began, running.use()["provider-1"]
    feeding_s, worker_s = after.cpu_s - before.cpu_s, after.workers_cpu_s - before.workers_cpu_s
    return Measured(output, wall_s, feeding_s + worker_s, feeding_s, loopback_bytes() - sent + len(draft.input))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", default="487")
    megabytes = parser.parse_args().megabytes
    if not RuntimeStore().has(runtime_named("python")) or importlib.util.find_spec("pandas") is None:
        raise SystemExit("it needs `quorate runtime add python` and `pip install -r requirements-guests.lock`")
    with network(1) as running, quorate.connect(running.home) as client:
        folder = running.home.parent
        machine = facts(folder)
        native(folder, "make", megabytes)
        began = time.perf_counter()
        added = client.add_data(f"trips.csv={folder / 'trips.csv'}")
        add_s = time.perf_counter() - began
        first, second, plain = job(running, client), job(running, client), native(folder, "3")
    if not first.output == second.output == plain.output:
        raise SystemExit("the jobs and native Python print different tables")
    figures = {
        "data_bytes": added.size_bytes,
        "add_s": round(add_s, 1),
        "first_job_s": round(first.wall_s, 1),
        "first_job_bytes": first.sent_bytes,
        "second_job_s": round(second.wall_s, 1),
        "second_job_bytes": second.sent_bytes,
        "second_job_percent": round(100 * second.sent_bytes / first.sent_bytes, 3),
        "second_job_percent_goal_max": 1,
        "native_s": round(plain.wall_s, 1),
        "time_by_native": round(second.wall_s / plain.wall_s, 2),
        "time_by_native_goal_max": 4,
        "provider_cpu_s": round(second.cpu_s, 1),
        "provider_cpu_outside_worker_s": round(second.feeding_cpu_s, 1),
        "cpu_by_native": round(second.cpu_s / plain.cpu_s, 2),
        "guest_memory_limit_mib": MEMORY_MIB,
    }
    peers = {"pandas": importlib.metadata.version("pandas")}
    print(json.dumps({"figures": figures, "machine": machine, "peers": peers}))


if __name__ == "__main__":
    main()
