"""`make test` gives the same answer in the background, where a shell has what it starts ignore Ctrl-C."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.patience import HUNG_S
from tests.support.repository import ROOT

pytestmark = pytest.mark.slow

INTERRUPTED = """
import signal, subprocess, sys
def test_a_command_can_be_interrupted():
    code = "import os, signal, time; os.kill(os.getpid(), signal.SIGINT); time.sleep(5)"
    assert subprocess.run([sys.executable, "-c", code], stderr=subprocess.DEVNULL).returncode == -signal.SIGINT
"""


def test_commands_under_test_can_be_interrupted_in_the_background(tmp_path: Path) -> None:
    shutil.copy(ROOT / "tests" / "conftest.py", tmp_path)
    (tmp_path / "test_planted.py").write_text(INTERRUPTED)
    (tmp_path / "pytest.ini").write_text("[pytest]\n")
    script = 'trap "" INT; exec "$0" -m pytest -q -p no:cacheprovider'
    done = subprocess.run(
        ["sh", "-c", script, sys.executable],
        cwd=tmp_path,
        env=os.environ,
        capture_output=True,
        text=True,
        timeout=HUNG_S,
    )
    assert done.returncode == 0, done.stdout
