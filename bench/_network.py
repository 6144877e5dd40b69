"""A local network of real processes, and what they use: processor time, commits and memory."""

from __future__ import annotations

import contextlib
import os
import struct
import tempfile
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

from _measure import (
    BUILD,
)

from quorate.home.processes import recorded
from quorate.node.deployment import control, localnet
from quorate.node.deployment.configs import AS_BEFORE, Switches

WAL_CHANGES_AT = 8


class Network:
    """A running network and its processes by name."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.pids = {process.name: process.pid for process in recorded(home)}

    def cpu_s(self, prefix: str = "") -> float:
        """Processor time of the processes whose names begin so, with their workers."""
        tops = [pid for name, pid in self.pids.items() if name.startswith(prefix)]
        return sum(processor_s(pid) for top in tops for pid in (top, *descendants(top)))

    def memory_mib(self, name: str) -> float:
        """Proportional set size of a process with its workers."""
        top = self.pids[name]
        return sum(map(control.memory_kib, (top, *descendants(top)))) / 1024

    def commits(self) -> int:
        return sum(map(commits_of, self.home.glob("*/store.db")))


@contextlib.contextmanager
def network(providers: int, switches: Switches = AS_BEFORE, *, copies: bool = False) -> Iterator[Network]:
    """Starts one and, whatever happens, stops it and removes its keys and stores."""
    BUILD.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=BUILD, prefix="n", ignore_cleanup_errors=True) as folder:
        home = Path(folder) / "home"
        try:
            with patch.dict(os.environ, QUORATE_LOCAL_COPIES=str(int(copies))):
                localnet.up(home, nodes=providers, switches=switches)
            yield Network(home)
        finally:
            control.down(home, purge=True)


def commits_of(store: Path) -> int:
    """The index of SQLite's write-ahead log counts transactions (sqlite.org/walformat.html, iChange)."""
    try:
        return int(struct.unpack_from("=I", Path(f"{store}-shm").read_bytes(), WAL_CHANGES_AT)[0])
    except (OSError, struct.error):
        return 0


def processor_s(pid: int) -> float:
    """What a process has used, with its children that have ended (proc(5): utime, stime, cutime and cstime)."""
    with contextlib.suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
    return 0.0


def descendants(pid: int) -> list[int]:
    """The processes that `pid` started, and those they started (proc(5), children of each thread)."""
    found = []
    with contextlib.suppress(OSError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            for child in (task / "children").read_text().split():
                found += [int(child), *descendants(int(child))]
    return found
