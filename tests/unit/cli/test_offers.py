"""An offer is made only to somebody at a terminal, and never stops the command."""

import contextlib
import os
import threading

import pytest

from quorate.cli.terminal import confirmation


@pytest.fixture(autouse=True)
def no_options(monkeypatch):
    monkeypatch.setattr(confirmation, "typed", [])


@contextlib.contextmanager
def open_terminal(streams=(0, 1, 2)):
    """Connect these standard streams to a new terminal, and yield the user's side of it."""
    user, terminal = os.openpty()
    with contextlib.ExitStack() as stack:
        stack.callback(os.close, user)
        stack.callback(os.close, terminal)
        for stream in streams:
            saved = os.dup(stream)
            stack.callback(os.close, saved)
            stack.callback(os.dup2, saved, stream)
            os.dup2(terminal, stream)
        yield user


@pytest.mark.parametrize(
    ("keys", "answer"), [(b"Y\n", True), (b"n\n", False), (b"\n", False), (b"\x04", None), (b"ls\n", None)]
)
def test_only_yes_accepts_and_the_end_of_input_is_no_interruption(keys, answer):
    def reply():
        os.read(user, 4096)
        os.write(user, keys)

    with open_terminal() as user:
        typist = threading.Thread(target=reply)
        typist.start()
        assert confirmation.offerer()("Run it?") is answer
        typist.join()


def test_an_offer_lapses(monkeypatch):
    monkeypatch.setattr(confirmation, "OFFER_WAIT_S", 0.01)
    with open_terminal() as user:
        assert confirmation.offerer()("Run it?") is None
        assert os.read(user, 4096).startswith(b"Run it? [y/N, no after ")


def test_input_that_was_typed_ahead_is_left_alone():
    with open_terminal() as user:
        os.write(user, b"y\n")
        os.read(user, 4096)  # The echo shows that the line has arrived.
        assert confirmation.offerer()("Run it?") is None
        assert os.read(0, 4096) == b"y\n"


def test_a_background_job_makes_no_offer(monkeypatch):
    monkeypatch.setattr(os, "tcgetpgrp", lambda fd: os.getpgrp() + 1)
    with open_terminal() as user:
        assert confirmation.offerer()("Run it?") is None
        os.write(2, b"next")
        assert os.read(user, 4096) == b"next"


@pytest.mark.parametrize("streams", [(0, 1), (0, 2), (1, 2)])
def test_there_is_no_offer_if_a_stream_is_redirected(monkeypatch, streams):
    monkeypatch.setattr(os, "isatty", streams.__contains__)
    assert confirmation.offerer() is None
