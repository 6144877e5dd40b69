"""The process that loads one model and runs it repeatedly. Its standard input is a socket to its parent.

It imports its libraries and then jails itself, so a model, its input and its tokenizer are read only inside the jail.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from quorate.errors import MalformedBytes, QuorateError, TooLarge, UserError, WrongTensor
from quorate.execute import frames
from quorate.execute.models.split.worker_messages import SplitOrder
from quorate.execute.models.task import LoadModel, ModelLoaded, ReadInput, RunModel
from quorate.execute.parent_channel import ToParent
from quorate.execute.warm_workers.process import WarmWorkerEnded, WarmWorkerSetup, enter_jail, live
from quorate.model.runs.tensors import Tensors
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode

if TYPE_CHECKING:
    from quorate.execute.models.onnxruntime_session import ModelSession


def _run_model(session: ModelSession, order: RunModel) -> WarmWorkerEnded:
    from quorate.execute.models.numpy_arrays import arrays_of, packed_arrays

    try:
        given = decode(order.tensors, Tensors)
        session.outline.require_inputs(given.tensors)
        output = packed_arrays(session.run(arrays_of(given)))
    except TooLarge:
        return WarmWorkerEnded(RunStatus.OUTPUT_LIMIT)
    except (WrongTensor, MalformedBytes) as error:
        log = f"quorate: the program cannot use its input: {error.message}\n"
        return WarmWorkerEnded(RunStatus.NONZERO_EXIT, log=log.encode())
    if len(output) > order.output_bytes:
        return WarmWorkerEnded(RunStatus.OUTPUT_LIMIT)
    return WarmWorkerEnded(RunStatus.SUCCESS, output)


def _serve(parent: ToParent) -> None:
    setup = parent.read()
    try:
        from quorate.execute.models.inputs import input_read
        from quorate.execute.models.onnxruntime_session import VERSION, ModelSession
        from quorate.execute.models.split.worker import Splitter

        parent.send(frames.WorkerReady(enter_jail(setup), VERSION, ""))
    except (ImportError, QuorateError) as error:
        return parent.send(frames.Unfit(str(error)))
    billed_ns = time.process_time_ns()
    splitter = Splitter()
    while True:
        order = parent.read()
        try:
            if isinstance(order, LoadModel):
                session = ModelSession(order.model)
                parent.send(ModelLoaded(session.outline))
            elif isinstance(order, ReadInput):
                parent.send(input_read(order, session.outline))
            elif not isinstance(order, RunModel):
                parent.send(splitter.answer(order))
            else:
                ended = _run_model(session, order)
                before_ns = billed_ns
                billed_ns = time.process_time_ns()
                parent.send(ended.measured(billed_ns - before_ns))
                del ended
        except UserError as error:
            parent.send(frames.refusal_of(0, error, error.field))
        del order


if __name__ == "__main__":
    live(_serve, WarmWorkerSetup | LoadModel | ReadInput | RunModel | SplitOrder)
