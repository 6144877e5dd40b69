"""Package lists are fetched in threads, and each of them may be the first to look for uv."""

import subprocess
import sys

import pytest

PROGRAM = """
import sysconfig, time
from concurrent.futures import ThreadPoolExecutor
load = sysconfig._init_posix
sysconfig._init_posix = lambda table: (time.sleep(0.2), load(table))
import quorate.environments.projects.uv_settings
from uv import find_uv_bin
list(ThreadPoolExecutor(2).map(lambda _: find_uv_bin(), range(2)))
"""


@pytest.mark.slow
def test_two_threads_find_uv_at_once():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
