"""Restores the model directories that `scripts/save_test_models.py` had the real libraries save.

The weights follow from their names, so a record holds only the header and the hash of each safetensors file.
"""

from __future__ import annotations

import hashlib
import json
import math
from pathlib import Path
from typing import Any

import numpy as np

RECORDS = Path(__file__).with_name("saved_model_records")
TEXTS = ["The River rose.", "a caf\u00e9", "we wait by the river " * 9]
QUESTION = "Is the river 12 m wide?"
SOUND = (np.arange(16_000) ** 2 // 7 % 8000 - 4000).astype(np.int16)
WHISPER_START = [50258, 50259, 50359]
PIXELS = (np.arange(32 * 32 * 3) * 7 % 251).astype(np.uint8).reshape(32, 32, 3)


def draw_tensor(name: str, shape: list[int]) -> Any:
    """Return random weights that every supported floating-point type holds exactly."""
    name = name.replace(".gamma", ".weight").replace(".beta", ".bias")
    levels = np.frombuffer(hashlib.shake_128(name.encode()).digest(math.prod(shape)), np.int8).reshape(shape)
    if len(shape) > 1:
        return levels / np.float32(64 * 2 ** math.ceil(math.log2(math.prod(shape[1:])) / 2))
    return levels // 8 / np.float32(128) + np.float32(name.endswith(("weight", "running_var")))


def restore_model(age: str, name: str, directory: Path) -> Any:
    """Write the bytes that the library saved, and return what it computed from them."""
    import ml_dtypes

    types = {"F32": np.float32, "F16": np.float16, "BF16": ml_dtypes.bfloat16, "I64": np.int64}
    record = json.loads((RECORDS / f"{age}.json").read_bytes())["models"][name]
    for path, text in record["texts"].items():
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_bytes(text.encode())
    for path, (header, sha256) in record["weights"].items():
        tensors = {key: one for key, one in json.loads(header).items() if key != "__metadata__"}
        parts = [draw_tensor(key, one["shape"]).astype(types[one["dtype"]]).tobytes() for key, one in tensors.items()]
        content = b"".join([len(header).to_bytes(8, "little"), header.encode(), *parts])
        assert hashlib.sha256(content).hexdigest() == sha256
        (directory / path).write_bytes(content)
    return record["output"]
