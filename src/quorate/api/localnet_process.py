"""Starts a local network's processes, and then becomes their supervisor: `python -m quorate.api.localnet_process HOME`.

Imports dominate the startup time, so they are done once, and each process is a fork. No key is read and no thread is
started before the forks. After any error here, the supervisor starts each process separately.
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

from quorate.home.processes import SUPERVISOR_ENTRY, Process, mark_started, record, recorded, set_up_forked_process
from quorate.node.deployment.supervisor import reset_signals

LATE_IMPORTS = ("cryptography.hazmat.backends.openssl.backend", "quorate.enclave.launcher")


def _preload() -> Callable[[], object]:
    """Import everything that a node process needs, and return its `main`."""
    from quorate.api import node_process
    from quorate.crypto import ristretto

    for name in LATE_IMPORTS:
        import_module(name)
    ristretto.library()
    gc.freeze()  # otherwise garbage collection would copy every inherited page
    return node_process.main


def _fork_all(home: Path) -> Path | None:
    """Fork the nodes. Return the node's directory in each child, and None in the parent. If the process ids cannot be
    recorded, the children are killed, because `quorate down` could not find them."""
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
    gc.disable()  # garbage collection would only slow down the imports
    reset_signals()
    home, folder = Path(sys.argv[1]), None
    try:
        run = _preload()
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})  # until the supervisor handles it
        folder = _fork_all(home)
    except Exception:
        traceback.print_exc()
    if folder is None:  # the forks stay children of this process, and the supervisor needs none of their code
        os.execv(sys.executable, [sys.executable, *SUPERVISOR_ENTRY, str(home)])
    set_up_forked_process(folder)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
    sys.argv[1] = str(folder / "config.json")
    run()


if __name__ == "__main__":
    main()
