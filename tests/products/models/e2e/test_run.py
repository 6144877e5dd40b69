"""Each task, bought from three providers."""

import dataclasses
import io
import json
import math
import re
import wave
from pathlib import Path

import numpy as np
import pytest
from PIL import Image
from tests.support.models.recordings import encoded
from tests.support.terminal import cli_for

import quorate
from quorate import errors
from quorate.client.client import Client
from quorate.products.models.client.terms import Terms

pytestmark = pytest.mark.slow
TEXTS = ["The river rose.", "A flood came.", "Prices fell."]


@pytest.fixture
def cli(models_home, capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    run = cli_for(capfd, monkeypatch, models_home)

    def succeeding(*words):
        done = run(*words)
        assert done.code == 0, done.err
        return done

    return succeeding


@pytest.fixture
def buyer(models_home):
    with quorate.connect(models_home) as client:
        yield client


def test_speech_is_heard_again_from_an_m4a_with_a_receipt_and_billed_by_its_length(cli, buyer):
    cli("run", "piper-tts", "The water is very cold today.", "--out", "talk.wav")
    with wave.open("talk.wav") as file:
        rate, samples = file.getframerate(), np.frombuffer(file.readframes(file.getnframes()), "<i2") / 32768
    samples = np.pad(samples, (0, math.ceil(4.5 * rate) - len(samples)))
    Path("talk.m4a").write_bytes(encoded(np.stack([samples, samples]), rate, "ipod", "aac"))
    done = cli("run", "whisper-tiny", "talk.m4a", "--arg", "format=srt")
    assert re.fullmatch(r"1\n00:00:0\S+ --> \S+\nThe water is very cold today\.\n\n", done.out)
    job = re.search(r"3 of 3 agree.*; job (\w+)\n\Z", done.err)[1]
    view = buyer.wait_settled(job)
    assert view.paid_micro == view.agreed * 5
    assert json.loads(cli("quote", "transcribe", "talk.m4a", "--json").out)["expected_micro"] == 3 * 5
    cli("receipt", job, "--out", "talk.receipt")
    assert "valid" in cli("verify", "talk.receipt").out


def test_a_submitted_translation_is_fetched_later(cli, buyer):
    job = cli("submit", "translate", "The house is small.", "--arg", "to=de").out.strip()
    buyer.wait_settled(job)
    assert cli("result", job).out.strip() == "Das Haus ist klein."


def test_chat_names_its_model_and_says_that_it_was_cut(cli):
    done = cli("run", "chat", "Tell a long story.", "--arg", "max_tokens=3", "--arg", "system=Help.")
    assert "smollm2-135m" in done.err
    assert "the response was cut off" in done.err
    assert "[cut" not in done.out


def test_a_reply_under_a_schema_is_voted_on(cli):
    properties = {"name": {"type": "string", "maxLength": 12}, "capital": {"type": "boolean"}}
    schema = {"type": "object", "properties": properties, "required": [*properties], "additionalProperties": False}
    Path("schema.json").write_text(json.dumps(schema))
    done = cli("run", "chat", "Name a city.", "--arg", "schema=schema.json", "--out", "city.json")
    assert "3 of 3 agree" in done.err
    city = json.loads(Path("city.json").read_text())
    assert [(name, type(value)) for name, value in city.items()] == [("name", str), ("capital", bool)]


def test_a_photo_gets_the_same_labels_here_and_from_a_vote(cli):
    Image.radial_gradient("L").save("photo.jpg")
    voted = json.loads(cli("run", "classify-image", "photo.jpg", "--json").out)
    assert (voted["model"], len(voted["output"].splitlines())) == ("resnet18", 5)
    assert cli("run", "resnet18", "photo.jpg", "--here").out == voted["output"]


def test_a_failed_piece_is_tried_again_and_finished_ones_are_kept(buyer, monkeypatch):
    wait, tried = Client.wait, []

    async def failing_thrice_after_one(self, job, *others, **named):
        result = await wait(self, job, *others, **named)
        if result.decrypt() == last.output and job not in tried:
            tried.append(job)
        if job in tried[:3]:
            raise errors.RunTimeout("nobody has answered")
        return result

    last, terms = buyer.models.embed(TEXTS[2:]), Terms(piece_size=2, key="kept")
    monkeypatch.setattr(Client, "wait", failing_thrice_after_one)
    with pytest.raises(errors.RunTimeout, match=r"1 of 2 chunks are done.*--key kept"):
        buyer.models.embed(TEXTS, terms=terms)
    before = {view.job for view in buyer.list()}
    answer = buyer.models.embed(TEXTS, terms=terms)
    assert [job in before for job in answer.jobs] == [True, False]
    assert answer.output == buyer.models.embed(TEXTS).output
    river, flood, prices = np.load(io.BytesIO(answer.output))
    assert river @ flood > river @ prices


def test_a_budget_is_for_all_pieces(buyer):
    terms, before = Terms(piece_size=1, budget_micro=1000), buyer.list(1)
    with pytest.raises(errors.UnaffordableJob) as refused:
        buyer.models.embed(TEXTS, terms=terms)
    assert [view.job for view in buyer.list(1)] == [view.job for view in before]
    needed = int(re.search(r"\d+", refused.value.fix)[0])
    answer = buyer.models.embed(TEXTS, terms=dataclasses.replace(terms, budget_micro=needed))
    assert 0 < answer.paid_micro <= sum(one.view.price_max_micro for one in answer.bought) <= needed


def test_a_refusal_counts_the_lines_of_the_whole_input(buyer):
    with pytest.raises(errors.InvalidField, match=r"line 3 has \d+ tokens.*truncate=yes"):
        buyer.models.embed("a\nb\n" + "word " * 300, terms=Terms(piece_size=2))
