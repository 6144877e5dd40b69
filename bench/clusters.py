"""What --on and --slurm add to a run, in the lab of the tests. It needs root, OpenSSH and Slurm."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from pathlib import Path

from _measure import Figure, alternating, report, sized

sys.path.insert(0, str(Path(__file__).parents[1]))
from tests.support.machines.slurm_lab import Cluster, open_cluster

ELEMENTS = sized(100, 2)
FILES = {"small.py": "print(1)", "sim.py": "import random\nprint(sum(random.random() for _ in range(15_000_000)))"}


def time_s(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def measure_host(cluster: Cluster) -> Figure:
    def run_s(line: str, *host: object) -> float:
        cluster.write("study", FILES, *host)
        return time_s(lambda: cluster.run(line, *host))

    ours, theirs = alternating(
        sized(5),
        lambda: run_s("run --on login --force small.py"),
        lambda: run_s("run --save --force small.py", cluster.login),
    )
    return Figure("Time that `--on` adds to a second run", "s", max(0.001, ours - theirs), "limit", 2, 1)


def measure_array(cluster: Cluster) -> Figure:
    def run_plainly() -> None:
        words = (f"--chdir={cluster.project}", "--mem=1G", f"--array=1-{ELEMENTS}", "--wrap=python3 sim.py")
        cluster.lab.run_as_user(cluster.login, "sbatch", *words).check_returncode()
        while cluster.administer("squeue -h"):  # sbatch --wait looks ever less often
            time.sleep(1)

    cluster.write("study", FILES, cluster.login)
    ours = time_s(lambda: cluster.run(f"run --slurm '' --seeds 1-{ELEMENTS} sim.py", cluster.login))
    return Figure(f"An array of {ELEMENTS} short elements", "s", ours, "sbatch --array", time_s(run_plainly), 1.2)


def main() -> None:
    with open_cluster() as cluster:
        figures = [measure_host(cluster), measure_array(cluster)]
    report("Medians of 5 runs over SSH. Each array ran once, on two nodes of one core, with Slurm's defaults.", figures)


if __name__ == "__main__":
    main()
