"""Speech with the real voice, and the phonemes that it gets."""

import pytest
from tests.support.models.catalogue_models import converted

from quorate_models import piper
from quorate_models.phonemes import Phonemizer

pytest.importorskip("piper")
pytestmark = pytest.mark.slow


def loaded():
    speaker = piper.Speaker(converted("piper-tts"))
    speaker.load()
    return speaker


def phonemes(text):
    return list(Phonemizer("en").utterances(text, 250))


def test_two_speakers_give_equal_bytes_and_speed_divides_the_billed_length():
    one, other, text = loaded(), loaded(), b"The river rose."
    assert one.call(*one.example()) == other.call(*other.example())
    usual, fast = one.call(text, [], {}), other.call(text, ["speed=2"], {})
    assert one.billed_ms(text, usual) == (len(usual) - 44) * 1000 // 44_100 > 500
    assert one.billed_ms(text, fast) == pytest.approx(one.billed_ms(text, usual) / 2, abs=12)
    assert one.billed_ms(b"", one.call(b"", [], {})) == 0
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(piper, "MINUTES_MAX", 0)
        with pytest.raises(ValueError, match="send less text"):
            one.call(*one.example())


@pytest.mark.parametrize("word", ["你好", "Привет", "नमस्ते", "λογος", "\x0150S", "\0", "₦5", "★"])
def test_what_espeak_would_skip_or_garble_is_refused(word):
    with pytest.raises(ValueError, match=rf"U\+{ord(word[0]):04X}"):
        phonemes(f"Say {word} now.")


@pytest.mark.parametrize(
    ("text", "same"),
    [("Nguyễn", "Nguyen"), ("3 < 4", "3 less than 4"), ("# **Go** on", "Go on"), ("Mr. Hale", "mister Hale")],
)
def test_text_is_respelled(text, same):
    assert phonemes(text) == phonemes(same) != []


@pytest.mark.parametrize("text", ["777777 " * 40, "7" * 240], ids=["clause", "word"])
def test_a_long_clause_or_word_is_said_in_full_and_in_bounded_parts(text):
    parts = phonemes(text)
    assert "".join(parts).count("vən") == 240
    assert max(map(len, parts)) <= 250
