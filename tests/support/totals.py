"""A plugin of pytest that reports the counts of a run to `scripts/run_tests.py`, which adds up several runs.

Each run appends one line to the file that QUORATE_TEST_TOTALS names, so runs may go on at the same time.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest

OUTCOMES = ("passed", "failed", "error", "skipped", "xfailed", "xpassed")
LOST_WORKER = pytest.StashKey[bool]()


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any, error: object) -> None:
    if error:
        node.config.stash[LOST_WORKER] = True


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Name a failure at once, since pytest explains it only when the run ends, which may be an hour later."""
    if report.failed and "PYTEST_XDIST_WORKER" not in os.environ:
        cause = getattr(report.longrepr, "reprcrash", report.longrepr)
        print(f"\nfailure in {report.nodeid}: {str(cause)[:500]}", flush=True)


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Another run may have all the selected tests of these files. But xdist also reports that there are no tests if its
    workers died while they collected."""
    if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and LOST_WORKER not in session.config.stash:
        session.exitstatus = pytest.ExitCode.OK


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if hasattr(terminalreporter.config, "workerinput"):
        return  # one of several processes of this run: the one that started it counts for all
    counts = {outcome: len(terminalreporter.stats.get(outcome, [])) for outcome in OUTCOMES}
    with Path(os.environ["QUORATE_TEST_TOTALS"]).open("a") as file:
        file.write(json.dumps(counts) + "\n")
