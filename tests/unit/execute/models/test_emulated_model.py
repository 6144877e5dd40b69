"""The real template of a catalogue model, on an emulated processor."""

from __future__ import annotations

import pytest
from tests.support.models.emulated_model import emulated_answer
from tests.support.programs.native import native_visible

from quorate.execute.functions.catalogue import catalogue

pytestmark = pytest.mark.slow


@pytest.mark.timeout(600)
def test_a_model_gives_its_pinned_answer_on_another_processor() -> None:
    model = catalogue()["all-minilm-l6-v2"]
    with native_visible():
        assert emulated_answer(model) == model.answer
