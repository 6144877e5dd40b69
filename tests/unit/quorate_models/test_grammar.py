"""Chat under a JSON Schema, with the real model."""

import enum
import json
from typing import Literal

import pytest
from tests.support.models.catalogue_models import converted

from quorate_models.chat import Chat
from quorate_models.grammar import Grammar, open_vocabulary

pytestmark = pytest.mark.slow
PAIR = {"type": "array", "prefixItems": [{"type": "boolean"}, {"enum": ["<|im_end|>é"]}], "minItems": 2, "maxItems": 2}


@pytest.fixture(scope="module")
def chat():
    function = Chat(converted("smollm2-135m"))
    function.load()
    return function


def call_of(schema, *arguments, prompt="Answer in JSON.", **fields):
    messages = [{"role": "system", "content": "Be brief."}, {"role": "user", "content": prompt}]
    return json.dumps({"messages": messages, "schema": schema, **fields}).encode(), ("format=json", *arguments), {}


def answer_of(chat, schema, *arguments, **fields):
    return json.loads(chat.call(*call_of(schema, *arguments, **fields)))


def test_a_reply_matches_a_class_of_pydantic_in_its_order(chat):
    from pydantic import BaseModel, Field

    class Cat(BaseModel, extra="forbid"):
        kind: Literal["cat"]

    class Dog(BaseModel, extra="forbid"):
        kind: Literal["dog"]

    class Owner(BaseModel, extra="forbid"):
        pet: Cat | Dog = Field(discriminator="kind")
        colours: list[enum.Enum("Colour", {"RED": "red", "BLUE": "blue"})] = Field(min_length=1, max_length=2)
        age: int | None = Field(ge=0, le=120)

    answer = answer_of(chat, Owner.model_json_schema(), prompt="Ann is 31, likes red and has a dog. Answer in JSON.")
    assert answer["finish_reason"] == "stop"
    assert answer["text"] == json.dumps(Owner.model_validate_json(answer["text"], strict=True).model_dump(mode="json"))


def test_a_cut_reply_says_so_and_goes_on_to_the_same_value(chat):
    whole = answer_of(chat, PAIR, "temperature=1.5")
    assert json.loads(whole["text"])[1] == "<|im_end|>é"
    count = len(whole["tokens"])
    cut = answer_of(chat, PAIR, "temperature=1.5", "max_tokens=3")
    assert (cut["finish_reason"], whole["finish_reason"]) == ("length", "stop")
    assert answer_of(chat, PAIR, "temperature=1.5", f"max_tokens={count}", written=cut["tokens"]) == whole
    with pytest.raises(ValueError, match="written does not match"):
        answer_of(chat, PAIR, written=cut["tokens"][1:])


def test_a_check_confirms_only_the_value_that_the_model_writes(chat):
    call = call_of({"type": "integer", "minimum": 1, "maximum": 30})
    output = chat.call(*call)
    assert chat.check(*call, output)
    other = json.loads(output)
    other["text"] = str(int(other["text"]) % 30 + 1)
    assert not chat.check(*call, json.dumps(other).encode() + b"\n")


def test_no_further_whitespace_may_follow_a_separator(chat):
    written = chat._vocabulary.tokenize_str('{"a": ')
    allowed = Grammar(chat._vocabulary, '{"type": "object"}', written).find_allowed()
    starts = {chat._vocabulary.decode_bytes([token])[:1] for token, byte in enumerate(allowed) if byte}
    assert b'"' in starts
    assert not any(map(bytes.isspace, starts))


def test_a_tokenizer_that_llguidance_cannot_read_refuses_only_schemas(tmp_path):
    (tmp_path / "tokenizer.json").write_text("{}")
    vocabulary = open_vocabulary(tmp_path, 3, [2])
    with pytest.raises(ValueError, match="does not support schemas"):
        Grammar(vocabulary, "{}")


def test_a_pattern_that_forces_a_billion_characters_ends_at_max_tokens(chat):
    answer = answer_of(chat, {"type": "string", "pattern": "^((a{1000}){1000}){1000}$"}, "max_tokens=2")
    assert answer["finish_reason"] == "length"
