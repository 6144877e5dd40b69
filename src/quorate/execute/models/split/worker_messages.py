"""The messages between a client and the worker that cuts its model into head, middle and tail. A provider runs the
middle. The *inversion test* is a simulated attack that tries to recover the input from what the provider gets."""

from __future__ import annotations

from typing import Literal, TypeAlias

import msgspec

from quorate.execute.frames import Frame
from quorate.model.units import MIB

CutPlaces: TypeAlias = tuple[int | str, int | str]
PIECE_BYTES = 32 * MIB


class CutModelAt(Frame, frozen=True):
    """The first request: cut the model. `samples` is the user's file for the inversion test; if it is empty, the test
    uses `own_texts` or built-in arrays. `deviation` is the standard deviation of the noise at the cut, or 0."""

    model: bytes
    places: CutPlaces | None
    deviation: float
    samples: bytes
    own_texts: bytes
    tokenizer: bytes


class ModelCut(Frame, frozen=True):
    """The response to `CutModelAt`. `names` and `depths` identify the two cuts. For one sample, `shape` is the shape of
    the first cut, and `work` holds the multiply-adds of head, middle and tail."""

    names: tuple[str, str]
    depths: tuple[int, int]
    layers: int
    shape: tuple[int, ...]
    work: tuple[int, int, int]
    is_text: bool


class GivePiece(Frame, frozen=True):
    part: Literal["middle", "tail"]
    start: int


class Piece(Frame, frozen=True):
    data: bytes


class TryInversion(Frame, frozen=True):
    pass


class Recovery(Frame, frozen=True):
    """The inversion test's result. If `samples` is 0, the test was too weak, and the input counts as readable."""

    percent: int  # how much of the input the attack recovered
    samples: int


class TryNoise(Frame, frozen=True):
    """A request to measure accuracy under the configured noise, or else under enough noise to defeat the attack."""


class NoiseTried(Frame, frozen=True):
    kept_percent: int  # how much of the first output's variance survives the noise


class RunHead(Frame, frozen=True):
    """A request to run the head. `narrow` is the output of the first layers if they ran on secret shares, or empty."""

    tensors: bytes
    narrow: bytes


class TailNeeds(msgspec.Struct, frozen=True):
    """The tail's inputs that stay at the client (`sides`). If `length` is not 0, the rows beyond it are padding."""

    sides: bytes
    length: int


class HeadRan(Frame, frozen=True):
    """The response to `RunHead`. `sent` is the input of the middle, before any noise is added."""

    sent: bytes
    needs: TailNeeds


class GiveFirstLayers(Frame, frozen=True):
    pass


class LayerStep(msgspec.Struct, frozen=True):
    operator: str
    inputs: tuple[str, ...]
    output: str
    numbers: dict[str, int | float]  # the node's scalar numeric attributes


class FirstLayers(Frame, frozen=True):
    """The layers to run on secret shares. They end at the first tensor that is small enough to protect with noise."""

    steps: tuple[LayerStep, ...]
    weights: bytes


SplitOrder: TypeAlias = CutModelAt | GivePiece | TryInversion | TryNoise | RunHead | GiveFirstLayers
