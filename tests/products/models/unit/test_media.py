"""Sound and photos are read as people have them, or refused."""

import io
import json
import os
import struct
import sys
from types import SimpleNamespace

import av
import numpy as np
import pytest
from PIL import Image
from tests.support.models.recordings import encoded

from quorate.errors import MissingExtra, TooLarge, UnreadableFile
from quorate.execute.functions.catalogue import catalogue
from quorate.products.models.client import media
from quorate.products.models.client.answers import Answer
from quorate.products.models.client.media.photo import square_ppm
from quorate.products.models.client.media.sound import RATE, Sound
from quorate.products.models.client.openai_api.responses import json_response
from quorate.products.models.client.tasks import plan_of
from quorate.products.models.client.tasks.plan import mono_wav

pytestmark = pytest.mark.slow

FORMATS = [
    *(("wav", f"pcm_{kind}", 44100) for kind in ("u8", "s16le", "s24le", "s32le", "f32le", "f64le")),
    ("wav", "pcm_mulaw", 8000),
    ("mp3", "libmp3lame", 22050),
    ("ipod", "aac", 16000),
    ("webm", "libopus", 48000),
    ("ogg", "libopus", 48000),
    ("flac", "flac", 96000),
]


def tone(rate, seconds=3):
    return 0.5 * np.sin(2 * np.pi * 440 * np.arange(rate * seconds) / rate)


def is_the_tone(sound):
    second = np.frombuffer(sound.pcm(RATE, 2 * RATE), "<i2") / 32768
    return abs(np.fft.rfft(second)[440]) * 2 / RATE == pytest.approx(0.5, abs=0.05)


@pytest.mark.parametrize(("container", "codec", "rate"), FORMATS)
def test_stereo_in_opposite_phase_is_heard_under_a_wrong_name_and_half_of_it_refused(container, codec, rate, tmp_path):
    data = encoded(np.stack([tone(rate), -tone(rate)]), rate, container, codec)
    (path := tmp_path / "talk.mp3").write_bytes(data)
    sound = Sound(path)
    assert is_the_tone(sound)
    assert (sound.length / RATE, sound.warnings) == (pytest.approx(3, abs=0.1), [])
    with pytest.raises(UnreadableFile, match="truncated"):
        Sound(data[: len(data) // 2])


@pytest.mark.parametrize(("container", "codec", "rate"), [*FORMATS[5:], ("aiff", "pcm_s16be", 8000)])
def test_two_files_in_one_are_read_whole_or_refused(container, codec, rate):
    data = b"".join(encoded(tone(rate, seconds)[None], rate, container, codec) for seconds in (2, 1))
    if container in ("mp3", "webm", "ogg"):
        assert Sound(data).length / RATE == pytest.approx(3, abs=0.15)
    else:
        with pytest.raises(UnreadableFile, match="several concatenated files"):
            Sound(data)


def with_hole(data, percent):
    start = len(data) * percent // 100
    return data[:start] + bytes(800) + data[start + 800 :]


@pytest.mark.parametrize(("container", "codec"), [("flac", "flac"), ("ogg", "libopus")])
def test_damage_under_a_checksum_is_refused(container, codec):
    data = encoded(tone(RATE)[None], RATE, container, codec)
    for percent in (50, 70, 90):
        with pytest.raises(UnreadableFile, match="damaged"):
            Sound(with_hole(data, percent))


def test_a_flac_without_its_first_frames_gets_a_warning():
    data = encoded(tone(RATE)[None], RATE, "flac", "flac")
    assert "first at 0.0 s" in Sound(with_hole(data, 30)).warnings[0]


def test_an_ogg_that_trims_more_than_its_last_packet_is_read():
    with av.open(file := io.BytesIO(), "w", "ogg") as output:
        stream = output.add_stream("vorbis", RATE, {"strict": "experimental"}, layout="stereo")
        frame = av.AudioFrame.from_ndarray(np.stack([tone(RATE)] * 2).astype(np.float32), "fltp", "stereo")
        frame.sample_rate, frame.pts = RATE, 0
        packets = [*stream.encode(frame), *stream.encode(None)]
        packets[-1].pts = packets[-1].dts = packets[-2].pts + 1
        packets[-1].duration = 1
        output.mux(packets)
    assert Sound(file.getvalue()).length / RATE == pytest.approx(3, abs=0.2)


def test_damage_in_webm_and_mp3_gets_a_warning():
    webm = encoded(tone(8000, 7)[None], 8000, "webm", "libopus")
    assert "s of audio, first at 2." in Sound(with_hole(webm, 35)).warnings[0]
    without_length = encoded(tone(RATE)[None], RATE, "mp3", "libmp3lame").replace(b"Info", bytes(4))
    assert "not audio at 1." in Sound(with_hole(without_length, 50)).warnings[0]


def test_the_pause_of_a_recorder_is_silence_and_openais_api_names_it():
    sound = Sound(encoded(tone(48000, 2)[None], 48000, "webm", "libopus", pause_s=3))
    assert (sound.length / RATE, any(sound.pcm(2 * RATE, 3 * RATE))) == (pytest.approx(5, abs=0.1), False)
    assert "is missing 3.0 s of audio, first at 1.0 s" in sound.warnings[0]
    bought = SimpleNamespace(view=SimpleNamespace(job="1"))
    sent = json_response(Answer("whisper-tiny", [b""], (bought,), tuple(sound.warnings)), {})
    assert json.loads(sent.body)["quorate_warnings"] == json.loads(sent.headers["quorate-warnings"]) == sound.warnings


def test_samples_beyond_the_header_of_a_wav_are_read_but_tags_are_not():
    pcm = np.arange(-4000, 4000, dtype="<i2").tobytes()
    sound = Sound(mono_wav([pcm[:3200]], RATE) + pcm[3200:])
    assert (sound.pcm(0, RATE), "after the 0.1 s" in sound.warnings[0]) == (pcm, True)
    for tag in (2 * (b"LIST\x01\x04\0\0" + bytes(1026)), b"ID3\x03\0\0\0\0\x08\0" + bytes(1024), b"TAG" + bytes(125)):
        sound = Sound(mono_wav([pcm], RATE) + tag)
        assert (sound.pcm(0, RATE), sound.warnings) == (pcm, [])
    with pytest.raises(UnreadableFile, match="longer than its header"):
        Sound(encoded(tone(8000)[None], 8000, "wav", "pcm_mulaw") + pcm)


def test_only_compressed_sound_needs_pyav(monkeypatch):
    surround = encoded(np.stack([tone(48000)] * 6), 48000, "wav", "pcm_s24le")
    monkeypatch.setitem(sys.modules, "av", None)
    monkeypatch.delitem(sys.modules, f"{media.__name__}.compressed", raising=False)
    monkeypatch.delattr(media, "compressed", raising=False)
    assert is_the_tone(Sound(surround))
    with pytest.raises(MissingExtra, match="av"):
        plan_of(catalogue()["whisper-tiny"], b"fLaC", ())


def test_a_wav_from_a_pipe_keeps_its_samples():
    pcm = np.arange(-4000, 4000, dtype="<i2").tobytes()
    reading, writing = os.pipe()
    with open(writing, "wb") as pipe:
        pipe.write(mono_wav([], RATE)[:-4] + b"\xff" * 4 + pcm)
    with open(reading, "rb") as pipe:
        assert Sound(pipe).pcm(0, RATE) == pcm


def test_a_stream_that_breaks_off_gets_a_warning():
    without_length = encoded(tone(RATE)[None], RATE, "mp3", "libmp3lame").replace(b"Info", bytes(4))
    assert "ends abruptly" in Sound(without_length[:-20]).warnings[0]


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b"", "is empty"),
        (mono_wav([], RATE), "no audio samples"),
        (mono_wav([], RATE)[:30], "truncated"),
        (b"Dear all", "not an audio file"),
    ],
)
def test_what_holds_no_sound_is_refused(data, said):
    with pytest.raises(UnreadableFile, match=said):
        Sound(data)


def test_a_playlist_opens_no_other_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "other.wav").write_bytes(mono_wav([bytes(RATE)], RATE))
    with pytest.raises(UnreadableFile, match="not an audio file"):
        Sound(b"ffconcat version 1.0\nfile other.wav\n")


def test_ten_hours_are_refused(tmp_path):
    size = 10 * 3600 * 2 * RATE
    (path := tmp_path / "long.wav").write_bytes(mono_wav([], RATE)[:-4] + struct.pack("<I", size))
    os.truncate(path, 44 + size)
    with pytest.raises(TooLarge, match="4 hours"):
        Sound(path)


def test_long_sound_is_cut_in_its_pauses():
    samples = (tone(RATE, 70) * 32768).astype("<i2")
    for second in (24, 47):
        samples[second * RATE : (second + 1) * RATE] = 0
    spans = Sound(mono_wav([samples.tobytes()], RATE)).spans(30)
    assert (np.array(spans) // RATE).tolist() == [[0, 24], [24, 47], [47, 70]]


def saved(photo, form="PNG", **options):
    photo.save(file := io.BytesIO(), form, **options)
    return file.getvalue()


def pixels(data):
    return np.array(Image.open(io.BytesIO(square_ppm(data, 8, 1, "bicubic"))))


@pytest.mark.parametrize(
    ("mode", "value", "form", "seen"),
    [
        ("RGBA", (200, 0, 0, 0), "PNG", (255, 255, 255)),
        ("CMYK", (0, 255, 255, 0), "JPEG", (255, 0, 0)),
        ("I;16", 100 * 257, "PNG", (100, 100, 100)),
        ("I;16B", 100 * 257, "TIFF", (100, 100, 100)),
    ],
)
def test_a_photo_has_the_colours_that_a_viewer_shows(mode, value, form, seen):
    assert (pixels(saved(Image.new(mode, (30, 20), value), form)) == seen).all()


def test_a_photo_is_turned_upright():
    upright, exif = Image.linear_gradient("L"), Image.Exif()
    exif[0x0112] = 6
    assert (pixels(saved(upright.rotate(90), exif=exif)) == pixels(saved(upright))).all()


def test_huge_and_cut_photos_are_refused():
    for side in (10_000, 30_000):
        with pytest.raises(TooLarge, match="megapixels"):
            pixels(b"P6\n%d %d\n255\n" % (side, side))
    with pytest.raises(UnreadableFile, match="truncated"):
        pixels(saved(Image.radial_gradient("L"), "JPEG")[:1000])
