"""Plans text-to-speech: splits a text at sentence ends, and joins the audio into one WAV file."""

from __future__ import annotations

import io
import wave
from collections.abc import Sequence
from functools import partial

from quorate.client.formatting.units import plural
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.model.job_parts.media_types import WAV
from quorate.model.units import MIB
from quorate.products.models.client.tasks.plan import Piece, Plan, mono_wav, require_characters
from quorate_models import sentences
from quorate_models.arguments import Arguments

PIECE_CHARACTERS, PIECE_CHARACTERS_MAX = 1500, 4096
CHARACTERS_MAX = 200_000
MS_PER_LETTER, MS_PER_SIGN = 150, 1500
"""Twice the usual speaking time of a letter, and of a digit or symbol, which is spoken as whole words."""
USUAL_MS_PER_CHARACTER = 200  # converts the estimated duration into units of work
BYTES_PER_MS = 48  # of 16-bit audio at 24 kHz
OUTPUT_BYTES_MAX = 56 * MIB


def plan(model: CatalogueModel, given: str, words: tuple[str, ...], piece_size: int | None) -> Plan:
    speed = Arguments(words, {}, "speed").number("speed", 1.0, 0.25, 2.0)
    require_characters(len(given), round(CHARACTERS_MAX * min(speed, 1)))
    texts = sentences.pieces(given, min(piece_size or PIECE_CHARACTERS, PIECE_CHARACTERS_MAX)) or [""]
    return Plan(model, plural(len(given), "character"), words, [_piece(text, speed) for text in texts], _join, WAV)


def _piece(text: str, speed: float) -> Piece:
    letters = sum(one.islower() or one.isspace() for one in text)
    sound_ms = round((letters * MS_PER_LETTER + (len(text) - letters) * MS_PER_SIGN) / min(speed, 1))
    output_bytes = min(MIB + sound_ms * BYTES_PER_MS, OUTPUT_BYTES_MAX)
    return Piece(partial(bytes, text.encode()), sound_ms / USUAL_MS_PER_CHARACTER, output_bytes, sound_ms)


def _join(outputs: Sequence[bytes], first: int) -> bytes:
    readers = [wave.Wave_read(io.BytesIO(output)) for output in outputs]
    rate = readers[0].getframerate()
    if rate > 1000 * BYTES_PER_MS or any(reader.getparams()[:3] != (1, 2, rate) for reader in readers):
        raise ValueError
    return mono_wav((reader.readframes(reader.getnframes()) for reader in readers), rate)
