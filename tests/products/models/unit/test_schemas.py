"""A JSON Schema reaches the model in its own order, or is refused before anything is paid."""

import asyncio
import json
import sys
from types import SimpleNamespace

import pytest

from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import foreground
from quorate.errors import ContradictoryOptions, InvalidField, MalformedBytes
from quorate.execute.functions.catalogue import catalogue
from quorate.products.models.cli.out_file import OutFile
from quorate.products.models.cli.run import arguments_of, runner_for, terms_of
from quorate.products.models.client.answers import Answer
from quorate.products.models.client.tasks import plan_of
from quorate.products.models.client.terms import draft_of
from quorate_models.chat_request import read_request

MODEL = catalogue()["smollm2-135m"]
UNSORTED = {"type": "object", "properties": {"title": {"type": "string"}, "age": {"type": "integer"}}}


def plan_for(schema, *words):
    return plan_of(MODEL, "Who?", [f"schema={json.dumps(schema)}", *words])


def nest(levels):
    return {"items": nest(levels - 1)} if levels else {}


def test_a_schema_file_reaches_the_model_in_its_order_and_not_as_a_public_argument(tmp_path):
    (tmp_path / "schema.json").write_text(json.dumps({"title": "Person", **UNSORTED}))
    words = OutFile(tmp_path / "out.json", "chat", (f"schema={tmp_path / 'schema.json'}",)).arguments
    plan = plan_of(MODEL, "Who?", arguments_of(JobOptions(arg=words)))
    assert plan.arguments == ()
    assert read_request(plan.pieces[0].read(), (), {}).schema == json.dumps(UNSORTED)


@pytest.mark.parametrize(
    ("schema", "cause"),
    [
        ([], "not a JSON object"),
        ({"properties": {"a": {"uniqueItems": True}}}, "keyword 'uniqueItems' at '#/properties/a'"),
        ({"anyOf": [{"maxlength": 3}]}, "keyword 'maxlength' at '#/anyOf/0'"),
        ({"x-guidance": {"lenient": True}}, "keyword 'x-guidance'"),
        ({"type": "text"}, "type 'text'"),
        ({"format": "unknown"}, "format 'unknown'"),
        ({"items": [{}]}, "not a schema at '#/items'"),
        ({"minProperties": 2}, "minProperties 2"),
        ({"enum": [[2**53 + 1]]}, "unsupported enum"),
        ({"minimum": float("nan")}, "minimum nan"),
        ({"$ref": "other.json"}, "ref to 'other.json'"),
        ({"$ref": "#/const", "const": {"not": {}}}, "ref to '#/const'"),
        ({"description": "x" * 100_000}, "100,019 characters"),
    ],
)
def test_a_bad_schema_is_refused_by_name_without_the_library(monkeypatch, schema, cause):
    monkeypatch.setitem(sys.modules, "llguidance", None)
    with pytest.raises(InvalidField, match=cause):
        plan_for(schema)


@pytest.mark.parametrize(
    ("build", "most", "cause"),
    [
        (nest, 32, "32 levels"),
        (lambda count: {"anyOf": [{}] * count}, 999, "1,000 subschemas"),
        (lambda count: {"maxItems": count}, 10_000, "maxItems 10001"),
    ],
)
def test_the_size_of_a_schema_is_limited(monkeypatch, build, most, cause):
    monkeypatch.setitem(sys.modules, "llguidance", None)
    assert plan_for(build(most)).pieces
    with pytest.raises(InvalidField, match=cause):
        plan_for(build(most + 1))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("schema", "cause"),
    [
        ({"type": "string", "pattern": "("}, r"\(regex parse error.*unclosed group\)"),
        ({"type": "integer", "minimum": 3, "maximum": 2}, r"minimum \(3\) is greater"),
        ({"oneOf": [{"type": "integer"}, {"type": "number"}]}, "oneOf may overlap"),
        ({"$ref": "#"}, "no text"),
        ({"allOf": [{"anyOf": [{"required": [f"{one}{n}"]} for one in "ab"]} for n in range(30)]}, "too large"),
    ],
)
def test_a_schema_that_does_not_compile_is_refused(schema, cause):
    with pytest.raises(InvalidField, match=cause):
        plan_for(schema)


def test_a_stop_cannot_cut_a_value_short():
    with pytest.raises(InvalidField, match="stop cannot be combined"):
        plan_for(UNSORTED, "stop=}")


def test_a_schema_is_never_sent_to_another_build(monkeypatch):
    plan = plan_for(UNSORTED)
    with pytest.raises(ContradictoryOptions, match="may not support the argument schema"):
        draft_of(plan, plan.pieces[0], terms_of(MODEL, JobOptions(allow=("other-build",)), ""))

    async def providers():
        earlier = SimpleNamespace(name=MODEL.name, build="11" * 32)
        return SimpleNamespace(providers=[SimpleNamespace(state="ready", operator="a", region="", functions=[earlier])])

    monkeypatch.setattr(foreground, "with_client", lambda work: asyncio.run(work(SimpleNamespace(providers=providers))))
    assert runner_for(MODEL.name, JobOptions(), here=False) is None
    assert runner_for(MODEL.name, JobOptions(arg=("schema={}",)), here=False).model == MODEL


def test_a_number_that_was_cut_off_is_not_parsed():
    with pytest.raises(MalformedBytes, match="cut off"):
        Answer(MODEL.name, [b"12\n[cut after 2 tokens: raise max_tokens for more]\n"]).json()
