"""The task of a model, and the messages between a worker and the process that has started it."""

from __future__ import annotations

from typing import Literal, TypeAlias

from quorate.execute.engine import Task
from quorate.execute.frames import Frame
from quorate.execute.models.signature import ModelOutline

MODEL = "model"
RUNS_MODELS = "model:pure"
"""The capability in an offer."""
InputForm: TypeAlias = Literal["tensors", "text", "file"]


class ModelTask(Task, frozen=True, kw_only=True):
    """`module` is the ONNX file. `stdin` and the output are `Tensors`."""


class LoadModel(Frame, frozen=True):
    """It follows the setup. A worker has one model in its life."""

    model: bytes


class ModelLoaded(Frame, frozen=True):
    outline: ModelOutline


class ReadInput(Frame, frozen=True):
    """Only a client asks this. A `file` is a .npy, a .npz or a text. `tokenizer` is a tokenizer.json, or empty."""

    given: bytes
    form: InputForm
    tokenizer: bytes


class InputRead(Frame, frozen=True):
    """`tensors` fit the model. `is_cut` says that the end of a text is left out."""

    tensors: bytes
    is_cut: bool = False


class RunModel(Frame, frozen=True):
    tensors: bytes
    output_bytes: int
