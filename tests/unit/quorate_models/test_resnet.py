"""Classification with the real model."""

import json

import pytest
from tests.support.models.catalogue_models import converted

from quorate_models.resnet import ImageClassifier

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def model():
    loaded = ImageClassifier(converted("resnet18"))
    loaded.load()
    return loaded


def test_stripes_get_the_probabilities_that_timm_gives(model):
    stripes = model.example()[0]
    labels = json.loads(model.call(stripes, ["top=3", "format=json"], {}))["labels"]
    found = {one["index"]: one["probability"] for one in labels}
    assert found == pytest.approx({904: 0.2733, 905: 0.1975, 753: 0.1046}, abs=1e-4)
    assert model.call(stripes, ["top=1"], {}) == b"0.273  window screen\n"


def test_a_picture_of_another_form_is_refused(model):
    whole = model.example()[0]
    for data in (b"", whole[:-1], whole + b"\0", whole.replace(b"224 224", b"112 448")):
        with pytest.raises(ValueError, match="224 by 224"):
            model.call(data, [], {})
