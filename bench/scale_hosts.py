"""What does the same work cost among 60 real nodes, and among 20?

One network of `tests/support/machines/fleet.py` grows from the smaller size to the larger. It needs root and
`wirefilter`. Half of the providers and one hub are then cut off three times while jobs go on. With `--released`, all
nodes run release 0.5.0, without partitions. Each figure is also printed on standard error.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from pathlib import Path

from _measure import ROOT, Figure, report, sized
from _network import processor_s

sys.path.insert(0, str(ROOT))

from tests.support.machines.fleet import DELAY_MS, LOSS_PER_MILLE, Fleet, install_checkout, install_commit
from tests.support.machines.hosts import Host, bridged, lacking
from tests.support.older_release import FIFTH

FEW, MANY = sized(20, 6), sized(60, 8)
JOBS = sized(30, 2)
IDLE_S = sized(10)
TAIL_S = 2
"""The last copies of a job are sent after its receipt."""
PARTITIONS, PARTITION_S, RECOVERY_S_MAX = 3, sized(30), 30
GROWTH_MAX = 1.2
IS_RELEASED = "--released" in sys.argv
JOB_ALONE = "A job, without idle work"
UNITS = ("packets", "KiB", "CPU ms")
METHOD = (
    f"{MANY} nodes with three hubs, each provider in its own namespaces. A third of them are {DELAY_MS} ms away and "
    f"lose {LOSS_PER_MILLE / 10:g} % of their packets. Jobs are sealed, with three votes. Figures are sums over all "
    "hosts, after a warm-up of 1.5 jobs for each node. Idle work is measured before and after the jobs, and only the "
    f"rows that say so leave it out. A partition lasts at least {PARTITION_S} s. The network has recovered when every "
    "provider can be drawn again, which is checked every 2 s."
) + (" All nodes run release 0.5.0." if IS_RELEASED else "")
Figures = dict[tuple[str, str], float]


def read_host(host: Host) -> tuple[float, float, float]:
    """Return the packets and KiB that a host has sent, and the CPU milliseconds of its nodes and workers."""
    fields = Path(f"/proc/{host.pid}/net/dev").read_text().partition("eth0:")[2].split()
    return int(fields[9]), int(fields[8]) / 1024, 1000 * sum(map(processor_s, host.processes()))


def count(fleet: Fleet, work: Callable[[], object]) -> dict[str, float]:
    """Return what all hosts use during the work, by unit, and its seconds."""

    def read() -> list[float]:
        columns = zip(*map(read_host, (fleet.founder, *fleet.providers)), strict=True)
        return [*map(sum, columns), time.monotonic()]

    before = read()
    work()
    return {unit: late - early for unit, early, late in zip((*UNITS, "s"), before, read(), strict=True)}


def show_progress(text: str) -> None:
    print(time.strftime("%T"), text, file=sys.stderr)


def measure(fleet: Fleet, nodes: int) -> Figures:
    def grow(size: int) -> None:
        fleet.grow_to(size)
        time.sleep(sized(5))  # other providers may still be exchanging keys

    def work(jobs: int) -> None:
        fleet.work(jobs)
        time.sleep(TAIL_S)

    grow(nodes - 1)
    newcomer = count(fleet, lambda: grow(nodes))
    show_progress(f"{nodes} nodes have joined")
    for _ in range(nodes // FEW):  # a provider's first job imports and compiles, so nearly all must have had one
        work(JOBS)
    before = count(fleet, lambda: time.sleep(IDLE_S))
    jobs = count(fleet, lambda: work(JOBS))
    after = count(fleet, lambda: time.sleep(IDLE_S))
    idle = {unit: (before[unit] + after[unit]) / (before["s"] + after["s"]) for unit in UNITS}
    rows = {
        "The last newcomer": newcomer,
        "A job": {unit: jobs[unit] / JOBS for unit in UNITS},
        JOB_ALONE: {unit: (jobs[unit] - idle[unit] * jobs["s"]) / JOBS for unit in UNITS},
        "An idle second, for each node": {unit: idle[unit] / nodes for unit in UNITS},
    }
    for name, row in rows.items():
        show_progress(f"{nodes} nodes. {name}: " + ", ".join(f"{row[unit]:.1f} {unit}" for unit in UNITS))
    return {(name, unit): row[unit] for name, row in rows.items() for unit in UNITS}


def measure_recovery(fleet: Fleet, number: int) -> Figure:
    with fleet.partitioned(PARTITION_S):
        fleet.work(3)
    name, seconds = f"Recovery from partition {number}", fleet.recoveries_s[-1]
    show_progress(f"{name}: {seconds:.1f} s")
    fleet.work(3)
    return Figure(name, "s", seconds, "the limit", RECOVERY_S_MAX, at_most=1)


def measure_all(fleet: Fleet) -> list[Figure]:
    few, many = measure(fleet, FEW), measure(fleet, MANY)
    goals = {(JOB_ALONE, "KiB"): GROWTH_MAX, (JOB_ALONE, "CPU ms"): GROWTH_MAX}
    figures = [Figure(*key, many[key], f"{FEW} nodes", few[key], goals.get(key)) for key in many]
    if not IS_RELEASED:
        figures += [measure_recovery(fleet, number + 1) for number in range(PARTITIONS)]
    fleet.check_payments()
    return figures


def main() -> None:
    if lacking():
        raise SystemExit(lacking())
    with bridged() as lan:
        code = lan.folder / "code"
        python = install_commit(FIFTH, code) if IS_RELEASED else install_checkout(code)
        try:
            report(METHOD, measure_all(Fleet(lan, python)))
        except Exception:
            print(lan.logs(), file=sys.stderr)
            raise


if __name__ == "__main__":
    main()
