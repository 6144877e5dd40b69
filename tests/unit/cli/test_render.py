"""What a program or a provider wrote cannot steer the user's terminal."""

from __future__ import annotations

import os
import tty
from contextlib import redirect_stderr, redirect_stdout

import pytest

from quorate.cli.terminal import render

HOSTILE = "\x1b]52;c;cm0=\x07\x9b2J\x1b[31mrot\tü"


@pytest.mark.parametrize("write", [render.say, render.note, lambda text: render.say_bytes(text.encode())])
def test_a_terminal_gets_colours_but_no_other_order_and_a_pipe_gets_everything(write, capsys) -> None:
    ours, theirs = os.openpty()
    tty.setraw(theirs)
    with open(ours, "rb") as screen, open(theirs, "w", encoding="utf-8") as terminal:
        with redirect_stdout(terminal), redirect_stderr(terminal):
            write(HOSTILE)
        assert screen.readline().decode() == "?]52;c;cm0=??2J\x1b[31mrot\tü\x1b[0m\n"
    write(HOSTILE)
    assert HOSTILE in "".join(capsys.readouterr())


def test_a_table_passes_no_order_of_a_provider_to_the_terminal(capsys) -> None:
    render.say_table(("stated region",), [(HOSTILE,)])
    assert "?]52;c;cm0=??2J?[31mrot" in capsys.readouterr().out
