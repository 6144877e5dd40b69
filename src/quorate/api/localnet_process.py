"""Starts all processes of a local network, and then becomes their supervisor: `python -m quorate.api.localnet_process
HOME`.

Loading the code is most of what a start costs. So it is loaded once, and each process is a fork. No key is
read and no thread is started before the forks. After any trouble here, the supervisor starts each process alone.
"""

from __future__ import annotations

import gc
import os
import signal
import sys
import traceback
from collections.abc import Callable
from importlib import import_module
from pathlib import Path

from quorate.home.processes import SUPERVISOR_ENTRY, Process, mark_started, move_in, record, recorded
from quorate.node.deployment.supervisor import obey_signals

LATE_IMPORTS = ("cryptography.hazmat.backends.openssl.backend", "quorate.enclave.launcher")


def _loaded() -> Callable[[], object]:
    """The `main` of a process."""
    from quorate.api import node_process
    from quorate.crypto import ristretto

    for name in LATE_IMPORTS:
        import_module(name)
    ristretto.library()
    gc.freeze()  # a search for garbage among the inherited objects would copy every page
    return node_process.main


def _fork_all(home: Path) -> Path | None:
    """Returns in each fork with its folder, and here with None. Forks that cannot be recorded are killed, because
    `down` would not find them."""
    started: list[Process] = []
    try:
        for one in recorded(home):
            if not (pid := os.fork()):
                return home / one.name
            started.append(mark_started(one, pid))
        if started:
            record(home, started)
    except OSError:
        for one in started:
            os.kill(one.pid, signal.SIGKILL)
            os.waitpid(one.pid, 0)
        raise
    return None


def main() -> None:
    gc.disable()  # as in `node_process.py`
    obey_signals()
    home, folder = Path(sys.argv[1]), None
    try:
        run = _loaded()
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})  # until the supervisor handles it
        folder = _fork_all(home)
    except Exception:
        traceback.print_exc()
    if folder is None:  # the forks stay children of this process, and the supervisor needs none of their code
        os.execv(sys.executable, [sys.executable, *SUPERVISOR_ENTRY, str(home)])
    move_in(folder)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
    sys.argv[1] = str(folder / "config.json")
    run()


if __name__ == "__main__":
    main()
