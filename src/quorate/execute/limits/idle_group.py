"""Gives the workers of a node only the processor time that other programs leave (docs/adr/market.md).

Linux divides time among sessions and control groups first, so a nice value or SCHED_IDLE counts only within one of
them. A group with `cpu.idle` yields to its siblings, and a job cannot leave it by starting a session.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from subprocess import Popen
from weakref import WeakSet

from quorate.errors import UnsupportedMachine

TREE = Path("/sys/fs/cgroup")
OWN_GROUPS = Path("/proc/self/cgroup")
NAME = "quorate-idle"
LEAF = "workers"
"""Under cgroup v2, a group with processes cannot have the groups of single runs below it."""


class IdleGroup:
    """Keeps the children of this process in an idle control group, at `path`, from `begin` on."""

    def __init__(self) -> None:
        self.path: Path | None = None
        self._has_begun = False
        self._children: WeakSet[Popen[bytes]] = WeakSet()

    def prepare(self, yield_to: str) -> None:
        """Create the group beside `all` programs or those of the `desktop`, or raise UnsupportedMachine."""
        try:
            path = _find_parent(yield_to) / NAME
            _create(path)
        except OSError as error:
            fix = 'run the node as root on Linux 5.15 or newer, or set it to "desktop"'
            if yield_to == "desktop":
                fix = "use Linux 5.15 and systemd 252 or newer, and run quorate node join --unit"
            raise UnsupportedMachine(
                f"jobs cannot be limited to idle processor time: {error}",
                field="yield_to",
                fix=f"{fix}, or remove the setting from the node's config.json",
            ) from None
        self.path = path

    def begin(self) -> None:
        """Start moving children into the group. Call it after the self-test, which a busy machine would distort."""
        self._has_begun = True
        for child in list(self._children):
            self.hold(child)

    def hold(self, child: Popen[bytes]) -> None:
        """Move a child and its descendants into the group. After an OSError, the child must get no work."""
        if self.path is None or child.returncode is not None:
            return
        self._children.add(child)
        if self._has_begun:
            _create(self.path)  # systemd may have removed it while it was empty
            _move_tree(child.pid, self.path / LEAF)

    def release(self, pid: int) -> None:
        """Move a worker out of the group before it is killed, because it needs processor time to exit."""
        if self.path is not None:
            with contextlib.suppress(OSError):
                (_find_own_group()[1] / "cgroup.procs").write_text(str(pid))


IDLE_GROUP = IdleGroup()
"""One group serves the whole process, so that the setting covers every kind of worker."""


def _find_own_group() -> tuple[Path, Path]:
    """Return the root of the hierarchy that has the cpu controller, and this process's group in it."""
    rows = (line.split(":", 2) for line in OWN_GROUPS.read_text().splitlines())
    groups = {name: path.lstrip("/") for _, names, path in rows for name in names.split(",")}
    root = TREE / "cpu" if "cpu" in groups else TREE
    return root, root / groups.get("cpu", groups.get("", ""))


def _find_parent(yield_to: str) -> Path:
    root, own = _find_own_group()
    if yield_to == "desktop":
        for group in own.parents:
            if group.name == f"user@{os.geteuid()}.service":
                return group
        raise OSError("the node does not run under a user's systemd that controls processor time")
    # Only the machine's own root has release_agent in version 1, and lacks cgroup.type in version 2.
    if (root / "cgroup.type").exists() or (root != TREE and not (root / "release_agent").exists()):
        raise OSError("the node runs in a container, which hides the other programs of the machine")
    return root


def _create(group: Path) -> None:
    controllers = group.parent / "cgroup.subtree_control"
    # Enabling it here would change how the owner's own programs share the processor.
    if controllers.exists() and "cpu" not in controllers.read_text().split():
        raise OSError(f"the cpu controller is not enabled in {controllers}")
    group.mkdir(exist_ok=True)
    if (group / "cpu.idle").read_text().strip() != "1":
        (group / "cpu.idle").write_text("1")
    (group / LEAF).mkdir(exist_ok=True)
    for procs in (group.parent / "cgroup.procs", group / LEAF / "cgroup.procs"):
        os.close(os.open(procs, os.O_WRONLY))  # moving a process in and out needs both


def _move_tree(pid: int, group: Path) -> None:
    """Move a process tree. The parent moves first, so each child is either listed afterwards or starts in the group."""
    with contextlib.suppress(ProcessLookupError):
        (group / "cgroup.procs").write_text(str(pid))
    for child in _list_children(pid):
        _move_tree(child, group)


def _list_children(pid: int) -> list[int]:
    children: list[int] = []
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                children += map(int, (thread / "children").read_text().split())
    return children
