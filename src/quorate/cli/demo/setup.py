"""What every demonstration needs: a folder that is removed at the end, and a narrator."""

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
"""A socket's path has at most 107 bytes. This leaves room for the demo's own folder and the socket in it."""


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
    """A new folder with a short path. At the end, also after Ctrl-C or SIGTERM, its processes are stopped and it is
    removed."""
    home = Path(tempfile.mkdtemp(prefix="quorate-", dir=_short_folder()))
    with foreground.interrupt_on_termination(reports_signal=False):
        try:
            yield home
        finally:
            # Signals do not interrupt the clean-up, which takes a second or two.
            ignored = signal.signal(signal.SIGINT, signal.SIG_IGN)
            try:
                _remove(home)
            finally:
                signal.signal(signal.SIGINT, ignored)


def _remove(home: Path) -> None:
    from quorate.node.deployment import control

    with contextlib.suppress(errors.NoNetwork):
        control.down(home, purge=True)
    shutil.rmtree(home, ignore_errors=True)


def _short_folder() -> str:
    """The folder for temporary files, or /tmp if that folder's name is too long for the path of a socket."""
    usual = tempfile.gettempdir()
    return usual if len(os.fsencode(usual)) <= FOLDER_BYTES_MAX else "/tmp"
