"""The buyer counts tokens as the models do, and decodes those of OpenAI."""

import json
import sys
from types import SimpleNamespace

import pytest
from tests.support.models.catalogue_models import converted

from quorate.errors import InvalidField
from quorate.execute.functions.catalogue import catalogue
from quorate.products.models.client.openai_api.embeddings import decode_texts
from quorate.products.models.client.tasks import plan_of, token_counts
from quorate_models.bert import Embedder
from quorate_models.chat import Chat
from quorate_models.chat_request import read_request

pytestmark = pytest.mark.slow

EMBEDDER, CHAT = catalogue()["all-minilm-l6-v2"], catalogue()["smollm2-135m"]


def test_the_longest_text_that_the_model_reads_passes_and_the_next_is_refused():
    model = Embedder(converted(EMBEDDER.name))
    model.load()
    plan = plan_of(EMBEDDER, ["word " * 254], ["format=json"])
    assert json.loads(model.call(plan.pieces[0].read(), plan.arguments, {}))["tokens"] == 256
    with pytest.raises(InvalidField, match="text 3 has 257 tokens"):
        plan_of(EMBEDDER, ["a", "b", "word " * 255], [], 2)
    assert plan_of(EMBEDDER, ["word " * 255], ["truncate=yes"]).pieces


def test_the_longest_prompt_that_the_model_reads_passes_and_the_next_is_refused():
    model = Chat(converted(CHAT.name))
    model.load()

    def count(digits):
        plan = plan_of(CHAT, "7" * digits, [])
        return len(model.prompt(read_request(plan.pieces[0].read(), plan.arguments, {})))

    most = 8192 - count(1)
    assert count(most) == 8191
    with pytest.raises(InvalidField, match="8,192 tokens"):
        count(most + 1)


def test_nothing_is_refused_without_the_tokenizer(monkeypatch):
    monkeypatch.setattr(token_counts, "find_file", lambda model, path: None)
    assert plan_of(EMBEDDER, ["word " * 255], []).pieces
    assert plan_of(CHAT, "7" * 9000, []).pieces


def test_the_tokenizer_of_an_added_model_does_not_run_at_the_buyer(monkeypatch):
    monkeypatch.setattr(type(EMBEDDER), "is_added", True)
    monkeypatch.setattr(token_counts, "find_file", lambda model, path: pytest.fail("the tokenizer was fetched"))
    assert plan_of(EMBEDDER, ["word " * 255], []).pieces


def test_token_ids_are_decoded_or_the_error_names_the_option_of_langchain(monkeypatch):
    def fail(name):
        raise OSError

    encodings = {"cl100k_base": SimpleNamespace(decode=lambda ids, errors: bytes(ids).decode(errors=errors))}
    working = SimpleNamespace(get_encoding=encodings.get)
    monkeypatch.setitem(sys.modules, "tiktoken", working)
    assert decode_texts([[72, 105], [33]]) == ["Hi", "!"]
    for library in (None, SimpleNamespace(get_encoding=fail), working):
        monkeypatch.setitem(sys.modules, "tiktoken", library)
        with pytest.raises(InvalidField, match="check_embedding_ctx_length=False"):
            decode_texts([[200]])
