"""A network starts with a clock that is two days ahead. Only its own processes see that clock."""

from __future__ import annotations

import time

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import until
from tests.support.networks.sites import COMMAND_S, answer, homes, unused_address

pytestmark = pytest.mark.slow

AHEAD = """\
import time
true_ns = time.time_ns
time.time_ns = lambda: true_ns() + 2 * 86_400 * 10**9
time.time = lambda: time.time_ns() / 1e9
"""


def test_a_leap_is_confirmed_and_a_ledger_that_is_ahead_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    send = ("account", "send", "1", "--to", "node")
    monkeypatch.setenv("QUORATE_WARM_SECONDS", "0")
    with homes() as folder:
        home = folder / "a"
        answer(home, "network", "create", "--listen", unused_address())
        answer(home, "node", "stop")
        (folder / "sitecustomize.py").write_text(AHEAD)
        with monkeypatch.context() as ahead:
            ahead.setenv("PYTHONPATH", str(folder), prepend=":")
            started = quorate(home, "node", "start", timeout_s=COMMAND_S)
            for done in (started, quorate(home, *send)):
                is_refused(done, "ClockSkew", "has jumped 2 days ahead", "quorate ledger confirm-clock")
            answer(home, "ledger", "confirm-clock")
            # The node hears of the confirmation a moment later. Until then, its status has a failing exit code.
            until(lambda: quorate(home, "node", "status").returncode == 0, 20)
            assert not answer(home, "node", "status")["waits_for"]
            answer(home, *send)
            answer(home, "node", "stop")
        quorate(home, "node", "start", timeout_s=COMMAND_S)  # it may return before the node has heard the ledger
        until(lambda: "the block is dated ahead" in quorate(home, "node", "status").stdout, 20)
        is_refused(quorate(home, "node", "start", timeout_s=COMMAND_S), "ClockSkew", "2 days behind its last block")


def test_the_members_of_a_local_network_do_not_vouch_for_the_clock_that_they_share(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    send = ("account", "send", "1", "--to", "node")
    monkeypatch.setenv("QUORATE_WARM_SECONDS", "0")
    with homes() as folder:
        home = folder / "a"
        answer(home, "localnet", "up", "--nodes", "2")
        answer(home, "localnet", "down")
        (folder / "sitecustomize.py").write_text(AHEAD)
        with monkeypatch.context() as ahead:
            ahead.setenv("PYTHONPATH", str(folder), prepend=":")
            started = quorate(home, "localnet", "up", timeout_s=COMMAND_S)
            time.sleep(5)  # all have greeted each other by then
            for done in (started, quorate(home, *send)):
                is_refused(done, "ClockSkew", "has jumped 2 days ahead", "quorate ledger confirm-clock")
            answer(home, "localnet", "down")
        answer(home, "localnet", "up")
        answer(home, *send)
