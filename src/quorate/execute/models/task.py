"""The task of a model, and the messages between a worker and the process that has started it."""

from __future__ import annotations

from typing import Literal, TypeAlias

from quorate.execute.engine import Task
from quorate.execute.frames import Frame
from quorate.execute.models.outline import ModelOutline
from quorate.model.trap import RunStatus

MODEL = "model"
RUNS_MODELS = "model:pure"
"""The capability in an offer."""
EXIT_NO_MEMORY = 66
WARM_S = 600
"""How long an idle worker may be used again. Soon after that it ends by itself."""
InputForm: TypeAlias = Literal["tensors", "text", "file"]


class ModelTask(Task, frozen=True, kw_only=True):
    """`module` is the ONNX file. `stdin` and the output are `Tensors`."""


class ModelSetup(Frame, frozen=True):
    """The first message: how the worker jails itself. It may take `memory_bytes` beside its libraries."""

    parent: int
    memory_bytes: int
    niceness: int


class LoadModel(Frame, frozen=True):
    """The second message. A worker has one model in its life."""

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


class ModelEnded(Frame, frozen=True):
    """`cpu_ms` counts from the end of the last run, so the first run pays for loading the model."""

    status: RunStatus
    output: bytes = b""
    log: bytes = b""
    cpu_ms: int = 0
    memory_peak_bytes: int = 0
