"""Starts `quorate dashboard` as a user does, and reads its pages without a browser."""

from __future__ import annotations

import contextlib
import html
import os
import pty
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx2

PATIENCE_S = 120


class Dashboard:
    """`http` is signed in. `code` is the one that it has used."""

    def __init__(self, process: subprocess.Popen[str], keyboard: int) -> None:
        self._process, self._keyboard = process, keyboard
        self.url, self.code = self._address().split("/#")
        self.http = httpx2.Client(
            base_url=self.url, timeout=PATIENCE_S, trust_env=False, headers={"connection": "close"}
        )
        self.entered = self.http.post("/enter", headers={"quorate-code": self.code}).raise_for_status()
        self.http.headers["quorate-form"] = self.entered.text

    def _address(self) -> str:
        assert self._process.stdout
        return self._process.stdout.readline().split()[0]

    def new_address(self) -> str:
        os.write(self._keyboard, b"\n")
        return self._address()

    def read(self, path: str, card: str = "") -> str:
        return words(self.http.get(path).text, card)

    def press(self, path: str, **fields: Any) -> str:
        return words(self.http.post(path, data=fields).text)


def words(page: str, card: str = "") -> str:
    """What a person reads on a page, or on one of its cards."""
    part = page.split(f'id="{card}"')[1].partition(">")[2].split("</section>")[0] if card else page
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", part)).split())


@contextlib.contextmanager
def dashboard(home: Path) -> Iterator[Dashboard]:
    keyboard, terminal = pty.openpty()
    command = [sys.executable, "-m", "quorate", "--home", str(home), "dashboard", "--port", "0"]
    with subprocess.Popen(command, stdin=terminal, stdout=subprocess.PIPE, text=True) as process:
        try:
            started = Dashboard(process, keyboard)
            with contextlib.closing(started.http):
                yield started
            process.send_signal(signal.SIGINT)
            assert process.wait(PATIENCE_S) == -signal.SIGINT
        finally:
            process.kill()
            os.close(keyboard)
            os.close(terminal)
