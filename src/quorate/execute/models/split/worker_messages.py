"""The messages between a client and the worker that has cut its model."""

from __future__ import annotations

from typing import Literal, TypeAlias

import msgspec

from quorate.execute.frames import Frame
from quorate.model.units import MIB

CutPlaces: TypeAlias = tuple[int | str, int | str]
PIECE_BYTES = 32 * MIB


class CutModelAt(Frame, frozen=True):
    """It comes before the others. `samples` is the user's file; if it is empty, the test takes `own_texts` or arrays
    of its own. `deviation` is that of the noise of a bottleneck, or 0."""

    model: bytes
    places: CutPlaces | None
    deviation: float
    samples: bytes
    own_texts: bytes
    tokenizer: bytes


class ModelCut(Frame, frozen=True):
    """`names` and `depths` are those of the two places. `shape` is that of the first, and `work` has the multiply-adds
    of head, middle and tail, both for one sample."""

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
    """What the inversion test found. With 0 `samples` it was too weak, and the input counts as readable."""

    percent: int
    samples: int


class TryNoise(Frame, frozen=True):
    """With the noise of the bottleneck, or else with noise that defeats the attack."""


class NoiseTried(Frame, frozen=True):
    kept_percent: int


class RunHead(Frame, frozen=True):
    """`narrow` is empty, or the output of the first layers if they ran on shares."""

    tensors: bytes
    narrow: bytes


class TailNeeds(msgspec.Struct, frozen=True):
    """`sides` are the tail's inputs that no provider returns. If `length` is not 0, the rows beyond it are padding."""

    sides: bytes
    length: int


class HeadRan(Frame, frozen=True):
    """`sent` is the input of the middle, without any noise."""

    sent: bytes
    needs: TailNeeds


class GiveFirstLayers(Frame, frozen=True):
    pass


class LayerStep(msgspec.Struct, frozen=True):
    operator: str
    inputs: tuple[str, ...]
    output: str
    numbers: dict[str, int | float]


class FirstLayers(Frame, frozen=True):
    """The last step makes the first tensor that is narrow enough for a bottleneck."""

    steps: tuple[LayerStep, ...]
    weights: bytes


SplitOrder: TypeAlias = CutModelAt | GivePiece | TryInversion | TryNoise | RunHead | GiveFirstLayers
