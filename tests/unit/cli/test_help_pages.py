"""`--help` fits on a screen for every command, and `--help-all` leaves nothing out."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from cyclopts import App
from tests.support.repository import ROOT
from tests.support.terminal import Cli, cli_for

from quorate.cli.command_tree import app
from quorate.cli.help_layout import COMMON_COMMANDS, COMMON_OPTIONS
from quorate.cli.jobs.script_arguments import split_arguments

pytestmark = pytest.mark.slow


LINES_MAX = 60
COLUMNS = 80


def walk(command: App, path: str = "") -> Iterator[tuple[str, App]]:
    yield path, command
    for name in command:
        if not name.startswith("-") and name != "compute":
            yield from walk(command[name], f"{path} {name}".strip())


COMMANDS = dict(walk(app))


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Cli:
    monkeypatch.setenv("COLUMNS", str(COLUMNS))
    monkeypatch.chdir(tmp_path)
    return cli_for(capfd, monkeypatch, tmp_path / "home")


def test_the_help_of_every_command_fits_on_a_screen_and_points_to_the_rest(run: Cli) -> None:
    too_long = {}
    for path in COMMANDS:
        done = run(*path.split(), "--help")
        lines = done.out.splitlines()
        assert (done.code, done.err) == (0, ""), path
        assert max(map(len, lines)) <= COLUMNS, path
        assert lines[-1].endswith(" ".join(("quorate", *path.split(), "--help-all")))
        assert "\nExample:\n  quorate " in done.out.partition("╭─")[0], path
        if len(lines) > LINES_MAX:
            too_long[path] = len(lines)
    assert too_long == {}, "choose their common options in cli/help_layout.py or cli/products.py"


@pytest.mark.parametrize(
    "paths",
    [
        pytest.param(list(COMMON_OPTIONS), id="long commands"),
        pytest.param([path for path in COMMANDS if path not in COMMON_OPTIONS], id="others", marks=pytest.mark.slow),
    ],
)
def test_no_option_is_missing_from_help_all(run: Cli, paths: list[str]) -> None:
    for path in paths:
        command = COMMANDS[path]
        if command.default_command is None:
            continue
        page = run(*path.split(), "--help-all").out
        labels = " ".join(re.findall(r"(?m)^│ (?:\*  |   )?([-A-Z]\S*(?: \S+)*)", page)).split()
        arguments = [argument for argument in command.assemble_argument_collection() if not argument.children]
        options = [argument.name for argument in arguments if argument.parse and argument.name.startswith("--")]
        assert [option for option in options if option not in labels] == [], path
        assert "\nExit codes:\n" in page


def test_common_options_are_chosen_only_for_commands_that_exist() -> None:
    assert COMMON_OPTIONS.keys() <= COMMANDS.keys()


def test_the_first_page_describes_the_common_commands_and_names_the_others(run: Cli) -> None:
    described, _, named = run("--help").out.partition("Other commands")
    assert tuple(re.findall(r"(?m)^│ (\w+)", described)) == COMMON_COMMANDS
    others = {path for path in COMMANDS if path and " " not in path} - set(COMMON_COMMANDS)
    assert others <= set(re.findall(r"\w+", named))


@pytest.mark.parametrize("line", ["run job.py --help-all", "--home . run --help-all", "run --help --help-all"])
def test_help_all_is_understood_wherever_help_is(run: Cli, line: str) -> None:
    Path("job.py").write_text("print(1)\n")
    assert run(*line.split()).out == run("run", "--help-all").out


def test_help_all_does_not_change_the_next_help(run: Cli) -> None:
    assert "--fetch-private" in run("run", "--help-all").out
    assert "--fetch-private" not in run("run", "--help").out


@pytest.mark.parametrize("flag", ["--help", "--help-all"])
def test_a_help_flag_after_two_hyphens_is_the_scripts(run: Cli, flag: str) -> None:
    assert split_arguments(["run", "job.py", "--json", "--", flag])[-3:] == ["--", "job.py", flag]
    done = run("run", "--here", "absent.py", "--", flag)
    assert (done.out, "absent.py" in done.err) == ("", True)


def test_nat_is_named_as_a_reason_for_hubs_where_a_network_is_created(run: Cli) -> None:
    options = re.split(r"(?m)^│ (?=--)", run("network", "create", "--help").out)
    (hubs,) = [option for option in options if option.startswith("--hubs")]
    assert "NAT" in hubs
    tutorial = (ROOT / "docs/guides/start/four-machines.md").read_text(encoding="utf-8")
    *before_each_creation, _ = tutorial.split("$ quorate network create")
    assert [bool(re.search(r"(?s)`--hubs`.*\bNAT\b", text)) for text in before_each_creation] == [True, True]
