"""Which standard input is meant for the program."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from quorate.cli.terminal import standard_input
from quorate.cli.terminal.standard_input import is_redirected
from quorate.errors import InvalidField


@pytest.fixture(autouse=True)
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(standard_input, "PATIENCE_S", 0.01)


def test_a_file_is_read_and_a_device_is_not() -> None:
    for path, read in ((__file__, True), (os.devnull, False)):
        with Path(path).open("rb") as file:
            assert is_redirected(file.fileno()) is read


def test_a_slow_command_is_waited_for(capfd: pytest.CaptureFixture[str]) -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as slow:
        assert slow.stdout is not None
        assert is_redirected(slow.stdout.fileno())
    assert capfd.readouterr().err.startswith("waiting  for standard input")


def test_an_inherited_pipe_is_taken_only_if_it_has_data(capfd: pytest.CaptureFixture[str]) -> None:
    reader, writer = os.pipe()
    assert not is_redirected(reader)
    assert "none is sent; --input - waits for it" in capfd.readouterr().err
    os.write(writer, b"hello")
    assert is_redirected(reader)
    assert (os.read(reader, 9), capfd.readouterr().err) == (b"hello", "")
    os.close(reader)
    os.close(writer)


def test_input_that_comes_late_is_refused_and_an_idle_or_closed_pipe_is_not() -> None:
    reader, writer = os.pipe()
    standard_input.refuse_unread("it is late", reader)
    os.write(writer, b"hello")
    os.close(writer)
    with pytest.raises(InvalidField, match=r"it is late.*--input -"):
        standard_input.refuse_unread("it is late", reader)
    assert os.read(reader, 9) == b"hello"
    standard_input.refuse_unread("it is late", reader)
    os.close(reader)


def test_only_a_pipe_that_has_not_ended_is_pending() -> None:
    reader, writer = os.pipe()
    assert standard_input.is_pending(reader)
    os.close(writer)
    assert not standard_input.is_pending(reader)
    os.close(reader)
    with Path(os.devnull).open("rb") as file:
        assert not standard_input.is_pending(file.fileno())
