"""The home of the demo, without a network in it."""

from __future__ import annotations

import signal

import pytest

from quorate.cli.demo.setup import temporary_home


def test_a_signal_that_ends_the_demo_leaves_nothing() -> None:
    homes = []

    def interrupted() -> None:
        with temporary_home() as home:
            homes.append(home)
            (home / "file").touch()
            signal.raise_signal(signal.SIGHUP)

    with pytest.raises(KeyboardInterrupt):
        interrupted()
    assert not homes[0].exists()


def test_what_nohup_ignores_stays_ignored() -> None:
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with temporary_home() as home:
            signal.raise_signal(signal.SIGHUP)
            assert home.exists()
    finally:
        signal.signal(signal.SIGHUP, before)
