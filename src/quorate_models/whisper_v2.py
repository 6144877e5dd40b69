"""Whisper in float32 as transformers saves it: without mel filters, and perhaps with a language of its own."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path

import numpy as np

from quorate_models.sessions import Array
from quorate_models.whisper import Transcriber
from quorate_models.whisper_defaults import read_defaults

FILTERS = 80
FREQUENCIES = 201
HERTZ_MAX = 8000
KNEE_HERTZ = 1000
KNEE_MELS = 15


class TranscriberV2(Transcriber):
    @staticmethod
    def convert(source: Path, target: Path) -> None:
        from quorate_models.whisper_float32_graphs import write_graphs

        write_graphs(source, target)
        shutil.copyfile(source / "generation_config.json", target / "generation_config.json")
        tokenizer = json.loads((source / "tokenizer.json").read_bytes())
        (target / "tokenizer.json").write_text(json.dumps(tokenizer | {"padding": None, "truncation": None}))
        np.save(target / "mel_filters.npy", _compute_mel_filters())

    def load(self) -> None:
        super().load()
        self._defaults = read_defaults(json.loads((self._folder / "generation_config.json").read_bytes()))

    def call(self, data: bytes, arguments: Sequence[str], files: Mapping[str, bytes]) -> bytes:
        given = {word.partition("=")[0] for word in arguments}
        defaults = [f"{name}={value}" for name, value in self._defaults.items() if name not in given]
        return super().call(data, [*arguments, *defaults], files)


def _compute_mel_filters() -> Array:
    """Return triangles of equal area on Slaney's scale, which is linear up to its knee and logarithmic above."""
    growth = np.log(6.4) / 27
    mels = np.linspace(0, KNEE_MELS + np.log(HERTZ_MAX / KNEE_HERTZ) / growth, FILTERS + 2)
    edges = KNEE_HERTZ * np.where(mels < KNEE_MELS, mels / KNEE_MELS, np.exp(growth * (mels - KNEE_MELS)))
    hertz = np.linspace(0, HERTZ_MAX, FREQUENCIES)
    corners = (edges[at : at + 3] for at in range(FILTERS))
    return np.array([np.interp(hertz, three, [0, 2 / (three[2] - three[0]), 0]) for three in corners], np.float32)
