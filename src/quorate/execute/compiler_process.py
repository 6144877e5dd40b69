"""A process that compiles one module in a jail, and ends. It never runs a guest, so its machine code may be kept.

Standard input has a `CompileOrder` on one line, and then the module. The exit code says what standard output has: the
machine code with its outline, or the reason why the module is refused.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from pathlib import Path

import msgspec

from quorate.errors import InvalidField, UserError
from quorate.execute import frames, jail
from quorate.execute.contract_wasm.section import is_wasm_contract
from quorate.execute.wasm.machine_code import trailer_of
from quorate.execute.wasm.settings import ensure_stack
from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine


def main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The parent handles an interrupt at the terminal.
    source, sink = sys.stdin.buffer, sys.stdout.buffer
    order = msgspec.json.decode(source.readline(), type=frames.CompileOrder)
    with contextlib.suppress(OSError):  # If the machine runs out of memory, the kernel ends this process first.
        Path("/proc/self/oom_score_adj").write_bytes(b"1000")
    ensure_stack()
    engine = WasmtimeEngine()
    held = jail.apply(jail.JailPolicy(data_bytes=order.data_bytes, parent=order.parent, niceness=order.niceness))
    jail.require(held, order.minimum)
    signal.setitimer(signal.ITIMER_PROF, order.cpu_s)
    module, exit_code = source.read(order.module_bytes), 0
    try:
        if is_wasm_contract(module):
            raise InvalidField("the module is a contract", field="profile", limit="contract, for a contract")
        program = engine.compile(module)
        sink.write(program.module.serialize())
        sink.write(trailer_of(program.outline))
    except UserError as fault:
        sink.write(msgspec.msgpack.encode(frames.refusal_of(0, fault, fault.field)))
        exit_code = frames.EXIT_REFUSED
    sink.flush()
    os._exit(exit_code)


if __name__ == "__main__":
    main()
