"""The process in which one model is loaded and run, again and again. Its standard input is a socket to its parent.

It loads its libraries, and then locks itself in. So a model, its input and its tokenizer are read only inside the jail.
"""

from __future__ import annotations

import contextlib
import os
import re
import resource
import signal
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from quorate.errors import MalformedBytes, QuorateError, TooLarge, UserError, WrongTensor
from quorate.execute import frames, jail
from quorate.execute.models.split.orders import SplitOrder
from quorate.execute.models.task import (
    EXIT_NO_MEMORY,
    WARM_S,
    LoadModel,
    ModelEnded,
    ModelLoaded,
    ModelSetup,
    ReadInput,
    RunModel,
)
from quorate.model.codec import decode
from quorate.model.tensors import Tensors
from quorate.model.trap import RunStatus
from quorate.model.units import KIB

if TYPE_CHECKING:
    from quorate.execute.models.onnxruntime_session import ModelSession

_ORDERS = msgspec.msgpack.Decoder(ModelSetup | LoadModel | ReadInput | RunModel | SplitOrder)


class _ToParent:
    def __init__(self) -> None:
        self._source, self._sink = os.fdopen(0, "rb", closefd=False), os.fdopen(0, "wb", closefd=False)

    def read(self) -> Any:
        signal.setitimer(signal.ITIMER_REAL, 1.1 * WARM_S)  # its signal ends the process
        size = int.from_bytes(self._source.read(frames.PREFIX_BYTES), "little")
        signal.setitimer(signal.ITIMER_REAL, 0)
        if not size:
            os._exit(0)
        return _ORDERS.decode(self._source.read(size))

    def say(self, message: frames.Frame) -> None:
        self._sink.write(frames.encode(message))
        self._sink.flush()


def _ran(session: ModelSession, order: RunModel) -> ModelEnded:
    from quorate.execute.models.numpy_arrays import arrays_of, packed_arrays

    try:
        given = decode(order.tensors, Tensors)
        session.outline.require_inputs(given.tensors)
        output = packed_arrays(session.run(arrays_of(given)))
    except TooLarge:
        return ModelEnded(RunStatus.OUTPUT_LIMIT)
    except (WrongTensor, MalformedBytes) as fault:
        log = f"quorate: the program cannot use its input: {fault.message}\n"
        return ModelEnded(RunStatus.NONZERO_EXIT, log=log.encode())
    if len(output) > order.output_bytes:
        return ModelEnded(RunStatus.OUTPUT_LIMIT)
    return ModelEnded(RunStatus.SUCCESS, output)


def _locked_in(setup: ModelSetup) -> tuple[str, ...]:
    with contextlib.suppress(OSError):  # If the machine runs out of memory, the kernel ends this process first.
        Path("/proc/self/oom_score_adj").write_bytes(b"1000")
    libraries_bytes = KIB * int(re.findall(r"VmData:\s+(\d+)", Path("/proc/self/status").read_text())[0])
    data_bytes = libraries_bytes + setup.memory_bytes
    return jail.apply(jail.JailPolicy(data_bytes=data_bytes, parent=setup.parent, niceness=setup.niceness))


def _serve(parent: _ToParent) -> None:
    setup = parent.read()
    try:
        from quorate.execute.models.inputs import input_read
        from quorate.execute.models.onnxruntime_session import VERSION, ModelSession
        from quorate.execute.models.split.serving import Splitter

        parent.say(frames.WorkerReady(_locked_in(setup), VERSION, ""))
    except (ImportError, QuorateError) as fault:
        return parent.say(frames.Unfit(str(fault)))
    billed_ns, splitter = time.process_time_ns(), Splitter()
    while True:
        order = parent.read()
        try:
            if isinstance(order, LoadModel):
                session = ModelSession(order.model)
                parent.say(ModelLoaded(session.outline))
            elif isinstance(order, ReadInput):
                parent.say(input_read(order, session.outline))
            elif not isinstance(order, RunModel):
                parent.say(splitter.answer(order))
            else:
                ended, before_ns, billed_ns = _ran(session, order), billed_ns, time.process_time_ns()
                cpu_ms, peak = 1 + (billed_ns - before_ns) // 10**6, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
                parent.say(msgspec.structs.replace(ended, cpu_ms=cpu_ms, memory_peak_bytes=KIB * peak))
                del ended
        except UserError as fault:
            parent.say(frames.refusal_of(0, fault, fault.field))
        del order


def main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The parent handles an interrupt at the terminal.
    try:
        _serve(_ToParent())
    except MemoryError:
        os._exit(EXIT_NO_MEMORY)


if __name__ == "__main__":
    main()
