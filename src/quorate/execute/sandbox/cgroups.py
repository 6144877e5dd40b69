"""Gives each run a control group, if the operator has delegated one (`admin-guide/cgroup-v2.rst` of Linux).

The supervisor (the process that starts and watches a jail) still enforces the limits by polling, so that providers with
and without a group get the same result. The group's limits are slightly higher. They stop growth between two polls, and
also count kernel memory.
"""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

from quorate.errors import UnsupportedMachine
from quorate.execute.engine import OUTPUT_BYTES_MAX
from quorate.execute.limits.idle_group import IDLE_GROUP
from quorate.execute.sandbox.command import JailCommand
from quorate.model.runs.workspace import files_bytes
from quorate.model.units import MIB

VARIABLE = "QUORATE_CGROUP"
DELEGATED = "delegated"
"""The value by which the operator confirms that the node may manage the group in which it starts."""
TREE = Path("/sys/fs/cgroup")
LEAF = "quorate-node"  # the child cgroup into which the group's own processes are moved
SUPERVISOR_BYTES = 128 * MIB
SUPERVISOR_PROCESSES = 8
COPIES = 4
"""How many copies of the input and the result a supervisor may hold."""
MOVES_MAX = 10  # the number of passes that move processes into LEAF


def delegated_group() -> Path | None:
    """Return the control group under which each run gets its own, or None if the operator has delegated none.

    Raises UnsupportedMachine or OSError if the delegated group cannot be used.
    """
    if os.environ.get(VARIABLE) != DELEGATED:
        return None
    if IDLE_GROUP.path is not None:  # the node's children must stay in the low-priority idle group
        return prepare_group(IDLE_GROUP.path)
    own = TREE / Path("/proc/self/cgroup").read_text().rpartition("::/")[2].strip()
    return prepare_group(own.parent if own.name == LEAF else own)


def prepare_group(group: Path) -> Path:
    """Enable the memory and pids controllers for the children of `group`, and return it.

    The node's processes move into a leaf first, because a group that has processes cannot delegate controllers.
    """
    if not (group / "memory.max").exists() or not (group / "pids.max").exists():
        fix = "start the node in a unit with Delegate=memory pids, on a system with cgroup v2"
        raise UnsupportedMachine(
            f"the control group {group} is missing the controllers memory and pids", field=VARIABLE, fix=fix
        )
    (group / LEAF).mkdir(exist_ok=True)
    for _ in range(MOVES_MAX):  # a process may fork before it is moved
        for pid in (group / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                (group / LEAF / "cgroup.procs").write_text(pid)
    (group / "cgroup.subtree_control").write_text("+memory +pids")
    return group


@contextlib.contextmanager
def run_group(parent: Path, command: JailCommand, files_room_bytes: int = 0) -> Iterator[Path]:
    """Create and yield a control group with the limits of one run. It is removed once its processes are gone.

    `parent` is the control group under which it is created, and `command` has the memory and process limits.
    `files_room_bytes` is for files in memory that do not count towards the command's limit.
    """
    carried = len(command.stdin) + files_bytes(command.files) + min(command.limits.output_bytes, OUTPUT_BYTES_MAX)
    group = Path(tempfile.mkdtemp(prefix="run-", dir=parent))
    try:
        memory_bytes = command.limits.memory_bytes + files_room_bytes + SUPERVISOR_BYTES + COPIES * carried
        (group / "memory.max").write_text(str(memory_bytes))
        (group / "memory.oom.group").write_text("1")
        (group / "pids.max").write_text(str(command.processes_max + SUPERVISOR_PROCESSES))
        if (group / "memory.swap.max").exists():
            (group / "memory.swap.max").write_text("0")
        yield group
    finally:
        # A group cannot be removed until its last process is gone. This mode marks it for removal by a later run.
        group.chmod(0o500)
        for other in parent.glob("run-*"):
            with contextlib.suppress(OSError):
                if other.stat().st_mode & 0o777 == 0o500:
                    other.rmdir()


def ran_out_of_memory(group: Path) -> bool:
    """Return whether the group hit its own memory limit. A shortage on the whole machine is not the job's fault."""
    return _read_counter(group / "memory.events", "oom") > 0


def cpu_ms(group: Path) -> int:
    return _read_counter(group / "cpu.stat", "usage_usec") // 1000


def _read_counter(file: Path, name: str) -> int:
    words = file.read_text().split()
    return int(words[words.index(name) + 1])
