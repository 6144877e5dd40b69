"""Plans a transcription: splits a recording at pauses, and joins the transcripts on one timeline."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from quorate.execute.functions.catalogue import CatalogueModel
from quorate.files.saved_text import Saved
from quorate.products.models.client.precision import remove_argument
from quorate.products.models.client.tasks.plan import Piece, Plan, mono_wav
from quorate_models import transcripts
from quorate_models.arguments import Arguments
from quorate_models.whisper_languages import language_code

PIECE_S_MIN, PIECE_S, PIECE_S_MAX = 3, 180, 600
WINDOW_S = 30
"""Whisper always processes a whole window of this length, even if less audio is left."""


def plan(model: CatalogueModel, given: Saved, words: tuple[str, ...], piece_size: int | None) -> Plan:
    arguments = Arguments(words, {}, "language", "task", "prompt", "format", "precision")
    words = remove_argument(model, words)
    form = arguments.choice("format", *transcripts.FORMATS)
    arguments.choice("task", "transcribe", "translate")
    language_code(arguments.text("language"))
    from quorate.products.models.client.media.sound import RATE, Sound

    sound = Sound(given)
    spans = sound.spans(max(PIECE_S_MIN, min(piece_size or PIECE_S, PIECE_S_MAX)))

    def piece(start: int, end: int) -> Piece:
        sound_ms = -(-(end - start) * 1000 // RATE)
        return Piece(lambda: mono_wav([sound.pcm(start, end)], RATE), sound_ms / 1000 + WINDOW_S, sound_ms=sound_ms)

    def join(outputs: Sequence[bytes], first: int) -> bytes:
        parts = [transcripts.Transcript("", spans[first][0] / RATE, ())]
        for heard, (start, end) in zip(map(transcripts.parse, outputs), spans[first:], strict=False):
            parts.append(transcripts.Transcript(heard.language, (end - start) / RATE, heard.segments))
        return transcripts.render(transcripts.merge(parts), form).encode()

    if len(spans) > 1:
        words = (*(word for word in words if not word.startswith("format=")), "format=json")
    minutes, seconds = divmod(-(-sound.length // RATE), 60)
    summary = f"{minutes} min {seconds} s of audio".removeprefix("0 min ")
    pieces = [piece(*span) for span in spans]
    return Plan(model, summary, words, pieces, join, warnings=tuple(sound.warnings), check=_loop_warnings)


def _loop_warnings(outputs: Sequence[bytes], first: int) -> Iterator[str]:
    mark = transcripts.MISSING.strip()
    if any(mark.encode() in output for output in outputs):
        yield (
            f"the model got stuck in a loop where the transcript shows {mark}; try --arg language=CODE, or a larger "
            "model"
        )
