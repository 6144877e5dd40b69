"""Converts any recording to 16 kHz mono, and finds the pauses at which to split it."""

from __future__ import annotations

import itertools
import os
import tempfile
import weakref
from collections.abc import Iterator
from typing import IO

import numpy as np
import soxr
from numpy.typing import NDArray

from quorate.errors import UnreadableFile
from quorate.files.saved_text import Saved, name_of
from quorate.products.models.client.media import samples, wav
from quorate.products.models.client.media.sources import seekable

RATE = 16_000  # samples per second after resampling
SAMPLE_BYTES = 2
STEP, PAUSE_STEPS = RATE // 50, 20
"""Loudness is measured every 20 ms, and a pause is the quietest 0.4 s."""
SEARCHED = 20 * RATE  # the most samples that are searched for a pause at a piece's end
OPPOSED_CORRELATION = -0.5  # below this correlation with the loudest channel, a channel is in opposite phase
PEAK_MAX = 16  # a larger sample means that the file is damaged


class Sound:
    """A decoded recording, stored in a temporary file to save memory. Invalid input raises a UserError."""

    def __init__(self, source: Saved) -> None:
        name = name_of(source)
        self.length = 0
        self.warnings: list[str] = []
        with seekable(source) as file:
            self._file = tempfile.TemporaryFile()  # noqa: SIM115
            weakref.finalize(self, self._file.close)
            for part in _resampled(_decoded(file, name, self.warnings), name):
                self._file.write(np.rint(part * 32768).clip(-32768, 32767).astype("<i2").tobytes())
                self.length += len(part)
                samples.require_length(name, self.length // RATE)
            self._file.flush()
        if not self.length:
            raise UnreadableFile(
                f"{name} contains no audio samples", field="input", fix="check that it is the right file"
            )

    def pcm(self, start: int, end: int) -> bytes:
        return os.pread(self._file.fileno(), SAMPLE_BYTES * (end - start), SAMPLE_BYTES * start)

    def spans(self, seconds_max: int) -> list[tuple[int, int]]:
        """Return each piece's start and end in samples. The last piece is never too short for language detection."""
        length_max, cuts = seconds_max * RATE, [0]
        searched = min(SEARCHED, length_max // 3) // STEP * STEP
        while self.length - cuts[-1] > length_max:
            end = min(cuts[-1] + length_max, self.length - searched)
            cuts.append(self._find_pause(end - searched, end))
        return list(itertools.pairwise([*cuts, self.length]))

    def _find_pause(self, start: int, end: int) -> int:
        steps = np.frombuffer(self.pcm(start, end), "<i2").astype(np.int64).reshape(-1, STEP)
        energy = np.convolve((steps**2).sum(axis=1), np.ones(PAUSE_STEPS, np.int64), "valid")
        return end - (int(energy[::-1].argmin()) + PAUSE_STEPS // 2) * STEP


def _decoded(file: IO[bytes], name: str, warnings: list[str]) -> Iterator[samples.Block]:
    if header := wav.header_of(file, name, warnings):
        return wav.blocks_of(file, header)
    from quorate.products.models.client.media import compressed

    return compressed.blocks_of(file, name, warnings)


def _resampled(blocks: Iterator[samples.Block], name: str) -> Iterator[NDArray[np.float32]]:
    for rate, alike in itertools.groupby(blocks, lambda block: block.rate):
        stream = soxr.ResampleStream(rate, RATE, 1)
        for block in alike:
            if not np.abs(block.samples).max() <= PEAK_MAX:
                raise samples.damaged(name, "its samples are far outside the range -1 to 1")
            yield stream.resample_chunk(_mono(block.samples))
        yield stream.resample_chunk(np.zeros(0, np.float32), last=True)


def _mono(channels: NDArray[np.float32]) -> NDArray[np.float32]:
    """Average the channels. A channel in opposite phase to the loudest is inverted first, so they do not cancel."""
    if channels.shape[1] == 1:
        return channels[:, 0]
    centred = channels - channels.mean(axis=0)
    products = centred.T @ centred
    loudness = np.sqrt(products.diagonal())
    signs = np.where(products[loudness.argmax()] < OPPOSED_CORRELATION * loudness.max() * loudness, -1, 1)
    mean: NDArray[np.float32] = channels @ (signs * signs[0] / len(signs)).astype(np.float32)
    return mean
