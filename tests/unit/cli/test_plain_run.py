"""The short cut of `quorate run` reads its words as cyclopts does."""

from __future__ import annotations

import inspect
import shlex

import pytest

from quorate.cli.command_tree import app
from quorate.cli.plain_run import plain_run


@pytest.mark.parametrize(
    "line",
    [
        "run",
        "run a.py --file a.csv --file b=../b.csv --dir . --data set --env 'A=1, 2'",
        "run --json a.wasm one --file a two --here true",
        "run --file none --dir null --env 1 None",
        "run --file a.csv -- a.py --file b --help -h --json '' '[1]' '{}' -- x",
        "run a.wasm --",
        "run -- '[\"a\"]'",
    ],
)
def test_it_makes_the_call_that_cyclopts_makes(line: str) -> None:
    call = plain_run(shlex.split(line))
    command, theirs, _ = app.parse_args(shlex.split(line))
    ours = inspect.signature(command).bind(*call.args, **call.keywords)
    ours.apply_defaults()
    theirs.apply_defaults()
    assert (call.func, ours) == (command, theirs)


@pytest.mark.parametrize(
    "rest", ["--file", "--file --json", "--file '[1]'", "--file=a", "--json --json", "-h", "--home x", "--hours 2", "-"]
)
def test_all_else_is_left_to_cyclopts(rest: str) -> None:
    assert plain_run(["run", "a.py", *shlex.split(rest)]) is None
