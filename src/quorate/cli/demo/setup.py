"""Helpers that all demos share: a temporary home directory and a progress printer."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path

from quorate import errors
from quorate.cli.terminal import foreground, render

FOLDER_BYTES_MAX = 60
"""The longest usable path of the temporary directory. It leaves room for a socket's path, which may have 107 bytes."""


class Narrator:
    """Prints progress, unless the output is JSON."""

    def __init__(self, quiet: bool) -> None:
        self.quiet = quiet

    def step(self, text: str) -> None:
        if not self.quiet:
            render.title(text)

    def line(self, text: str) -> None:
        if not self.quiet:
            render.say(f"   {text}")


@contextlib.contextmanager
def temporary_home() -> Iterator[Path]:
    """Yield a new home with a short path. Stop its processes and remove it afterwards, even on Ctrl-C or SIGTERM."""
    home = Path(tempfile.mkdtemp(prefix="quorate-", dir=_choose_temp_directory()))
    with foreground.interrupt_on_termination(reports_signal=False):
        try:
            yield home
        finally:
            # Ignore Ctrl-C during the cleanup, which takes a second or two.
            previous_handler = signal.signal(signal.SIGINT, signal.SIG_IGN)
            try:
                _remove(home)
            finally:
                signal.signal(signal.SIGINT, previous_handler)


def _remove(home: Path) -> None:
    from quorate.node.deployment import control

    with contextlib.suppress(errors.NoNetwork):
        control.down(home, purge=True)
    shutil.rmtree(home, ignore_errors=True)


def _choose_temp_directory() -> str:
    """Return the system's temporary directory, or /tmp if that path is too long to contain a socket."""
    usual = tempfile.gettempdir()
    return usual if len(os.fsencode(usual)) <= FOLDER_BYTES_MAX else "/tmp"
