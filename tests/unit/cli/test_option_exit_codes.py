"""Each option keeps its exit code in each mode of `run`, `submit` and `quote`, and an ignored one gets a note."""

from __future__ import annotations

import tomllib
from pathlib import Path
from random import Random

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.support.native import native_visible
from tests.support.option_cases import COMMANDS, list_options, stopping_before_jobs, try_option

pytestmark = pytest.mark.slow

RECORD = tomllib.loads(Path(__file__).with_name("option_exit_codes.toml").read_text())
DRAWN_OPTIONS = 6
"""How many of about 120 options are tried with each command, unless QUORATE_LONG is set."""


def read_outcomes(name: str) -> dict[str, str]:
    """Return the outcomes that the record lists for a command, with those of the command that it is like."""
    table = dict(RECORD[name])
    inherited = read_outcomes(table.pop("like")) if "like" in table else {}
    return inherited | {option: outcome for outcome, options in table.items() for option in options.split()}


@pytest.mark.parametrize("name", COMMANDS)
def test_each_option_has_its_recorded_outcome(name: str, tmp_path: Path) -> None:
    recorded = read_outcomes(name)
    options = list_options(name)
    if not LARGE:
        options = Random(f"{FRESH} {name}").sample(options, DRAWN_OPTIONS)
    with native_visible("python"), stopping_before_jobs(tmp_path):
        found = {option: try_option(tmp_path, name, option) for option in ("alone", *options)}
    assert found == {option: recorded.get(option, "starts") for option in found}
