"""The script of a native job that runs an ONNX model. The client sends this file, so it imports nothing of Quorate.

    native_script.py MODEL

Standard input has a line of JSON with the name, type and shape of each array, and then their bytes. Standard output is
`Tensors`, as for any model.
"""

from __future__ import annotations

import json
import math
import os
import re
import sys
from typing import Any, BinaryIO

import cbor2
import numpy as np

SEED = 1
ONLY_FATAL = 4


def read_arrays(stream: BinaryIO) -> dict[str, Any]:
    return {
        name: np.frombuffer(stream.read(math.prod(shape) * np.dtype(dtype).itemsize), dtype).reshape(shape)
        for name, dtype, shape in json.loads(stream.readline())
    }


def write_arrays(stream: BinaryIO, arrays: dict[str, Any]) -> None:
    tensors = [
        {"data": array.tobytes(), "name": name, "dtype": array.dtype.name, "shape": array.shape}
        for name, array in arrays.items()
    ]
    cbor2.dump({"v": 1, "type": "tensors", "tensors": tensors}, stream, canonical=True)


def _session(path: str) -> Any:
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    import onnxruntime

    onnxruntime.set_seed(SEED)
    onnxruntime.set_default_logger_severity(ONLY_FATAL)
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    options.enable_cpu_mem_arena = False
    options.log_severity_level = ONLY_FATAL
    return onnxruntime.InferenceSession(path, options, providers=["CPUExecutionProvider"], enable_fallback=False)


def _reason(fault: Exception) -> str:
    """One line, without the places in onnxruntime's source."""
    noise = r"\[ONNXRuntimeError\] : \d+ : \w+ : |.*Status Message: |/\S+\.(?:cc|h):\d+ (?:[^(]*\(.*?\)(?: const)? )?"
    return " ".join(re.sub(noise, "", str(fault)).split())[:300]


def main(path: str) -> None:
    try:
        session = _session(path)
    except Exception as fault:  # its errors have no common class
        sys.exit(f"quorate: the program cannot be loaded: {_reason(fault)}; fix: --proof spot")
    names = [output.name for output in session.get_outputs()]
    try:
        outputs = session.run(names, read_arrays(sys.stdin.buffer))
    except Exception as fault:
        sys.exit(
            f"quorate: the program cannot use its input: {_reason(fault)}; fix: give the shapes and values it takes"
        )
    write_arrays(sys.stdout.buffer, dict(zip(names, outputs, strict=True)))


if __name__ == "__main__":
    main(sys.argv[1])
