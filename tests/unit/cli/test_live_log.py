"""The live log is printed harmlessly and once, and a false one is corrected."""

from __future__ import annotations

import pytest

from quorate.cli.jobs.live_log import LiveLog, sanitize_output
from quorate.client.transport.live_log import Live, LiveText
from quorate.model.units import LOG_BYTES_MAX


def printed(*texts: tuple[int, bytes]) -> tuple[LiveLog, list[str]]:
    lines: list[str] = []
    log = LiveLog(["stderr"], lines.append)
    log.show(Live((), tuple(LiveText("stderr", skipped, data) for skipped, data in texts), ended=False))
    return log, lines


def test_control_characters_are_made_harmless() -> None:
    assert sanitize_output("\x1b[2Ja\tb\rc\x08\x9b\u202e\r\nü\n".encode()) == "?[2Ja\tb\nc???\nü"


def test_whole_lines_are_printed_once(capsys: pytest.CaptureFixture[str]) -> None:
    log, lines = printed((0, b"one\nf\xc3"), (0, b"\xbcnf\nsi"), (2, b"seven\neig"))
    assert lines == ["one", "fünf", "seven"]
    assert log.rest("stderr", "one\nfünf\nsix\nseven\neight\n".encode()) == b"eight\n"
    assert log.rest("stdout", b"all of it") == b"all of it"
    notes = capsys.readouterr().err
    assert (notes.count("not agreed yet"), notes.count("omitted"), notes.count("false")) == (1, 1, 0)


@pytest.mark.parametrize("agreed", [b"sum: 8\n", b""])
def test_a_false_live_log_is_corrected(agreed: bytes, capsys: pytest.CaptureFixture[str]) -> None:
    log, _ = printed((0, b"sum: 7\n"))
    assert log.rest("stderr", agreed) == agreed
    said = capsys.readouterr().err
    assert "was false" in said
    assert ("reached a limit" in said) == (not agreed), "honest providers keep no output that is too long"


def test_a_log_beyond_the_agreed_part_is_not_called_false(capsys: pytest.CaptureFixture[str]) -> None:
    whole = b"".join(b"line %d\n" % number for number in range(10_000))
    log, _ = printed((0, whole))
    assert log.rest("stderr", whole[:LOG_BYTES_MAX]) == b""
    assert log.rest("stderr", (whole + b"the end\n")[-LOG_BYTES_MAX:]) == b"the end\n"
    assert "false" not in capsys.readouterr().err
