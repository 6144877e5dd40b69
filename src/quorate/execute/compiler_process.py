"""A jailed process that compiles one module and exits. It never runs a guest, so its machine code is safe to cache.

It reads a `CompileOrder` followed by the module's raw bytes. The exit code indicates what it has written back: the
machine code with the module's outline (a summary of its declarations), or the reason why the module is refused.
"""

from __future__ import annotations

import os
import signal

import msgspec

from quorate.errors import InvalidField, UserError
from quorate.execute import frames, worker_jail
from quorate.execute.contract_wasm.section import is_wasm_contract
from quorate.execute.parent_channel import ToParent
from quorate.execute.wasm.compile_limits import GuardLimits
from quorate.execute.wasm.machine_code import trailer_of
from quorate.execute.wasm.settings import ensure_stack
from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine
from quorate.model.program import FIRST_ENGINE, SECOND_ENGINE


def main() -> None:
    parent = ToParent(frames.CompileOrder)
    order: frames.CompileOrder = parent.read()
    worker_jail.die_first_without_memory()
    ensure_stack()
    # wasmtime starts its threads on first use, which is after the jail is applied, so they inherit all jail layers.
    os.environ["RAYON_NUM_THREADS"] = str(order.threads)
    is_parallel = order.threads > 1
    engines = {
        version: WasmtimeEngine(GuardLimits(engine=version), is_parallel=is_parallel)
        for version in (FIRST_ENGINE, SECOND_ENGINE)
    }
    layers = worker_jail.apply(
        worker_jail.JailPolicy(
            data_bytes=order.data_bytes, parent=order.parent, niceness=order.niceness, allows_threads=is_parallel
        )
    )
    worker_jail.require(layers, order.minimum)
    signal.setitimer(signal.ITIMER_PROF, order.cpu_s)
    module = parent.source.read(order.module_bytes)
    exit_code = 0
    try:
        if is_wasm_contract(module):
            raise InvalidField(
                "the module is a contract, but the job tries to run it as an ordinary WebAssembly program",
                field="profile",
                limit="contract, for a contract",
            )
        outline = engines[order.engine].read_outline(module)
        # Use the oldest engine that supports the module: services and earlier releases load only FIRST_ENGINE's code.
        program = engines[outline.engine].compile(module, outline)
        parent.sink.write(program.module.serialize())
        parent.sink.write(trailer_of(program.outline))
    except UserError as error:
        parent.sink.write(msgspec.msgpack.encode(frames.refusal_of(0, error, error.field)))
        exit_code = frames.EXIT_REFUSED
    parent.sink.flush()
    os._exit(exit_code)


if __name__ == "__main__":
    main()
