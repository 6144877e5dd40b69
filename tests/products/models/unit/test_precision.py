"""The choice of a transcription model's precision."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import foreground
from quorate.errors import InvalidField, NoSuchFunction
from quorate.execute.functions.catalogue import catalogue, models_of
from quorate.execute.functions.model_build import catalogue_build
from quorate.products.models.cli.output import write_answer
from quorate.products.models.cli.run import runner_for
from quorate.products.models.client.models import Models
from quorate.products.models.client.openai_api.buyer import Buyer
from quorate.products.models.client.openai_api.retries import Order
from quorate.products.models.client.precision import precision_of
from quorate.products.models.client.tasks import plan_of
from quorate.products.models.client.tasks.plan import mono_wav
from quorate.products.models.client.terms import Terms

pytestmark = pytest.mark.slow

SILENCE = mono_wav([bytes(3200)], 16000)


def make_client(*names):
    functions = [SimpleNamespace(name=name, build=catalogue_build(catalogue()[name]).hex()) for name in names]
    listed = [SimpleNamespace(state="ready", operator=one, region="", functions=functions) for one in "abc"]

    async def providers():
        return SimpleNamespace(providers=listed)

    return SimpleNamespace(providers=providers, models=None)


@pytest.mark.parametrize(
    ("name", "precision", "in_api", "meant"),
    [
        ("transcribe", None, "whisper-1", "whisper-base"),
        ("transcribe", "float32", "whisper-1-float32", "whisper-tiny-float32"),
        ("whisper-tiny", "float32", "whisper-tiny-float32", "whisper-tiny-float32"),
        ("whisper-base", "int8", "whisper-base", "whisper-base"),
    ],
)
def test_the_command_python_and_the_api_choose_the_same_model(monkeypatch, name, precision, in_api, meant):
    client = make_client("whisper-base", "whisper-tiny-float32")
    monkeypatch.setattr(foreground, "with_client", lambda work: asyncio.run(work(client)))
    options = JobOptions(arg=(f"precision={precision}",) if precision else ())
    assert runner_for(name, options, here=False).model.name == meant
    plan = asyncio.run(Models(client)._purchase("transcribe", SILENCE, name, Terms(), {"precision": precision})).plan
    assert (plan.model.name, plan.arguments) == (meant, ())
    assert asyncio.run(Buyer(client, Order(b"")).choose_model("transcribe", in_api)) == meant


def test_another_precision_is_never_substituted():
    models = Models(make_client("whisper-base"))
    with pytest.raises(NoSuchFunction, match="function add whisper-small-float32"):
        asyncio.run(models.transcribe(SILENCE, precision="float32"))
    with pytest.raises(InvalidField, match="runs in float32, not in int8"):
        asyncio.run(models.transcribe(SILENCE, model="whisper-tiny-float32", precision="int8"))
    with pytest.raises(InvalidField, match="int8 or float32"):
        asyncio.run(models.transcribe(SILENCE, precision="float16"))


@pytest.mark.parametrize(("name", "precision"), [("whisper-tiny", "int8"), ("whisper-tiny-float32", "float32")])
def test_a_result_names_its_precision(capfd, name, precision):
    assert all(map(precision_of, models_of("transcribe")))
    plan = plan_of(catalogue()[name], SILENCE, [])
    write_answer(plan, plan.answer([b"Yes.\n"]), 1, None, OutputOptions())
    assert precision in capfd.readouterr().err
    write_answer(plan, plan.answer([b"Yes.\n"]), 1, None, OutputOptions(json=True))
    assert json.loads(capfd.readouterr().out)["precision"] == precision
