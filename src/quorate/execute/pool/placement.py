"""A pool's settings, and the logic that picks a worker from the past speed of programs. It uses no I/O or clock."""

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
    """The settings of a pool.

    - `slots` is the maximum number of workers (0 means `slots_default()`), and `warm` idle workers are kept.
    - A new worker has `ready_s` to report that it is ready, since on a busy machine its imports take many seconds.
      `start_s` is the time that a compiler or a service's process gets to start.
    - A worker without progress in `halted_polls` polls, which are `poll_s` apart, counts as halted.
    - A module above `framed_bytes_max` is compiled by `precompile`, and a smaller one by the worker.
    - `contract_engine` is one of `CONTRACT_ENGINES`. `engine` is the newest version that a large module may need.
    """

    slots: int = 0
    warm: int = 1
    minimum: tuple[str, ...] = worker_jail.MINIMUM_DEFAULT  # the layers of the jail that a worker must have
    memory_bytes_max: int = FULL.memory_bytes
    compile_s: float = 20.0
    framed_bytes_max: int = 256 * KIB
    start_s: float = 20.0
    ready_s: float = 120.0
    idle_s: float = 30.0
    poll_s: float = 1.0
    halted_polls: int = 10
    depth: int = 4  # a worker takes no further task once it has this many unfinished requests (steps)
    quick_us: int = 5_000  # a program is quick if its average run time is below this
    prefetch_bytes: int = 65_536  # a task with more input is not queued at a busy worker
    spawn_worth_us: int = 100_000  # the queued work that justifies another worker
    niceness: int = 5
    contract_engine: str = MACHINE  # the bytecode interpreter
    environment: tuple[tuple[str, str], ...] = tuple(ENVIRONMENT_DEFAULT.items())
    command: tuple[str, ...] = (*PYTHON, "-m", "quorate.execute.worker")
    governor: Governor | None = None  # throttles each worker to a share of a core
    engine: int = SECOND_ENGINE

    @property
    def late(self) -> RunStatus:
        """The status of a run that times out. Workers never block, so if there is a CPU throttle, it gets the blame."""
        return RunStatus.CPU_SHARE if self.governor else RunStatus.WALL_CLOCK

    def govern(self, pid: int) -> None:
        """Apply the CPU throttle, if any, to a new worker."""
        if self.governor:
            self.governor.hold(pid)


class Speeds:
    """Tracks each program's run time as a moving average, which rises at once after a slow run and falls slowly."""

    def __init__(self, quick_us: int) -> None:
        self._quick_us = quick_us
        self._average_us: FIFOCache[bytes, int] = FIFOCache(SPEEDS_KEPT)

    def record(self, digest: bytes, wall_us: int) -> None:
        before = self._average_us.pop(digest, wall_us)
        self._average_us[digest] = max(wall_us, (7 * before + wall_us) // 8)

    def is_quick(self, task: Task) -> bool:
        """Return whether the program is known to be quick. A program that never ran here is not."""
        return self._average_us.get(task.digest, self._quick_us) < self._quick_us

    def expected_us(self, task: Task, unknown_us: int) -> int:
        runs = len(task.inputs) if isinstance(task, Batch) else 1
        return runs * self._average_us.get(task.digest, unknown_us)


def pick(children: Iterable[Child], task: Task, speeds: Speeds, settings: PoolSettings) -> Child | None:
    """Return an idle worker, preferably one that has the module. If none is idle and the task is quick, return a worker
    that has only quick tasks and room for one more."""
    idle = [child for child in children if child.idle]
    for child in idle:
        if task.digest in child.modules:
            return child
    if idle:
        return min(idle, key=lambda child: (len(child.prepared), not child.requester))
    if not speeds.is_quick(task) or _input_bytes(task) > settings.prefetch_bytes:
        return None
    candidates = [
        child
        for child in children
        if child.ready
        and len(child.steps) < settings.depth
        and all(step.booking and not step.loads and speeds.is_quick(step.booking.task) for step in child.steps)
    ]
    return min(candidates, key=lambda child: len(child.steps), default=None)


def shortfall(children: Sequence[Child], bookings: Iterable[Booking], slots: int) -> tuple[list[Booking], list[Child]]:
    """Return the waiting tasks that need a new worker, and the idle workers to stop to make room. An idle worker is
    unsuitable if it was not started with the files of the task's program, or has served another requester."""
    unclaimed = [child for child in children if child.idle or (not child.ever_ready and child.verdict is None)]
    unserved = []
    for booking in bookings:
        worker = next((child for child in unclaimed if child.can_run(booking)), None)
        if worker is None:
            unserved.append(booking)
        else:
            unclaimed.remove(worker)
    free = slots - len(children)
    ending = sum(child.verdict is not None for child in children)  # a worker has a `verdict` once it was killed
    spare = sorted((child for child in unclaimed if child.idle), key=lambda one: (len(one.prepared), one.head_since))
    return unserved[:free], spare[: len(unserved[free + ending :])]


def _input_bytes(task: Task) -> int:
    return sum(map(len, task.inputs)) if isinstance(task, Batch) else len(task.stdin)


def to_forget(child: Child, size: int) -> list[bytes]:
    """Return the least recently used modules to evict from `child` so that `size` bytes fit, except needed ones."""
    busy = frozenset[bytes]().union(*(step.needs for step in child.steps))
    count = len(child.modules)
    total = sum(child.modules.values()) + size
    evicted = []
    for digest, held in child.modules.items():
        if count < MODULES_PER_WORKER and total <= MODULE_BYTES_PER_WORKER:
            break
        if digest not in busy:
            evicted.append(digest)
            count, total = count - 1, total - held
    return evicted
