"""50 jobs on 5 unequal providers: the time until the last has ended, divided by a lower bound.

The providers have device profiles and different slots. Together they may use 1.55 cores. The lower bound is the
processor time of all guests, as one run on a whole core shows it, divided by these cores. It leaves out all messages,
the start of workers and that a job cannot be split. Meanwhile the script watches whether a node goes over its caps.
`ratio_of_placement` is what the ratio would be if each provider got its whole share, so a busy machine hardly changes
it.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import threading
import time
from typing import Any

from _machine import facts, use_cores
from _network import ROOT, Network, descendants, drained_s, network, processor_s
from msgspec.structs import replace

import quorate
from quorate import Job
from quorate.client.draft import ResourceLimits
from quorate.crypto.digests import blob_digest
from quorate.execute.engine import Limits, Task
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.model.device_profiles import PROFILES
from quorate.node.config import load_config
from quorate.node.deployment import control, localnet
from quorate.node.deployment.configs import Switches, save_config
from quorate.node.deployment.resource_caps import NodeCaps

MACHINES = (("pi-5", 1), ("pi-4", 2), ("pi-4", 1), ("pi-zero-2w", 2), ("pi-zero-2w", 1))
COUNTS = """(module (func (export "run") (result i32) (local $left i64) (local.set $left (i64.const {}))
  (loop $next (br_if $next (i64.ne (local.tee $left (i64.sub (local.get $left) (i64.const 1))) (i64.const 0))))
  (i32.const 0)))"""
TRIAL_ROUNDS = 10**8
FUEL = 10**11
CORES = 2
GOAL_RATIO_MAX = 1.5
LOOK_S = 0.25


async def work_s(rounds: int) -> float:
    """The least processor time of three runs."""
    code, pool = wat_to_wasm(COUNTS.format(rounds)), WorkerPool()
    task = Task(id=b"trial", module=code, digest=blob_digest(code), limits=Limits(fuel=FUEL))
    await pool.start()
    try:
        return min([(await pool.run(task)).cpu_ms for _ in range(3)]) / 1000
    finally:
        await pool.close()


def with_slots(net: Network) -> Network:
    control.down(net.home, purge=False)
    for number, (_, slots) in enumerate(MACHINES, 1):
        save_config(replace(load_config(net.home / f"provider-{number}" / "config.json"), slots=slots))
    return Network(net.home, localnet.up(net.home).processes)


class Watch(threading.Thread):
    """The highest use of each cap at any provider, as a share of that cap."""

    def __init__(self, net: Network) -> None:
        super().__init__()
        self.most = {"workers": 0.0, "memory": 0.0, "cpu": 0.0}
        self.over = threading.Event()
        self._net = net
        self._began = time.monotonic()
        self._before = {pid: processor_s(pid) for top in net.pids.values() for pid in (top, *descendants(top))}

    def run(self) -> None:
        while not self.over.wait(LOOK_S):
            self.look(is_last=False)
        self.look(is_last=True)

    def look(self, *, is_last: bool) -> None:
        for number, (name, slots) in enumerate(MACHINES, 1):
            node, profile = self._net.pids[f"provider-{number}"], PROFILES[name]
            pids = [node, *descendants(node)]
            used = {"workers": (len(pids) - 1) / slots}
            used["memory"] = 1024 * sum(map(control.memory_kib, pids)) / profile.memory_bytes
            if is_last:
                allowed_s = (time.monotonic() - self._began) * profile.cpu_per_mille / 1000
                used["cpu"] = max(processor_s(pid) - self._before.get(pid, 0) for pid in pids) / allowed_s
            self.most |= {cap: max(share, self.most[cap]) for cap, share in used.items()}


def measured(jobs: int, job_s: float) -> dict[str, Any]:
    rounds = int(TRIAL_ROUNDS * job_s / asyncio.run(work_s(TRIAL_ROUNDS)))
    shares = [slots * PROFILES[name].cpu_per_mille / 1000 for name, slots in MACHINES]
    bound_s = jobs * asyncio.run(work_s(rounds)) / sum(shares)
    job = Job.builder().wasm(COUNTS.format(rounds)).public_input(b"").proof("trust")
    drafts = [job.limits(ResourceLimits(fuel=FUEL, run_ms=60_000)).build() for _ in range(jobs)]
    with network(len(MACHINES), Switches(caps=NodeCaps(tuple(name for name, _ in MACHINES)))) as first:
        net = with_slots(first)
        with quorate.connect(net.home) as client:
            watch, before = Watch(net), net.use()
            watch.start()
            try:
                took_s = drained_s(client, drafts)
            finally:
                watch.over.set()
                watch.join()
        worked_s = [use.workers_cpu_s - before[name].workers_cpu_s for name, use in net.use().items() if "-" in name]
    placed_s = max(each_s / share for each_s, share in zip(worked_s, shares, strict=True))
    figures = {"jobs": jobs, "took_s": took_s, "lower_bound_s": bound_s, "ratio": took_s / bound_s}
    figures["ratio_of_placement"] = placed_s * sum(shares) / sum(worked_s)
    figures |= {f"{cap}_of_cap_max": share for cap, share in watch.most.items()}
    return {name: round(figure, 2) for name, figure in figures.items()} | {"ratio_goal_max": GOAL_RATIO_MAX}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=50)
    parser.add_argument("--job-seconds", type=float, default=1.0, help="of one job on a whole core")
    options = parser.parse_args()
    use_cores(CORES)
    machine = facts(ROOT)
    print(json.dumps({"figures": measured(options.jobs, options.job_seconds), "machine": machine, "peers": {}}))


if __name__ == "__main__":
    main()
