"""An ONNX model in a provider's jailed worker, beside plain onnxruntime."""

from __future__ import annotations

import asyncio
from functools import partial

import numpy as np
from _measure import (
    Figure,
    alternating,
    report,
    require_equal,
    seconds_of,
    sized,
)
from onnx import TensorProto, helper, numpy_helper

from quorate.crypto.digests import blob_digest
from quorate.execute.engine import FULL
from quorate.execute.models.numpy_arrays import packed_arrays
from quorate.execute.models.onnxruntime_session import VERSION, ModelSession
from quorate.execute.models.task import ModelTask
from quorate.execute.models.workers import ModelWorker
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.warm_workers.engine import WithWarmWorkers

ROWS, WIDTH, LAYERS = 128, 512, 48
RUNS = sized(40)
SETTINGS = PoolSettings(slots=1, warm=0, niceness=0)
METHOD = (
    f"{LAYERS} dense layers of width {WIDTH} over {ROWS} rows, on one thread, without the network. "
    f"Medians of {RUNS} alternating runs."
)


def model() -> bytes:
    weights = np.random.default_rng(1).standard_normal((WIDTH, WIDTH)).astype("float32") / np.float32(WIDTH**0.5)
    nodes = [helper.make_node("MatMul", [f"x{at}", "w"], [f"x{at + 1}"]) for at in range(LAYERS)]
    first, last = (helper.make_tensor_value_info(f"x{at}", TensorProto.FLOAT, [ROWS, WIDTH]) for at in (0, LAYERS))
    graph = helper.make_graph(nodes, "chain", [first], [last], [numpy_helper.from_array(weights, "w")])
    return helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=9).SerializeToString()


def main() -> None:
    module = model()
    inputs = {"x0": np.ones((ROWS, WIDTH), "float32")}
    task = ModelTask(id=b"", module=module, digest=blob_digest(module), stdin=packed_arrays(inputs), limits=FULL)
    session = ModelSession(module)
    engine = WithWarmWorkers(WorkerPool(SETTINGS), SETTINGS, ModelWorker)
    with asyncio.Runner() as loop:
        jailed_s = partial(seconds_of, lambda: require_equal(loop.run(engine.run(task)).status, "success"))
        plain_s = partial(seconds_of, lambda: session.run(inputs))
        try:
            ours, theirs = alternating(RUNS, jailed_s, plain_s)
        finally:
            loop.run(engine.close())
    report(
        METHOD, [Figure("A warm run of a model in the jail", "ms", 1000 * ours, VERSION, 1000 * theirs, at_most=1.1)]
    )


if __name__ == "__main__":
    main()
