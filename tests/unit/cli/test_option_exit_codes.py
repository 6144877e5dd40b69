"""Each option keeps its exit code in each mode of `run`, `submit` and `quote`."""

from __future__ import annotations

import tomllib
from pathlib import Path
from random import Random

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.support.option_cases import COMMANDS, list_options, stopping_before_jobs, try_option
from tests.support.programs.native import native_visible

from quorate.cli.options.modes import HELP_PAGES
from quorate.cli.options.option_checks import list_honoured

pytestmark = pytest.mark.slow

RECORD = tomllib.loads(Path(__file__).with_name("option_exit_codes.toml").read_text())
DRAWN_OPTIONS = 6
"""How many of about 120 options are tried with each command, unless QUORATE_LONG is set."""
COMMANDS_OF_PAGES = {
    "job": ("run script", "run module", "run container", "run onnx", "run sold function"),
    "here": ("run script here", "run module here", "run container here"),
    "each": ("run each module", "run each container", "run each script away"),
    "contract": ("run contract", "run proved contract"),
    "model": ("run catalogue model",),
    "split": ("run split",),
    "shares-split": ("run shares and split",),
    "shares": ("run shares",),
    "preview": ("run shares here",),
    "project": ("run each script", "run seeds", "run on a host", "run saved"),
    "bundle": ("run bundle", "run saved bundle"),
    "wasm-bundle": ("run bundle in WebAssembly",),
    "save": ("run save",),
    "away": ("run saved away",),
}
NEED_SECOND_OPTION = """--array-seconds --measurement --price --bid-seconds --batch --from --until --machines
--plain-run --keep-dir --each-row"""
"""The record tries one option at a time, but these need --array, --privacy enclave, --buy, --bundle,
--checkpoint-exit-code or an argument with a column."""
NEED_OTHER_VALUE = {
    "job": "--entrypoint --storage-mib --dependency",
    "here": "--entrypoint --dependency",
    "each": "--entrypoint --storage-mib --dependency",
    "model": "--file --seed --input --arg",
    "split": "--input-type --samples --storage-mib --profile --wasm",
    "shares-split": "--input-type --samples --storage-mib --profile --wasm --cut",
    "shares": "--sheet --where --hidden --categories --secret --entry",
    "preview": "--sheet --where --hidden --categories --secret --entry",
    "bundle": "--allow",
    "wasm-bundle": "--python-version --allow",
    "save": "--allow",
}
"""The recorded values of these options do not suit the recorded program, such as --sheet for a CSV file."""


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


@pytest.mark.parametrize("page", HELP_PAGES)
def test_each_option_on_the_page_of_a_mode_starts_in_a_recorded_command(page: str) -> None:
    started = set(NEED_SECOND_OPTION.split())
    for name in COMMANDS_OF_PAGES[page]:
        recorded = read_outcomes(name)
        options = [option for option in list_options(name) if recorded.get(option, "starts") in ("starts", "0")]
        started.update(COMMANDS[name].split(), (f"--{option.partition('=')[0]}" for option in options))
    assert set(list_honoured(HELP_PAGES[page])) - started == set(NEED_OTHER_VALUE.get(page, "").split())


@pytest.mark.parametrize(
    ("name", "option"),
    [
        *((f"quote {program}", "fetch") for program in ("script", "module", "container", "onnx", "sold function")),
        *((f"{verb} task", "epsilon=64") for verb in ("run", "submit", "quote")),
        ("run task", "withhold=a.txt"),
        ("submit task", "array-seconds=20"),
    ],
)
def test_the_outcomes_that_depend_on_the_order_of_checks(name: str, option: str, tmp_path: Path) -> None:
    with native_visible("python"), stopping_before_jobs(tmp_path):
        assert try_option(tmp_path, name, option) == read_outcomes(name).get(option, "starts")
