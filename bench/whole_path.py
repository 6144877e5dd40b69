"""A numeric kernel as a sealed job, beside the same module in plain wasmtime.

The kernel mixes integer arithmetic, divisions, loads and stores over 1 MiB, so that the layout of memory counts. One
provider runs the job, because replicas on one machine would only measure how many cores it has.
"""

from __future__ import annotations

import time
from typing import Any

import wasmtime
from _measure import (
    Figure,
    alternating,
    report,
    require_equal,
    sized,
    versioned,
    workplace,
)
from _network import network

import quorate
from quorate import Job, ResourceLimits

PAIRS = sized(3)
KERNEL_MS = sized(3_000, 50)
TRIAL_ROUNDS = 30_000_000
METHOD = (
    "From submission to the opened and paid result, at one provider. The peer has its default settings: no fuel and no "
    f"jail. Both sides are warm; medians of {PAIRS} alternating runs. Ledger and jobs are copied to the provider."
)
KERNEL = """(module (memory (export "memory") 16)
  (func (export "run") (result i32) (local $left i32) (local $x i32) (local $at i32) (local $y i64)
    (local.set $left (i32.const {rounds}))
    (local.set $x (i32.const 2463534242))
    (loop $again
      (local.set $x (i32.xor (local.get $x) (i32.shl (local.get $x) (i32.const 13))))
      (local.set $x (i32.xor (local.get $x) (i32.shr_u (local.get $x) (i32.const 17))))
      (local.set $x (i32.xor (local.get $x) (i32.shl (local.get $x) (i32.const 5))))
      (local.set $at (i32.and (local.get $x) (i32.const 0xffffc)))
      (i32.store (local.get $at)
        (i32.add (i32.load (local.get $at)) (i32.wrap_i64 (local.get $y))))
      (local.set $y (i64.div_u (i64.const -59) (i64.or (local.get $y) (i64.const 1))))
      (local.set $y (i64.rem_u (i64.const -83) (i64.add (local.get $y) (i64.extend_i32_u (local.get $x)))))
      (br_if $again (local.tee $left (i32.sub (local.get $left) (i32.const 1)))))
    (i32.load (i32.const 1024))))"""


def kernel(rounds: int) -> bytes:
    return bytes(wasmtime.wat2wasm(KERNEL.format(rounds=rounds)))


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
    trial_s, _ = direct(kernel(TRIAL_ROUNDS))
    module = kernel(int(TRIAL_ROUNDS * KERNEL_MS / 1000 / trial_s))
    with workplace(), network(1, copies=True) as net, quorate.connect(net.home) as client:
        require_equal(as_job(client, module)[1], direct(module)[1])
        ours, theirs = alternating(PAIRS, lambda: as_job(client, module)[0], lambda: direct(module)[0], warm_ups=0)
    report(
        METHOD,
        [Figure("A numeric kernel as a sealed WebAssembly job", "s", ours, versioned("wasmtime"), theirs, at_most=1.1)],
    )


if __name__ == "__main__":
    main()
