"""Embeddings with the real model."""

import io
import json

import numpy as np
import pytest
from tests.support.models.catalogue_models import converted

from quorate_models.bert import Embedder

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def model():
    loaded = Embedder(converted("all-minilm-l6-v2"))
    loaded.load()
    return loaded


def vectors(model, data, *arguments):
    return np.load(io.BytesIO(model.call(data, arguments, {})))


def test_each_line_has_the_publishers_vector_whatever_the_other_lines(model):
    found = vectors(model, "A longer\u2028line comes first.\r\n\r\nThe cat sleeps.\r\n".encode())
    assert found.shape == (3, 384)
    from_sentence_transformers = [0.09299246, 0.01353869, -0.02472641, 0.09488568]
    assert found[2, :4] == pytest.approx(from_sentence_transformers, abs=1e-6)
    alone = json.loads(model.call(b'["The cat sleeps."]', ["input=json", "format=json"], {}))
    assert alone == {"vectors": [found[2].tolist()], "tokens": 6}
    assert vectors(model, b"").shape == (0, 384)


def test_a_long_line_is_cut_only_on_request(model):
    with pytest.raises(ValueError, match=r"line 2 has 257 tokens.*truncate=yes"):
        vectors(model, b"\n" + b"cat " * 255)
    assert np.array_equal(vectors(model, b"cat " * 254 + b"dog", "truncate=yes"), vectors(model, b"cat " * 254))


@pytest.mark.parametrize(
    "data", [b'"a"', b"[1]", b"{}", b'["\\ud800"]', b"\xff", b"[", json.dumps([""] * 2049).encode()], ids=len
)
def test_bad_lists_are_refused(model, data):
    with pytest.raises(ValueError, match="; fix: "):
        vectors(model, data, "input=json")
