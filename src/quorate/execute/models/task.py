"""The task of a model, and the messages between its worker and the worker's parent process."""

from __future__ import annotations

from typing import Literal, TypeAlias

from quorate.execute.engine import Task
from quorate.execute.frames import Frame
from quorate.execute.models.signature import ModelOutline

MODEL = "model"
RUNS_MODELS = "model:pure"
"""The capability that a provider offers if it can run models."""
InputForm: TypeAlias = Literal["tensors", "text", "file"]


class ModelTask(Task, frozen=True, kw_only=True):
    """A run of a model. `module` is the ONNX file. `stdin` and the output are encoded `Tensors`."""


class LoadModel(Frame, frozen=True):
    """The first request after the worker has entered its jail. A worker loads only one model in its lifetime."""

    model: bytes


class ModelLoaded(Frame, frozen=True):
    outline: ModelOutline


class ReadInput(Frame, frozen=True):
    """A client's request to convert input to tensors. A `file` is .npy, .npz or text; `tokenizer` is JSON or empty."""

    given: bytes
    form: InputForm
    tokenizer: bytes


class InputRead(Frame, frozen=True):
    """The response to `ReadInput`: tensors that fit the model, and whether a text was truncated."""

    tensors: bytes
    is_cut: bool = False


class RunModel(Frame, frozen=True):
    tensors: bytes
    output_bytes: int
