"""`classify`: says in which language a text is written. `scripts/train_classifier.py` makes its ONNX model."""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

MODEL = Path(__file__).with_name("languages.onnx")
LANGUAGES = ("dutch", "english", "french", "german", "italian", "spanish")
FEATURES = 2048
BYTES_READ = 4096
"""The beginning of a text is enough."""
WORD = re.compile(r"[^\W\d_]+")


def features_of(text: str) -> Iterator[int]:
    """Each word counts as itself, and as its runs of one to three letters."""
    for word in WORD.findall(text.lower()):
        framed = f" {word} "
        runs = (framed[start : start + size] for size in (1, 2, 3) for start in range(len(framed) - size + 1))
        yield from (zlib.crc32(run.encode()) % FEATURES for run in (framed, *runs) if run != " ")


class Classify:
    """Prints language, certainty and name for each argument, each file and each line of the input. A text in another
    language gets one of the six too. The certainty is a float, so its last digit may differ between machines."""

    exact = False

    def load(self) -> None:
        import numpy

        from quorate.execute.models.onnxruntime_session import ModelSession  # it keeps onnxruntime to one thread

        self._numpy, self._session = numpy, ModelSession(MODEL.read_bytes())
        self.call(b"ready", (), {})

    def call(self, data: bytes, arguments: Sequence[str], files: Mapping[str, bytes]) -> bytes:
        texts = [(word, word.encode()) for word in arguments] + list(files.items())
        texts += [(f"input:{number}", line) for number, line in enumerate(data.splitlines(), 1)]
        if not texts:
            raise ValueError("there is no text; give it as an argument, as input or as files")
        return "".join(f"{self._language(text)} {name}\n" for name, text in texts).encode()

    def _language(self, text: bytes) -> str:
        found = list(features_of(text[:BYTES_READ].decode(errors="ignore")))
        if not found:
            return "unknown 0.00"
        counts = self._numpy.bincount(found, minlength=FEATURES).astype("float32")
        odds: Any = self._session.run({"counts": counts[None]})["odds"][0]
        return f"{LANGUAGES[odds.argmax()]} {odds.max():.2f}"
