"""Inputs are cut into pieces and joined again, and what is wrong is refused without a network."""

import io
import sys
from collections import Counter

import numpy as np
import pytest
from tests.support.job_drafts import draft_of
from tests.support.terminal import cli_for

from quorate.cli.options.job_options import JobOptions
from quorate.errors import MalformedBytes
from quorate.execute.functions.catalogue import catalogue
from quorate.products.models.cli.run import given_input
from quorate.products.models.client.choice import best_sold
from quorate.products.models.client.tasks import plan_of
from quorate.products.models.client.tasks.plan import mono_wav
from quorate_models.transcripts import Segment, Transcript, parse, render

pytestmark = pytest.mark.slow


@pytest.fixture
def cli(capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "note.txt").write_text("Café\r\nopen\r\n", "utf-16")
    (tmp_path / "long.txt").write_text("word " * 9000)
    return cli_for(capfd, monkeypatch, tmp_path / "home")


def test_transcripts_are_joined_on_the_clock_of_the_sound():
    plan = plan_of(catalogue()["whisper-tiny"], mono_wav([bytes(32000 * 80)], 16000), ["format=json"], 30)
    heard = render(Transcript("en", 999, (Segment(1, 2, " Yes."),)), "json").encode()
    whole = parse(plan.answer([heard] * 3).output)
    assert ([one.start for one in whole.segments], whole.duration) == ([1, 30.8, 60.6], 80)
    assert parse(plan.answer([heard], first=2).output).segments == whole.segments[2:]
    assert not plan.answer([heard] * 3).warnings
    assert "loop" in plan.answer([heard.replace(b"Yes.", b"[words may be missing]")] * 3).warnings[0]


def test_a_text_keeps_its_paragraphs_and_speech_its_order():
    text = "One is here. Two is here.\n\n  Three is here.\n"
    plan = plan_of(catalogue()["t5-small"], text, ["to=de"], 18)
    assert len(plan.pieces) == 3
    assert plan.answer([piece.read() for piece in plan.pieces]).text == text
    spoken = [mono_wav([part], 22050) for part in (b"aa", b"bb", b"cc")]
    assert plan_of(catalogue()["piper-tts"], text, [], 18).answer(spoken).output == mono_wav([b"aabbcc"], 22050)


def test_vectors_are_joined_only_if_each_text_has_one():
    def npy(array):
        np.save(file := io.BytesIO(), array)
        return file.getvalue()

    plan, vectors = plan_of(catalogue()["all-minilm-l6-v2"], "a\n\nc\n", [], 2), np.eye(3, 4, dtype=np.float32)
    assert plan.answer([npy(vectors[:2]), npy(vectors[2:])]).output == npy(vectors)
    with pytest.raises(MalformedBytes):
        plan.answer([npy(vectors[:1]), npy(vectors[1:])])


def test_a_task_gets_the_best_model_that_enough_operators_sell():
    sold = Counter({"whisper-small": 1, "whisper-base": 3, "whisper-tiny": 9})
    assert [best_sold("transcribe", sold, needed).name for needed in (1, 3, 4)] == list(sold)


def test_a_question_follows_its_file(cli):
    assert given_input("chat", ["Is it open?"], JobOptions(file=("note.txt",))) == "Café\nopen\n\nIs it open?"


@pytest.mark.parametrize(
    ("command", "said"),
    [
        ("run whisper-tiny", "no recording"),
        ("run whisper-tiny a.wav b.wav", "one recording"),
        ("run whisper-tiny a.wav format=srt", "--arg format=srt"),
        ("run whisper-tiny a.wav --arg language=klingon", "klingon"),
        ("run t5-small note.txt --arg to=ja", "de, fr, ro"),
        ("run t5-small de note.txt", "one text"),
        ("run t5-small nite.txt --arg to=de", "No such file"),
        ("quote smollm2-135m Why? --file long.txt", "context"),
        ("submit piper-tts long.txt", "one job"),
        ("run piper-tts Hi --seed 1", "seed"),
        ("run piper-tts Hi --anonymous", "anonymous"),
        ("run piper-tts Hi --buy stoppable", "stoppable"),
        ("run piper-tts Hi --out .", "is a directory"),
        ("run piper-tts Hi --out hi.m4a", "cannot write a .m4a file"),
        ("run whisper-tiny a.wav --out a.npy", ".srt or .vtt"),
        ("run whisper-tiny a.wav --out a.srt --arg format=vtt", "format=vtt"),
    ],
)
def test_a_mistake_gets_one_line_before_a_network_is_asked(cli, command, said):
    done = cli(*command.split())
    (line,) = done.err.splitlines()
    assert (done.code > 0, done.out, said in line, "fix: " in line) == (True, "", True, True), line


def test_sound_does_not_go_to_a_terminal(cli, monkeypatch):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert "> FILE.wav" in cli("run", "piper-tts", "Hi").err


def test_a_function_gets_the_name_of_a_file_with_a_warning(cli, tmp_path, capfd):
    (tmp_path / "flood").touch()
    for word, options in (("flood", JobOptions()), ("note.txt", JobOptions(file=("long.txt",)))):
        assert draft_of(options, ["shout", word]).program.function == "shout"
        assert f"the argument {word} is not a file" in capfd.readouterr().err
    assert draft_of(JobOptions(file=("note.txt",)), ["search", "flood", "./note.txt"]).program.function == "search"
    assert draft_of(JobOptions(arg=("note.txt",)), ["shout"]).program.function == "shout"
