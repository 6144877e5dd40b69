"""Real WASI programs as sealed jobs, beside the same files in plain wasmtime with fuel.

The module is Go's own formatter, which the installed Go builds. The component is CPython, packed by componentize-py.
It parses and prints Python source, and for another row only copies its input. One provider runs the job, because
replicas on one machine would only measure how many cores it has.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

import wasmtime
from _measure import Figure, alternating, report, require_equal, run, sized, versioned, workplace
from _network import network
from _peers import installed
from wasmtime import component

import quorate
from quorate import Job, ResourceLimits

PAIRS = sized(3)
FUNCTIONS = sized(30_000, 10)
FUEL = 10**12
GOAL = 1.15
COPIED_BYTES = sized(4 << 20, 1 << 10)
WORLD = "package wasi:cli@0.2.0; interface run { run: func() -> result; } world app { export run; }"
APP = """
import ast, sys
from wit_world import exports

ast.unparse(ast.parse(""))  # a component has only the modules that were imported while it was built

class Run(exports.Run):
    def run(self):
        data = sys.stdin.buffer.read()
        with open(1, "wb", closefd=False) as output:  # sys.stdout is unbuffered here, and may write only a part
            output.write(ast.unparse(ast.parse(data)).encode() if data.startswith(b"def") else data)
"""
METHOD = (
    "From submission to the opened and paid result, at one provider. The peer counts fuel, and has wasmtime's own WASI "
    f"and no jail. Both sides have compiled the program before; medians of {PAIRS} alternating runs."
)
Run = Callable[[], tuple[float, bytes]]
"""Runs a program once, and returns its seconds and its output."""


def plain_engine() -> wasmtime.Engine:
    config = wasmtime.Config()
    config.consume_fuel = True
    return wasmtime.Engine(config)


def plain_store(engine: wasmtime.Engine) -> wasmtime.Store:
    wasi = wasmtime.WasiConfig()
    wasi.argv = ["program"]
    wasi.stdin_file = "stdin"
    wasi.stdout_file = "stdout"
    store = wasmtime.Store(engine)
    store.set_wasi(wasi)
    store.set_fuel(FUEL)
    return store


def prepare_plain_module(module: bytes, stdin: bytes) -> Run:
    engine = plain_engine()
    linker = wasmtime.Linker(engine)
    linker.define_wasi()
    linked = linker.instantiate_pre(wasmtime.Module(engine, module))
    Path("stdin").write_bytes(stdin)

    def run_once() -> tuple[float, bytes]:
        began = time.perf_counter()
        with plain_store(engine) as store:
            start = linked.instantiate(store).exports(store)["_start"]
            assert isinstance(start, wasmtime.Func)
            try:
                start(store)
            except wasmtime.ExitTrap as ended:
                require_equal(ended.code, 0)
        return time.perf_counter() - began, Path("stdout").read_bytes()

    return run_once


def prepare_plain_component(engine: wasmtime.Engine, program: component.Component, stdin: bytes) -> Run:
    linker = component.Linker(engine)
    linker.add_wasip2()
    entry = program.get_export_index("run", program.get_export_index("wasi:cli/run@0.2.0"))
    assert entry is not None
    Path("stdin").write_bytes(stdin)

    def run_once() -> tuple[float, bytes]:
        began = time.perf_counter()
        with plain_store(engine) as store:
            start = linker.instantiate(store, program).get_func(store, entry)
            assert start is not None
            require_equal(start(store).tag, "ok")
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


def measure_component(client: quorate.Quorate) -> list[Figure]:
    Path("world.wit").write_text(WORLD)
    Path("app.py").write_text(APP)
    run(installed().with_name("componentize-py"), "-d", "world.wit", "componentize", "app", "-o", "app.wasm")
    program = Path("app.wasm").read_bytes()
    engine = plain_engine()
    compiled = component.Component(engine, program)
    functions = (f"def f{at}(a,b):return a*b+{at} if a>{at} else f{at}(b,a+1)\n" for at in range(FUNCTIONS // 2))
    inputs = {
        "CPython as a sealed job of a component": "".join(functions).encode(),
        "a component that only copies its input": bytes(COPIED_BYTES),
    }
    return [
        compare(name, client, program, stdin, prepare_plain_component(engine, compiled, stdin))
        for name, stdin in inputs.items()
    ]


def main() -> None:
    with workplace(), network(1, copies=True) as net, quorate.connect(net.home) as client:
        figures = [measure_module(client), *measure_component(client)]
    report(METHOD, figures)


if __name__ == "__main__":
    main()
