"""A provider that keeps a snapshot of its memory from the end of each run, for tests that search it for plaintext.

    python snapshot_provider.py FOLDER/config.json

A search after the job would only see freed memory, which may have been reused by then. So this provider forks while
the run still holds everything that it has read and made, and the fork does nothing but keep that memory.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from quorate.api import node_process
from quorate.jobs.member import lease
from quorate.node.roles.provider import runs

ENTRY = (str(Path(__file__)),)
SNAPSHOTS = "snapshots"
"""While this folder exists in the network's home, each snapshot leaves an empty file there, named by its process id."""
LIFETIME_S = 900
"""A snapshot ends by itself after the time limit of a test, in case that the test was killed."""


@contextlib.contextmanager
def taking_snapshots(home: Path) -> Iterator[Path]:
    """A provider takes its snapshot before it votes, so a job with a result has one from each member that agreed."""
    folder = home / SNAPSHOTS
    folder.mkdir()
    try:
        yield folder
    finally:
        closed = folder.rename(home / f"{SNAPSHOTS}.{os.urandom(8).hex()}")
        for pid in snapshots_in(closed):
            os.kill(pid, signal.SIGKILL)


def snapshots_in(folder: Path) -> list[int]:
    return [int(path.name) for path in folder.iterdir()]


def _take_snapshot(folder: Path) -> None:
    if not (pid := os.fork()):
        os.closerange(0, os.sysconf("SC_OPEN_MAX"))  # it must keep no socket, pipe or lock of the provider open
        signal.alarm(LIFETIME_S)
        signal.pause()
        os._exit(0)
    threading.Thread(target=os.waitpid, args=(pid, 0), daemon=True).start()
    try:
        (folder / str(pid)).touch()
    except FileNotFoundError:  # this member was slower than the majority, and the test has finished its search
        os.kill(pid, signal.SIGKILL)


def main(config: Path) -> None:
    folder, make_ended = config.parent.parent / SNAPSHOTS, runs.Ended

    def end_with_snapshot(event: Any, *rest: Any) -> runs.Ended:
        if isinstance(event, lease.Ran) and folder.exists():
            _take_snapshot(folder)
        return make_ended(event, *rest)

    runs.Ended = end_with_snapshot  # type: ignore[misc,assignment]
    node_process.main()


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
