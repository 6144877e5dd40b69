"""A plugin of pytest that adds up several runs: the one that ends last prints the sum.

Each run appends one line to the file that QUORATE_TEST_TOTALS names, so runs may go on at the same time.
"""

from __future__ import annotations

import json
import os
import time
from pathlib import Path

import pytest

OUTCOMES = ("passed", "failed", "error", "skipped", "xfailed", "xpassed")
_started = time.monotonic()


def line(totals: dict[str, float]) -> str:
    """`7,812 passed, 1 failed in 640 s`."""
    counts = [f"{int(totals[outcome]):,} {outcome}" for outcome in OUTCOMES if totals.get(outcome)]
    return f"{', '.join(counts) or 'nothing ran'} in {totals['seconds']:.0f} s"


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if hasattr(terminalreporter.config, "workerinput"):
        return  # one of several processes of this run: the one that started it counts for all
    path = Path(os.environ["QUORATE_TEST_TOTALS"])
    own = {outcome: len(terminalreporter.stats.get(outcome, [])) for outcome in OUTCOMES}
    with path.open("a") as file:
        file.write(json.dumps(own | {"started": _started}) + "\n")
    runs = [json.loads(text) for text in path.read_text().splitlines()]
    totals = {outcome: sum(run[outcome] for run in runs) for outcome in OUTCOMES}
    totals["seconds"] = time.monotonic() - min(run["started"] for run in runs)
    if len(runs) == int(os.environ["QUORATE_TEST_RUNS"]):
        terminalreporter.write_line(f"\n{len(runs)} runs together: {line(totals)}")
