"""The settings of a pool, and the choice of a worker by the past speed of programs. No I/O and no clock."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from cachetools import FIFOCache

from quorate.execute import worker_jail
from quorate.execute.child_process import ENVIRONMENT_DEFAULT, PYTHON
from quorate.execute.engine import FULL, MACHINE, Batch, Task
from quorate.execute.limits.cpu_share import Governor
from quorate.execute.pool.child import Booking, Child
from quorate.model.program import SECOND_ENGINE
from quorate.model.runs.trap import RunStatus
from quorate.model.units import KIB, MIB

MODULES_PER_WORKER = 32
MODULE_BYTES_PER_WORKER = 64 * MIB
SPEEDS_KEPT = 1_024


class PoolSettings(NamedTuple):
    """The settings of a pool. `slots` 0 means one for each core, at most four. `warm` is how many idle workers are
    kept. `contract_engine` is one of `CONTRACT_ENGINES`. The pool polls its workers every `poll_s`. A worker that
    made no progress in `halted_polls` polls counts as halted. A module above `framed_bytes_max` is prepared
    (`precompile`); a smaller one is sent to the worker, which compiles it. A `governor` holds each worker to a share of
    a core. `engine` is the newest version of the engine that a prepared module may need."""

    slots: int = 0
    warm: int = 1
    minimum: tuple[str, ...] = worker_jail.MINIMUM_DEFAULT
    memory_bytes_max: int = FULL.memory_bytes
    compile_s: float = 20.0
    framed_bytes_max: int = 256 * KIB
    start_s: float = 20.0
    idle_s: float = 30.0
    poll_s: float = 1.0
    halted_polls: int = 10
    depth: int = 4
    quick_us: int = 5_000
    prefetch_bytes: int = 65_536
    spawn_worth_us: int = 100_000
    niceness: int = 5
    contract_engine: str = MACHINE
    environment: tuple[tuple[str, str], ...] = tuple(ENVIRONMENT_DEFAULT.items())
    command: tuple[str, ...] = (*PYTHON, "-m", "quorate.execute.worker")
    governor: Governor | None = None
    engine: int = SECOND_ENGINE

    @property
    def late(self) -> RunStatus:
        """How a run ends at its time limit. A worker only computes, so under a governor it was held back."""
        return RunStatus.CPU_SHARE if self.governor else RunStatus.WALL_CLOCK

    def govern(self, pid: int) -> None:
        """Call it for each new worker."""
        if self.governor:
            self.governor.hold(pid)


class Speeds:
    """The duration of the runs of each program, as a moving average. A slow run raises it at once; it falls only
    slowly."""

    def __init__(self, quick_us: int) -> None:
        self._quick_us = quick_us
        self._average_us: FIFOCache[bytes, int] = FIFOCache(SPEEDS_KEPT)

    def record(self, digest: bytes, wall_us: int) -> None:
        before = self._average_us.pop(digest, wall_us)
        self._average_us[digest] = max(wall_us, (7 * before + wall_us) // 8)

    def is_quick(self, task: Task) -> bool:
        """Whether the program is known to be quick. False if it never ran here."""
        return self._average_us.get(task.digest, self._quick_us) < self._quick_us

    def expected_us(self, task: Task, unknown_us: int) -> int:
        runs = len(task.inputs) if isinstance(task, Batch) else 1
        return runs * self._average_us.get(task.digest, unknown_us)


def pick(children: Iterable[Child], task: Task, speeds: Speeds, settings: PoolSettings) -> Child | None:
    """An idle worker, preferably one that has the module. If none is idle: a worker whose tasks are all quick and that
    can take one more.
    """
    idle = [child for child in children if child.idle]
    for child in idle:
        if task.digest in child.modules:
            return child
    if idle:
        return min(idle, key=lambda child: (len(child.prepared), not child.requester))
    if not speeds.is_quick(task) or _input_bytes(task) > settings.prefetch_bytes:
        return None
    able = [
        child
        for child in children
        if child.ready
        and len(child.steps) < settings.depth
        and all(step.booking and not step.loads and speeds.is_quick(step.booking.task) for step in child.steps)
    ]
    return min(able, key=lambda child: len(child.steps), default=None)


def shortfall(children: Sequence[Child], bookings: Iterable[Booking], slots: int) -> tuple[list[Booking], list[Child]]:
    """The waiting tasks for which a worker is to be started, and the idle workers that must end first, because a task
    needs one that is prepared for it, or that has served no other requester."""
    unclaimed = [child for child in children if child.idle or (not child.ever_ready and child.verdict is None)]
    unserved = []
    for booking in bookings:
        able = next((child for child in unclaimed if child.can_run(booking)), None)
        if able is None:
            unserved.append(booking)
        else:
            unclaimed.remove(able)
    free = slots - len(children)
    ending = sum(child.verdict is not None for child in children)
    spare = sorted((child for child in unclaimed if child.idle), key=lambda one: (len(one.prepared), one.head_since))
    return unserved[:free], spare[: len(unserved[free + ending :])]


def _input_bytes(task: Task) -> int:
    return sum(map(len, task.inputs)) if isinstance(task, Batch) else len(task.stdin)


def to_forget(child: Child, size: int) -> list[bytes]:
    """The modules that `child` must forget to make room for one of `size` bytes, starting with the least recently used.
    Never a module that it still needs.
    """
    busy = frozenset[bytes]().union(*(step.needs for step in child.steps))
    count = len(child.modules)
    total = sum(child.modules.values()) + size
    leaving = []
    for digest, held in child.modules.items():
        if count < MODULES_PER_WORKER and total <= MODULE_BYTES_PER_WORKER:
            break
        if digest not in busy:
            leaving.append(digest)
            count, total = count - 1, total - held
    return leaving
