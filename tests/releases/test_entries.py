"""Running nodes, supervisors and systemd units start processes by the module names of their own release."""

import runpy
import sys
from unittest.mock import patch

import pytest

from quorate.execute.warm_workers import native_templates
from quorate.home import agents, processes

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("released", "today"),
    [
        ("quorate.doors.process", processes.ENTRY[-1]),
        ("quorate.agent.process", agents.ENTRY[-1]),
        ("quorate.execute.warm_workers.lane_supervisor", native_templates.SUPERVISOR[-1]),
    ],
)
def test_a_released_entry_starts_the_process_of_today(released, today, monkeypatch):
    monkeypatch.delitem(sys.modules, released, raising=False)
    with patch(f"{today}.main") as main:
        runpy.run_module(released, run_name="__main__")
    main.assert_called_once_with()
