"""A plan: the jobs that one input needs, and how their outputs are joined."""

from __future__ import annotations

import io
import wave
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorate.errors import MalformedBytes
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.files.spool import MEMORY_BYTES_MAX
from quorate.model.units import MIB
from quorate.products.models.client.answers import Answer, Bought
from quorate.products.models.client.spool import SpooledParts


class Piece(NamedTuple):
    """The input of one job."""

    read: Callable[[], bytes]
    units: float
    """The amount of work, in the unit of the model's `cpu_ms_per_unit`."""
    output_bytes: int = MIB  # the job's default output limit
    sound_ms: int = 0
    """The billed length of audio: exact for a recording, and an upper bound for speech that is yet to be generated."""
    texts_before: int = 0  # how many texts the earlier pieces hold


@dataclass(frozen=True)
class Plan:
    model: CatalogueModel
    summary: str
    """The input in a few words, such as `3:20 of sound`."""
    arguments: tuple[str, ...]
    pieces: Sequence[Piece]
    join: Callable[[Sequence[bytes], int], bytes | Iterable[bytes]] | None = None
    media_type: str = ""
    """The media type of the output, if it is not text."""
    warnings: tuple[str, ...] = ()
    """Warnings about the input."""
    check: Callable[[Sequence[bytes], int], Iterable[str]] | None = None
    """Returns warnings about the output. Like `join`, it takes the outputs and the index of their first piece."""
    new_argument: str = ""
    """An argument of this plan that earlier releases lack. Their model would reject the job and still be paid."""

    def answer(self, outputs: Sequence[bytes], bought: Sequence[Bought] = (), first: int = 0) -> Answer:
        parts = self._joined(outputs, first)
        doubts = self.check(outputs, first) if self.check else ()
        return Answer(self.model.name, parts, tuple(bought), (*self.warnings, *doubts))

    def _joined(self, outputs: Sequence[bytes], first: int) -> Sequence[bytes]:
        """Join the outputs of the pieces from `first` on. The output of a plan with one job is left unchanged."""
        if len(self.pieces) == 1 or self.join is None:
            return (outputs[0],)
        try:
            joined = self.join(outputs, first)
            if isinstance(joined, bytes):
                return (joined,)
            parts = SpooledParts(joined)
            return parts if parts.size_bytes > MEMORY_BYTES_MAX else tuple(parts)
        except (ValueError, EOFError, RuntimeError, wave.Error):
            fix = "run the job again with --proof confirm, or with other --operators"
            raise MalformedBytes(
                f"the result is not a valid output of {self.model.name}", field="result", fix=fix
            ) from None


def require_characters(count: int, count_max: int) -> None:
    if count > count_max:
        raise ValueError(f"the text has {count:,} characters; fix: send at most {count_max:,} at a time")


def mono_wav(parts: Iterable[bytes], rate: int) -> bytes:
    file = io.BytesIO()
    with wave.open(file, "wb") as writer:
        writer.setparams((1, 2, rate, 0, "NONE", ""))
        for part in parts:
            writer.writeframes(part)
    return file.getvalue()
