"""Gives each run a control group, if the operator has delegated one (`admin-guide/cgroup-v2.rst` of Linux).

The supervisor's polls still decide, so that members with and without a group agree. The group lies a little above the
limits. It stops what grows between two polls, and it counts the kernel's own memory.
"""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

from quorate.errors import UnsupportedMachine
from quorate.execute.engine import OUTPUT_BYTES_MAX
from quorate.execute.sandbox.command import JailCommand
from quorate.model.units import MIB
from quorate.model.workspace import files_bytes

VARIABLE = "QUORATE_CGROUP"
DELEGATED = "delegated"
"""The operator's word that the group in which the node starts is the node's own."""
TREE = Path("/sys/fs/cgroup")
LEAF = "quorate-node"
SUPERVISOR_BYTES = 128 * MIB
SUPERVISOR_PROCESSES = 8
COPIES = 4
"""How often a supervisor may hold the input and the result."""
MOVES_MAX = 10


def delegated_group() -> Path | None:
    """The group below which runs get theirs. Raises UnsupportedMachine or OSError if it was promised and is unfit."""
    if os.environ.get(VARIABLE) != DELEGATED:
        return None
    own = TREE / Path("/proc/self/cgroup").read_text().rpartition("::/")[2].strip()
    return prepared(own.parent if own.name == LEAF else own)


def prepared(group: Path) -> Path:
    """Moves the node's processes into a leaf: a group that has processes cannot hand controllers on."""
    if not (group / "memory.max").exists() or not (group / "pids.max").exists():
        fix = "start the node in a unit with Delegate=memory pids, on a system with cgroup v2"
        raise UnsupportedMachine(f"{group} lacks the controllers memory and pids", field=VARIABLE, fix=fix)
    (group / LEAF).mkdir(exist_ok=True)
    for _ in range(MOVES_MAX):  # a process may fork before it is moved
        for pid in (group / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (group / LEAF / "cgroup.procs").write_text(pid)
    (group / "cgroup.subtree_control").write_text("+memory +pids")
    return group


@contextlib.contextmanager
def run_group(parent: Path, command: JailCommand) -> Iterator[Path]:
    carried = len(command.stdin) + files_bytes(command.files) + min(command.limits.output_bytes, OUTPUT_BYTES_MAX)
    group = Path(tempfile.mkdtemp(prefix="run-", dir=parent))
    try:
        (group / "memory.max").write_text(str(command.limits.memory_bytes + SUPERVISOR_BYTES + COPIES * carried))
        (group / "memory.oom.group").write_text("1")
        (group / "pids.max").write_text(str(command.processes_max + SUPERVISOR_PROCESSES))
        if (group / "memory.swap.max").exists():
            (group / "memory.swap.max").write_text("0")
        yield group
    finally:
        # A group is busy until its last process is gone. The mode marks it, so that a later run removes it.
        group.chmod(0o500)
        for other in parent.glob("run-*"):
            with contextlib.suppress(OSError):
                if other.stat().st_mode & 0o777 == 0o500:
                    other.rmdir()


def ran_out_of_memory(group: Path) -> bool:
    """At its own limit. If the whole machine is short of memory, that is no outcome of the job."""
    return _counter(group / "memory.events", "oom") > 0


def cpu_ms(group: Path) -> int:
    return _counter(group / "cpu.stat", "usage_usec") // 1000


def _counter(file: Path, name: str) -> int:
    words = file.read_text().split()
    return int(words[words.index(name) + 1])
