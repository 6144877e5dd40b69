"""Runs the `quorate` commands of a demo as subprocesses, and prints their output."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

from quorate import errors
from quorate.cli.demo.setup import Narrator

QUORATE = (sys.executable, "-m", "quorate")
PREFACE = ("sealed ", "public ", "price ")
"""Prefixes of the lines that `quorate run` prints before every job. The demo hides these lines by default."""
COMMAND_S_MAX = 90


class Prompt:
    """Runs `quorate` commands in the demo's directory. `typed` records each displayed command and its output."""

    def __init__(self, home: Path, narrator: Narrator) -> None:
        self.home, self.narrator = home, narrator
        self.typed: list[dict[str, str]] = []
        self.folder = home / "desk"
        self.folder.mkdir()
        inherited = {name: value for name, value in os.environ.items() if name != "QUORATE_AS"}
        self.environment = inherited | {"QUORATE_HOME": str(home)}

    def show(self, command: str, *, expect: str = "", without: tuple[str, ...] = PREFACE) -> None:
        """Run a command, and print it and its output, except for lines that start with a prefix in `without`."""
        self.narrator.line(f"$ quorate {command}")
        output = self.quietly(command)
        self.typed.append({"command": f"quorate {command}", "output": output})
        for line in output.splitlines():
            if line and not line.startswith(without):
                self.narrator.line(f"  {line}")
        if expect not in output:
            raise errors.WorldError(
                f"the output of quorate {command} did not contain {expect!r}", field="demo", fix="report this as a bug"
            )

    def quietly(self, command: str) -> str:
        """Run a command and return its output without printing it. Raise WorldError if it fails or times out."""
        try:
            done = subprocess.run(
                [*QUORATE, *shlex.split(command)],
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=COMMAND_S_MAX,
            )
        except subprocess.TimeoutExpired:
            message = f"quorate {command} timed out after {COMMAND_S_MAX} s"
            raise errors.WorldError(message, field="demo", fix="try again when the machine is less busy") from None
        if done.returncode:
            last = done.stdout.strip().rpartition("\n")[2].removeprefix("quorate: error: ")
            raise errors.WorldError(f"quorate {command} failed: {last}", field="demo")
        return done.stdout

    def asked(self, command: str) -> Any:
        """Run `command` with --json without showing it, and return the parsed output."""
        return json.loads(self.quietly(f"{command} --json"))
