"""The block type that the audio decoders yield, and the checks and errors that they share."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from quorate.errors import TooLarge, UnreadableFile

HOURS_MAX = 4
BLOCK_FRAMES = 1 << 16
CHANNELS_MAX = 64
RATES = range(1_000, 768_001)


class Block(NamedTuple):
    """A block of audio. `samples` range from -1 to 1, with one column for each channel."""

    rate: int
    samples: NDArray[np.float32]


def require_length(name: str, seconds: float) -> None:
    if seconds > HOURS_MAX * 3600:
        fix = "split it into parts, and run each separately"
        raise TooLarge(f"{name} has more than {HOURS_MAX} hours of audio", field="input", fix=fix)


def require_layout(name: str, rate: int, channels: int) -> None:
    if rate not in RATES or not 1 <= channels <= CHANNELS_MAX:
        raise damaged(name, f"it claims {channels} channels at {rate:,} Hz")


def damaged(name: str, cause: str) -> UnreadableFile:
    fix = "copy the file again, or recover what is left with ffmpeg -i FILE rest.wav"
    return UnreadableFile(f"{name} is truncated or damaged: {cause}", field="input", fix=fix)


def cut_off(name: str, found_s: float, declared_s: float) -> UnreadableFile:
    return damaged(name, f"it ends after {found_s:.1f} of {declared_s:.1f} s")
