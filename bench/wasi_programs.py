"""Real WASI programs as sealed jobs, beside the same files in plain wasmtime with fuel.

The module is Go's own formatter, which the installed Go builds. One provider runs the job, because replicas on one
machine would only measure how many cores it has.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

import wasmtime
from _measure import Figure, alternating, report, require_equal, run, sized, versioned, workplace
from _network import network

import quorate
from quorate import Job, ResourceLimits

PAIRS = sized(3)
FUNCTIONS = sized(30_000, 10)
FUEL = 10**12
GOAL = 1.15
METHOD = (
    "From submission to the opened and paid result, at one provider. The peer counts fuel, and has wasmtime's own WASI "
    f"and no jail. Both sides have compiled the program before; medians of {PAIRS} alternating runs."
)
Run = Callable[[], tuple[float, bytes]]
"""Runs a program once, and returns its seconds and its output."""


def prepare_plain_module(module: bytes, stdin: bytes) -> Run:
    config = wasmtime.Config()
    config.consume_fuel = True
    engine = wasmtime.Engine(config)
    linker = wasmtime.Linker(engine)
    linker.define_wasi()
    linked = linker.instantiate_pre(wasmtime.Module(engine, module))
    Path("stdin").write_bytes(stdin)

    def run_once() -> tuple[float, bytes]:
        began = time.perf_counter()
        wasi = wasmtime.WasiConfig()
        wasi.argv = ["program"]
        wasi.stdin_file = "stdin"
        wasi.stdout_file = "stdout"
        with wasmtime.Store(engine) as store:
            store.set_wasi(wasi)
            store.set_fuel(FUEL)
            start = linked.instantiate(store).exports(store)["_start"]
            assert isinstance(start, wasmtime.Func)
            try:
                start(store)
            except wasmtime.ExitTrap as ended:
                require_equal(ended.code, 0)
        return time.perf_counter() - began, Path("stdout").read_bytes()

    return run_once


def compare(name: str, client: quorate.Quorate, program: bytes, stdin: bytes, run_plain: Run) -> Figure:
    def run_job() -> tuple[float, bytes]:
        began = time.perf_counter()
        job = Job.builder().wasm(program).private_input(stdin).with_ownership_proof().proof("trust")
        limits = ResourceLimits(memory_bytes=1 << 30, fuel=FUEL, run_ms=120_000, output_bytes=16 << 20)
        output = client.wait(client.submit(job.limits(limits).build())).decrypt()
        return time.perf_counter() - began, output

    require_equal(run_job()[1], run_plain()[1])
    ours, theirs = alternating(PAIRS, lambda: run_job()[0], lambda: run_plain()[0], warm_ups=0)
    return Figure(name, "s", ours, f"{versioned('wasmtime')} with fuel", theirs, at_most=GOAL)


def measure_module(client: quorate.Quorate) -> Figure:
    run("go", "build", "-o", "gofmt.wasm", "cmd/gofmt", GOOS="wasip1", GOARCH="wasm")
    module = Path("gofmt.wasm").read_bytes()
    functions = (
        f"func f{at}(a,b int)int{{if a>{at}{{return a*b+{at}}};return f{at}(b,a+1)}}\n" for at in range(FUNCTIONS)
    )
    source = "".join(("package main\n", *functions)).encode()
    return compare("gofmt as a sealed job of a module", client, module, source, prepare_plain_module(module, source))


def main() -> None:
    with workplace(), network(1, copies=True) as net, quorate.connect(net.home) as client:
        figures = [measure_module(client)]
    report(METHOD, figures)


if __name__ == "__main__":
    main()
