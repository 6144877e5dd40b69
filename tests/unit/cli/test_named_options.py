"""The short way of reading `quorate run` gives the arguments that the whole command would."""

from __future__ import annotations

import dataclasses
import inspect
import shlex

import pytest
from cyclopts import CycloptsError

from quorate.cli.command_tree import app
from quorate.cli.jobs.run import run
from quorate.cli.named_options import bind_named_options
from quorate.cli.options.usage_errors import WrongUsage
from quorate.errors import QuorateError

pytestmark = pytest.mark.slow


def read_whole(words: list[str]) -> tuple[object, object]:
    _, bound, _ = app.parse_args(["run", *words], exit_on_error=False, print_error=False)
    bound.apply_defaults()
    return bound.args, bound.kwargs


def read_named(words: list[str]) -> tuple[object, object] | None:
    call = bind_named_options(run, words)
    return call and (call.args, call.keywords)


@pytest.mark.parametrize(
    "line",
    [
        "job.py",
        "~/job.py first --file ~/a.csv --file=b=~/c.csv second --json --here --key k --out=~/results",
        "--cores 2 --bundle study.zip --withhold secret.csv -- job.py --help -x --file a",
    ],
)
def test_both_ways_give_the_same_arguments(line: str) -> None:
    assert read_named(shlex.split(line)) == read_whole(shlex.split(line))


def test_each_option_is_read_as_the_whole_command_reads_it() -> None:
    words = ["job.py"]
    for parameter in inspect.signature(run).parameters.values():
        for field in dataclasses.fields(parameter.default) if dataclasses.is_dataclass(parameter.default) else ():
            option = ["--" + field.name.strip("_").replace("_", "-"), *(() if field.default is False else ("2",))]
            words += option if read_named(["job.py", *option]) else ()
    assert len(words) > 100
    assert read_named(words) == read_whole(words)


@pytest.mark.parametrize("line", ["job.py --fiel a", "job.py --cores many", "job.py --file", "job.py --key a --key b"])
def test_a_mistake_is_left_to_the_whole_command(line: str) -> None:
    assert read_named(line.split()) is None
    with pytest.raises((CycloptsError, WrongUsage, QuorateError)):
        read_whole(line.split())


@pytest.mark.parametrize("word", ["--help", "--help-all", "-h", "--version"])
def test_help_is_left_to_the_whole_command(word: str) -> None:
    assert read_named(["job.py", word]) is None
