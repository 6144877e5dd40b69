"""Whisper: its input, its rules of decoding, and whisper-tiny on piper's speech."""

from __future__ import annotations

import io
import re
import wave
from types import SimpleNamespace

import numpy as np
import pytest
from tests.support.models.catalogue_models import converted

from quorate_models.piper import Speaker
from quorate_models.transcripts import parse
from quorate_models.whisper import MISSING, Transcriber, settle
from quorate_models.whisper_decoding import (
    END,
    TIME_ZERO,
    Decoded,
    Decoder,
    Span,
    forbid_misplaced_timestamps,
    spans_of,
)
from quorate_models.whisper_float32 import Float32Transcriber
from quorate_models.whisper_languages import language_code
from quorate_models.whisper_sound import RATE, read_wav, write_wav

SENTENCE = "The children walked to the river in the morning."
WAV = write_wav(np.arange(1601))


def words(text: str) -> list[str]:
    return re.findall(r"\w+", text.lower())


def noise(seconds: int) -> np.ndarray:
    return np.convolve(np.random.default_rng(0).normal(0, 30, seconds * RATE), np.ones(8), "same")


@pytest.fixture(scope="module")
def whisper() -> Transcriber:
    model = Transcriber(converted("whisper-tiny"))
    model.load()
    return model


@pytest.fixture(scope="module")
def speech() -> np.ndarray:
    speaker = Speaker(converted("piper-tts"))
    speaker.load()
    with wave.open(io.BytesIO(speaker.call(SENTENCE.encode(), (), {}))) as file:
        samples, ratio = np.frombuffer(file.readframes(file.getnframes()), "<i2"), RATE / file.getframerate()
    return np.fft.irfft(np.fft.rfft(samples), int(len(samples) * ratio)) / 2


@pytest.mark.parametrize(
    ("cause", "data"),
    [
        ("empty", b""),
        ("no WAV", b"ID3" + WAV),
        ("cut", WAV[:-2]),
        ("header is wrong", WAV + WAV[36:]),
        ("header is wrong", WAV[:40] + b"\x02\0\0\0" + WAV[44:]),
        ("another format", WAV[:22] + b"\x02" + WAV[23:]),
        ("no sound", write_wav(np.zeros(0))),
    ],
    ids=range(7),
)
def test_a_bad_wav_is_refused(cause: str, data: bytes) -> None:
    with pytest.raises(ValueError, match=f"{cause}.*; fix: "):
        read_wav(data)


@pytest.mark.slow
def test_sound_is_limited_to_ten_minutes() -> None:
    with pytest.raises(ValueError, match="longer than 10 minutes"):
        read_wav(write_wav(np.zeros(600 * RATE + 1, np.int16)))


def test_only_the_sound_is_billed(tmp_path) -> None:
    assert Transcriber(tmp_path).billed_ms(WAV[:36] + b"LIST\x63\0\0\0" + bytes(100) + WAV[36:], b"") == 101


def test_a_language_is_a_code_or_a_name() -> None:
    assert [language_code(word) for word in ("DE", "German", "auto")] == ["de", "de", ""]
    with pytest.raises(ValueError, match="no language 'elvish'"):
        language_code("elvish")


def test_timestamps_come_in_pairs_and_never_go_back() -> None:
    zero, early, late = TIME_ZERO, TIME_ZERO + 10, TIME_ZERO + 99
    allowed = [[zero, early], [5, END], [5, END, early, late], [END, early, late], [5, END]]
    for count, expected in enumerate(allowed):
        logits = np.zeros(late + 1)
        forbid_misplaced_timestamps(logits, [zero, 5, early, early][:count])
        assert [token for token in (5, END, zero, early, late) if logits[token] == 0] == expected


@pytest.mark.parametrize("tail", [[END], [TIME_ZERO + 500, END], [TIME_ZERO + 500, 6]])
def test_speech_after_the_last_closed_segment_is_heard_again(tail: list[int]) -> None:
    spans = spans_of([TIME_ZERO, 5, TIME_ZERO + 500, *tail])
    assert settle(spans, np.arange(3000), 3000, 0) == ([Span(0, 1000, [5])], 1000)
    assert settle(spans, np.arange(1000), 3000, 0) == (spans, 3000)


def heard_with_loops(loop: Decoded, frames_max: int, folder) -> tuple:
    """25 s of sound, for a decoder that falls into `loop` in each window of more than `frames_max`."""

    def decode(prompt: list[int], language: str, task: str, frames: int) -> Decoded:
        return loop if frames > frames_max else Decoded([TIME_ZERO, 7, TIME_ZERO + frames // 2, END], 0, 0, 1)

    model = Transcriber(folder)
    model._filters, model._network = np.eye(80, 201), SimpleNamespace(encode=len)
    model._decoder = SimpleNamespace(decode=decode, detect=lambda: ("en", 1, 0), text=str, prompt_tokens=list)
    bursts = noise(25) * (np.arange(25 * RATE) % RATE < RATE // 2)
    return parse(model.call(write_wav(bursts), ("format=json",), {})).segments


@pytest.mark.slow
@pytest.mark.parametrize(
    "loop",
    [
        Decoded([TIME_ZERO, 5], 0, 0, 9, is_cut=True),
        Decoded([one for at in range(8) for one in (TIME_ZERO + 9 * at, *range(6), TIME_ZERO + 9 * at + 9)], 0, 0, 9),
    ],
    ids=["time stands", "time passes"],
)
def test_sound_under_a_loop_is_heard_again_or_marked(loop: Decoded, tmp_path) -> None:
    segments = heard_with_loops(loop, 1000, tmp_path)
    assert {one.text for one in segments} == {"[7]"}
    assert sum(one.end - one.start for one in segments) == pytest.approx(25, abs=0.1)
    assert heard_with_loops(loop, 0, tmp_path)[-1].text.endswith(MISSING)


@pytest.mark.slow
def test_a_loop_without_a_way_out_is_cut() -> None:
    stuck = SimpleNamespace(logits=lambda *_: 50.0 * (np.arange(TIME_ZERO + 1) == 1000))
    decoded = Decoder(converted("whisper-tiny"), stuck).decode([], "en", "transcribe", 3000)
    assert (decoded.tokens, decoded.is_cut) == ([TIME_ZERO, 1000], True)


@pytest.mark.slow
def test_a_loop_is_left_the_same_way_each_time() -> None:
    class Looping:
        def logits(self, tokens: list[int], position: int) -> np.ndarray:
            logits = np.full(TIME_ZERO + 1, -50.0)
            logits[[1000, END]] = 0, -0.1
            return logits

    decoder = Decoder(converted("whisper-tiny"), Looping())
    decoded = decoder.decode([], "en", "transcribe", 3000)
    assert (decoded.temperature, decoded.tokens[-1]) == (0.2, END)
    assert decoder.decode([], "en", "transcribe", 3000) == decoded


@pytest.mark.slow
def test_silence_and_noise_give_an_empty_text(whisper: Transcriber) -> None:
    knocks = noise(8) * (1 + 40 * np.exp(-(np.arange(8 * RATE) % 21_000) / 200))
    for samples in (np.zeros(1), np.zeros(65 * RATE), noise(65), knocks):
        assert whisper.call(write_wav(samples), (), {}) == b""


@pytest.mark.slow
def test_quiet_speech_is_heard(whisper: Transcriber, speech: np.ndarray) -> None:
    heard = whisper.call(write_wav(np.rint(speech / 200)), ("language=English", "prompt=A story."), {})
    assert words(heard.decode()) == words(SENTENCE)


@pytest.mark.slow
def test_no_word_is_lost_at_the_border_of_a_window(whisper: Transcriber, speech: np.ndarray) -> None:
    samples, starts = noise(75), [0, 29, 70]
    for start in starts:
        samples[start * RATE :][: len(speech)] += speech
    heard = parse(whisper.call(write_wav(samples), ("format=json",), {}))
    assert (heard.language, heard.duration, words(heard.text)) == ("en", 75, 3 * words(SENTENCE))
    assert [segment.start for segment in heard.segments] == pytest.approx(starts, abs=1)


@pytest.mark.slow
@pytest.mark.parametrize("prompt", ["word " * 300, "<|de|>"], ids=["long", "control"])
def test_a_prompt_that_cannot_be_used_is_refused(whisper: Transcriber, prompt: str) -> None:
    with pytest.raises(ValueError, match=r"^prompt .*; fix: "):
        whisper.call(WAV, (f"prompt={prompt}",), {})


@pytest.mark.slow
def test_float32_has_the_scores_of_the_reference_library(whisper, speech):
    """The expected scores are those of transformers for the first token after a window of constant features."""
    full = Float32Transcriber(converted("whisper-tiny-float32"))
    full.load()
    expected = [-3.4653, 0.5279, 1.7865, 0.7163, 0.4481, 2.8722]
    errors = []
    for model in (full, whisper):
        model._network.encode(np.full((1, 80, 3000), 0.5, np.float32))
        errors.append(np.abs(model._network.logits([END + 1], 0)[::10_000] - expected).max())
    assert errors[0] < 0.001 < errors[1]
    assert words(full.call(write_wav(speech), (), {}).decode()) == words(SENTENCE)
