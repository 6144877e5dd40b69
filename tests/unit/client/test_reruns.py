"""A script that lacks one file after another is not run without end."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorate.client.local.missing_file_reruns import FREE_RUNS_MAX, RunAllowance
from quorate.errors import UnsentFiles
from quorate.scripts.request import RunRequest

FILES = ["own.csv", "pages/1.txt", "pages/2.txt", "top.txt"]
REQUEST = RunRequest(program="walk.py", files=FILES, needed="send", command_with=" ".join)


@pytest.mark.parametrize(("readers", "runs"), [("Providers", 3), ("", FREE_RUNS_MAX)])
def test_the_last_run_ends_with_the_command_to_type(readers: str, runs: int) -> None:
    reruns, request = RunAllowance(None, ["own.csv"], []), replace(REQUEST, readers=readers)
    assert [reruns.next_budget(request) for _ in range(runs - 1)] == [None] * (runs - 1)
    with pytest.raises(UnsentFiles) as raised:
        reruns.next_budget(request)
    assert raised.value.fix.endswith("type: --dir pages --file top.txt")


def test_one_budget_covers_all_runs() -> None:
    reruns = RunAllowance(50_000, [], [], [20_000])
    assert (reruns.next_budget(REQUEST), reruns.cost_line()) == (30_000, "")
    reruns.paid_micro.append(30_000)
    assert reruns.cost_line() == "0.05 credits for all 2 runs"
    with pytest.raises(UnsentFiles, match="no budget"):
        reruns.next_budget(REQUEST)


def test_a_run_that_is_not_paid_yet_may_take_the_whole_budget() -> None:
    with pytest.raises(UnsentFiles) as raised:
        RunAllowance(50_000, [], [], [None]).next_budget(replace(REQUEST, command_with=None))
    assert raised.value.fix.endswith("dirs=['pages'], files=['own.csv', 'top.txt']")
