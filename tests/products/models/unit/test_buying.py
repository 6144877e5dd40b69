"""What a name stands for, and how an answer is handed out."""

import asyncio
import json
from types import SimpleNamespace

import av
import pytest

from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import foreground
from quorate.execute.functions.catalogue import catalogue
from quorate.execute.functions.model_build import catalogue_build
from quorate.products.models.cli.out_file import OutFile
from quorate.products.models.cli.output import write_answer
from quorate.products.models.cli.run import runner_for
from quorate.products.models.client.answers import Answer, Bought
from quorate.products.models.client.tasks import plan_of
from quorate.products.models.client.tasks.plan import mono_wav
from quorate.products.models.client.terms import Terms, draft_of

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("name", "allow", "meant"),
    [
        ("whisper-small", (), None),
        ("whisper-small", ("other-build",), "whisper-small"),
        ("transcribe", (), "whisper-tiny"),
        ("translate", (), None),
        ("t5-small", (), "t5-small"),
        ("chat", (), "smollm2-135m"),
    ],
)
def test_a_name_means_the_build_that_most_operators_sell(monkeypatch, name, allow, meant):
    def provider(operator, *own):
        models = [catalogue()[one] for one in ("whisper-tiny", "t5-small", "smollm2-135m")]
        functions = [SimpleNamespace(name=model.name, build=catalogue_build(model).hex()) for model in models]
        functions += [SimpleNamespace(name=one, build="11" * 32) for one in ("whisper-small", "translate", *own)]
        return SimpleNamespace(state="ready", operator=operator, region="", functions=functions)

    async def providers():
        return SimpleNamespace(providers=[provider("a", "chat"), provider("b"), provider("c")])

    monkeypatch.setattr(foreground, "with_client", lambda work: asyncio.run(work(SimpleNamespace(providers=providers))))
    runner = runner_for(name, JobOptions(allow=allow), here=False)
    assert (runner and runner.model.name) == meant


def test_the_suffix_of_out_chooses_the_format(tmp_path):
    for name, task, given, arguments in (
        ("a.SRT", "transcribe", (), ("format=srt",)),
        ("a.txt", "transcribe", ("format=vtt",), ("format=vtt",)),
        ("a.json", "embed", (), ("format=json",)),
        ("a.de", "translate", ("to=de",), ("to=de",)),
    ):
        assert OutFile(tmp_path / name, task, given).arguments == arguments
    OutFile(tmp_path / "a.mp3", "speak", ()).write([mono_wav([bytes(44100)], 22050)])
    with av.open(tmp_path / "a.mp3") as sound:
        assert (sound.format.name, round(sound.duration / 1e6)) == ("mp3", 1)


def test_a_cut_and_a_missing_check_are_told_beside_the_text(capfd):
    plan = plan_of(catalogue()["smollm2-135m"], "Why?", [])
    assert draft_of(plan, plan.pieces[0], Terms()).needs_catalogue_build
    view = SimpleNamespace(
        job="ab" * 32, proof="spot", privacy="private", agreed=1, settled=False, elapsed_ms=1, operator="a"
    )
    bought = Bought(view, 5, "", False, True)
    answer = Answer(plan.model.name, [b"It is\n[cut after 2 tokens: raise max_tokens for more]\n"], (bought,))
    write_answer(plan, answer, 1, None, OutputOptions())
    out, err = capfd.readouterr()
    assert (out, "cut off" in err, "unchecked" in err) == ("It is\n", True, True)
    write_answer(plan, answer, 1, None, OutputOptions(json=True))
    facts = json.loads(capfd.readouterr().out)
    assert (facts["output"], facts["cut"], facts["doubted"]) == ("It is\n", True, True)
