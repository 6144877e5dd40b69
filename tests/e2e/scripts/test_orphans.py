"""A script that leaves a process at work has lost its output. One that leaves an idle helper has lost nothing."""

from __future__ import annotations

import pytest
from tests.support.programs.scripts import run_script, write

from quorate.client.results.run_entries import list_lost
from quorate.client.results.tree_entries import RUNNING_PROCESS

pytestmark = pytest.mark.slow

SERVER = "import socket; server = socket.socket(socket.AF_UNIX); server.bind('/tmp/.s'); server.listen()\n"


@pytest.mark.parametrize(
    ("sources", "lost"),
    [
        (["import time; time.sleep(60); open('late.txt', 'w')"], [RUNNING_PROCESS]),
        ([SERVER + "while True: pass"], []),
        ([SERVER + "server.accept()"], []),
    ],
    ids=["sleeper", "busy server", "idle server"],
)
def test_only_a_process_that_may_still_write_is_a_loss(sources, lost):
    starts = "".join(f"subprocess.Popen([sys.executable, '-c', {source!r}])\n" for source in sources)
    write({"job.py": f"import multiprocessing as m, subprocess, sys\nm.get_context('spawn').Lock()\n{starts}"})
    element, log = run_script("job.py", "native")
    assert (element.status, log, list_lost(element)) == ("success", "", lost)
