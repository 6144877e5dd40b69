"""A numeric kernel of some seconds as a sealed job, from submission to the opened and paid result, beside the same
module in wasmtime with its default settings: no fuel, no jail. Both sides are warm, and both count wall time.

One provider runs the job, because replicas on one machine would only measure how many cores it has.
"""

from __future__ import annotations

import json
import statistics
import time
from typing import Any

import wasmtime
from _machine import facts
from _network import network
from wasm_overhead import kernel

import quorate
from quorate import Job, ResourceLimits
from quorate.execute.wasm.settings import wasmtime_version

PAIRS = 5
GOAL_RATIO = 1.1
KERNEL_S = 3.0
ROUNDS_FIRST = 30_000_000


def direct(module: bytes) -> tuple[float, bytes]:
    store = wasmtime.Store()
    compiled = wasmtime.Module(store.engine, module)
    began = time.perf_counter()
    exports: Any = wasmtime.Instance(store, compiled, []).exports(store)
    value = exports["run"](store)
    return time.perf_counter() - began, value.to_bytes(4, "little", signed=True)


def as_job(client: quorate.Quorate, module: bytes) -> tuple[float, bytes]:
    began = time.perf_counter()
    job = Job.builder().wasm(module).private_input(b"").with_ownership_proof().proof("trust")
    output = client.wait(client.submit(job.limits(ResourceLimits(fuel=10**12, run_ms=120_000)).build())).decrypt()
    return time.perf_counter() - began, output


def main() -> None:
    module = kernel(int(ROUNDS_FIRST * KERNEL_S / direct(kernel(ROUNDS_FIRST))[0]))
    pairs = []
    with network(1) as running, quorate.connect(running.home) as client:
        as_job(client, module)
        for _ in range(PAIRS):
            (job_s, output), (direct_s, value) = as_job(client, module), direct(module)
            assert output == value, "the two sides disagree"
            pairs.append((job_s, direct_s))
        machine = facts(running.home)
    ratio = statistics.median(job_s / direct_s for job_s, direct_s in pairs)
    figures = {
        "wall_ratio_to_wasmtime": round(ratio, 3),
        "wall_ratio_goal_max": GOAL_RATIO,
        "goal_met": ratio <= GOAL_RATIO,
        "job_s": round(statistics.median(job_s for job_s, _ in pairs), 3),
        "direct_s": round(statistics.median(direct_s for _, direct_s in pairs), 3),
        "pairs": PAIRS,
    }
    print(json.dumps({"figures": figures, "machine": machine, "peers": {"wasmtime": wasmtime_version()}}))


if __name__ == "__main__":
    main()
