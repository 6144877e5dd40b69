"""A warm run of a model through the jailed worker, beside plain onnxruntime; and the self-test for models.

Both sides take turns with the same model, on one thread each. Times are medians of the wall clock.
"""

from __future__ import annotations

import asyncio
import json
import statistics
import tempfile
import time
from pathlib import Path

import numpy as np
from _machine import facts, use_cores
from onnx import TensorProto, helper, numpy_helper

from quorate.crypto.digests import blob_digest
from quorate.execute.engine import FULL
from quorate.execute.models.engine import WithModels
from quorate.execute.models.numpy_arrays import packed_arrays
from quorate.execute.models.onnxruntime_session import VERSION, ModelSession
from quorate.execute.models.probe import lack_of_models
from quorate.execute.models.task import ModelTask
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool

ROWS, WIDTH, LAYERS, RUNS = 128, 512, 48, 60
SETTINGS = PoolSettings(slots=1, warm=0, niceness=0)


def model() -> bytes:
    weights = np.random.default_rng(1).standard_normal((WIDTH, WIDTH)).astype("float32") / np.float32(WIDTH**0.5)
    nodes = [helper.make_node("MatMul", [f"x{at}", "w"], [f"x{at + 1}"]) for at in range(LAYERS)]
    first, last = (helper.make_tensor_value_info(f"x{at}", TensorProto.FLOAT, [ROWS, WIDTH]) for at in (0, LAYERS))
    graph = helper.make_graph(nodes, "chain", [first], [last], [numpy_helper.from_array(weights, "w")])
    return helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=9).SerializeToString()


async def runs() -> dict[str, float]:
    made, given = model(), {"x0": np.ones((ROWS, WIDTH), "float32")}
    task = ModelTask(id=b"", module=made, digest=blob_digest(made), stdin=packed_arrays(given), limits=FULL)
    plain, engine = ModelSession(made), WithModels(WorkerPool(SETTINGS), SETTINGS)
    plain_ms, jailed_ms = [], []
    for _ in range(RUNS):
        began = time.perf_counter()
        plain.run(given)
        between = time.perf_counter()
        assert (await engine.run(task)).status == "success"
        plain_ms.append(1000 * (between - began))
        jailed_ms.append(1000 * (time.perf_counter() - between))
    await engine.close()
    figures = {
        "plain_ms": statistics.median(plain_ms),
        "warm_ms": statistics.median(jailed_ms),
        "cold_ms": jailed_ms[0],
    }
    return figures | {"warm_ratio": figures["warm_ms"] / figures["plain_ms"], "warm_ratio_goal_max": 1.1}


def self_test_ms(note: Path) -> float:
    began = time.perf_counter()
    assert not lack_of_models(SETTINGS, note)
    return 1000 * (time.perf_counter() - began)


def main() -> None:
    use_cores(2)
    with tempfile.TemporaryDirectory() as folder:
        figures = {name: self_test_ms(Path(folder, "note")) for name in ("self_test_ms", "noted_self_test_ms")}
        figures = {name: round(value, 2) for name, value in (figures | asyncio.run(runs())).items()}
        name, version = VERSION.split()
        print(json.dumps({"figures": figures, "machine": facts(Path(folder)), "peers": {name: version}}))


if __name__ == "__main__":
    main()
