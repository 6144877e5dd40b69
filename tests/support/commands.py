"""The command line as a user meets it: a process of its own, and what a refusal must look like."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from quorate.api import error_codes


def quorate(home: Path, *arguments: str, timeout_s: float = 60) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "quorate", *arguments]
    env = {**os.environ, "QUORATE_HOME": str(home)}
    return subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, env=env)


def is_refused(done: subprocess.CompletedProcess[str], name: str, *words: str) -> None:
    """One plain line with these words, nothing on standard output, and the exit code of that error."""
    kind = next(kind for kind in error_codes.TABLE if kind.__name__ == name)
    assert done.returncode == error_codes.TABLE[kind].exit_code, done
    assert done.stdout == ""
    last = done.stderr.splitlines()[-1]
    assert last.startswith("quorate: error: "), done.stderr
    assert "Traceback" not in done.stderr
    for word in words:
        assert word in last, last
