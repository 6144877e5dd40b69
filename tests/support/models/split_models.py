"""The models of examples/models, made once in each process. To import this file skips a test without the extra."""

from __future__ import annotations

import runpy
import tempfile
from functools import cache
from pathlib import Path
from typing import Any

from tests.support.models.onnx_models import from_hugging_face, np
from tests.support.repository import ROOT

from quorate import Split, connect
from quorate.execute.models.graph_checks import parsed_model

TRAIN = runpy.run_path(str(ROOT / "examples/models/train.py"))
LETTER: str = TRAIN["LETTER"]
_FOLDER = tempfile.TemporaryDirectory(prefix="models-")


@cache
def example(name: str) -> Path:
    """The model. Its input and its samples lie beside it."""
    folder = Path(_FOLDER.name)
    if name == "encoder":
        from_hugging_face("onnx/model.onnx", "tokenizer.json")
        runpy.run_path(str(ROOT / "examples/models/encoder.py"))["save"](folder)
    else:
        TRAIN["save"](name, folder)
    return folder / f"{name}.onnx"


def array(model: str, name: str) -> Any:
    return np.load(example(model).with_name(f"{name}.npy"))


def weights_of(model: bytes) -> dict[str, bytes]:
    return {tensor.name: tensor.raw_data for tensor in parsed_model(model).graph.initializer}


def split_job(home: Path) -> str:
    """The id of a finished one."""
    with connect(home) as client:
        return client.run(Split(example("topics"), epsilon=64, home=home).draft(LETTER)).job
