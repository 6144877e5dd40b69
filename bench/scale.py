"""What grows with ten times the members, open jobs and kept jobs?"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from _measure import ROOT, Figure, report, run, sized, workplace
from _network import Network, network
from _noop import drained_s
from _sealed_client import draft

import quorate

MEMBERS = sized(1_000, 10)
JOBS = sized(100)
METHOD = (
    "The peer is a tenth of the size. Members are rows in the store of a node without roles or transport. "
    "Jobs are sealed no-ops on which three providers vote; CPU time and memory are those of all nodes and workers."
)


class Batch(NamedTuple):
    cpu_ms: float
    memory_mib: float


def member_figures(folder: Path) -> Iterator[Figure]:
    command = sys.executable, ROOT / "bench" / "_members.py", folder
    (few_s, few_mib), (many_s, many_mib) = (
        map(float, run(*command, str(count), PYTHONPATH=str(ROOT))[0].split()) for count in (MEMBERS, 10 * MEMBERS)
    )
    many, few = f"among {10 * MEMBERS:,} members", f"among {MEMBERS:,}"
    yield Figure(f"Memory of a node {many}", "MiB", many_mib, few, few_mib, at_most=1)
    yield Figure(f"CPU time of its start {many}", "s", many_s, few, few_s)


def batch(net: Network, client: quorate.Quorate, jobs: int) -> Batch:
    drafts = [draft() for _ in range(jobs)]
    before_s = net.cpu_s()
    drained_s(client, drafts)
    return Batch(1000 * (net.cpu_s() - before_s) / jobs, sum(map(net.memory_mib, net.pids)))


def job_figures() -> Iterator[Figure]:
    with network(providers=3) as net, quorate.connect(net.home) as client:
        _, early, *_, late = (batch(net, client, JOBS) for _ in range(11))
        large = batch(net, client, 10 * JOBS)
    for many, ours, few, theirs in (
        (f"after {10 * JOBS:,} kept jobs", late, f"after {JOBS:,}", early),
        (f"with {10 * JOBS:,} jobs at once", large, f"with {JOBS:,}", late),
    ):
        yield Figure(f"CPU time of a job {many}", "ms", ours.cpu_ms, few, theirs.cpu_ms)
        yield Figure(f"Memory {many}", "MiB", ours.memory_mib, few, theirs.memory_mib)


def main() -> None:
    with workplace() as folder:
        report(METHOD, [*member_figures(folder), *job_figures()])


if __name__ == "__main__":
    main()
