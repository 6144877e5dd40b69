"""The table of languages agrees with the kinds of step, and with the rules by which a reader checks a bundle."""

import re
from typing import get_args

import pytest

from quorate.bundle.startup_code import load_rules
from quorate.model.runs.run_settings import StepKind
from quorate.scripts.languages.table import LANGUAGES

STEP_TYPES = [one for language in LANGUAGES for one in language.step_types if not one.launcher]


def test_each_kind_of_step_has_one_language():
    assert sorted(one.kind for one in STEP_TYPES) == sorted(get_args(StepKind))


@pytest.mark.parametrize(
    "step_type", [one for one in STEP_TYPES if one.suffixes and one.kind != "make"], ids=lambda one: one.kind
)
def test_a_reader_accepts_a_kind_of_step_only_with_its_own_suffixes(step_type):
    pattern = re.compile(load_rules().step_paths[step_type.kind], re.IGNORECASE)
    suffixes = {suffix for one in STEP_TYPES for suffix in one.suffixes}
    assert {suffix for suffix in suffixes if pattern.search(f"study{suffix}")} == set(step_type.suffixes)
