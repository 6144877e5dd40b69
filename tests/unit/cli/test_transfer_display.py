"""The progress of a transfer has bytes, rate and estimate, and appears only on a terminal."""

from __future__ import annotations

import pytest

from quorate.cli.terminal.transfer_display import CLEAR_LINE, TransferDisplay, TransferMeter

MB = 10**6


def test_the_rate_leaves_out_what_a_resumed_transfer_already_had() -> None:
    now_s = [0.0]
    meter = TransferMeter(lambda: now_s[0])
    assert meter.describe("sending", 500 * MB, 900 * MB) == "sending  500 MB of 900 MB"
    now_s[0] = 2.0
    assert meter.describe("sending", 600 * MB, 900 * MB) == "sending  600 MB of 900 MB, 50 MB/s, about 6.0 s left"


@pytest.mark.parametrize(("is_terminal", "json"), [(True, False), (True, True), (False, False)])
def test_only_a_terminal_shows_it_and_nothing_stays(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, is_terminal: bool, json: bool
) -> None:
    monkeypatch.setattr("quorate.cli.terminal.render.wants_motion", lambda stream: is_terminal)
    with TransferDisplay(json=json) as display:
        display("sending", MB, 2 * MB)
    shown = f"{CLEAR_LINE}sending  1 MB of 2 MB{CLEAR_LINE}" if is_terminal and not json else ""
    assert capsys.readouterr() == ("", shown)
