"""Samples the memory of every process of a fleet, and judges whether it levels off."""

from __future__ import annotations

import contextlib
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from tests.support.machines.hosts import Host

SAMPLE_S = 10
JUDGED_LIFE_S = 480
"""A younger process is still importing modules and filling its caches."""
GROWTH_MIB_PER_MINUTE_MAX = 0.5


def compute_quarters(samples_mib: Sequence[float]) -> list[float]:
    """Return the median of each quarter of a life, which ignores short peaks."""
    count = len(samples_mib)
    return [median(samples_mib[count * part // 4 : count * (part + 1) // 4]) for part in range(4)]


def compute_growth(samples_mib: Sequence[float]) -> float:
    """Return the MiB per minute that a process gained in both of its last two quarters.

    A single step is no leak: a provider grows once when it takes over a service."""
    _, second, third, fourth = compute_quarters(samples_mib)
    return min(third - second, fourth - third) / (len(samples_mib) * SAMPLE_S / 60 / 4)


class Memory:
    """It counts anonymous and swapped memory, because the kernel can drop mapped files."""

    def __init__(self, hosts: Sequence[Host], table: Path) -> None:
        self._hosts = hosts
        self._table = table
        self._samples_mib: dict[str, list[float]] = defaultdict(list)
        self.latest_mib: dict[str, float] = {}

    def sample(self) -> None:
        found = {}
        for host in self._hosts:
            for pid in host.processes():
                with contextlib.suppress(OSError, KeyError):  # the process has ended
                    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
                    command = " ".join(Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ").split()[1:])
                    name = f"{host.name} {pid} {command.replace(f'{host.home}/', '')[:70]}"
                    found[name] = sum(int(status[key].split()[0]) for key in ("RssAnon", "VmSwap")) / 1024
        with self._table.open("a") as table:
            for name, mib in found.items():
                self._samples_mib[name].append(mib)
                print(time.strftime("%T"), name, f"{mib:.1f}", sep="\t", file=table)
        self.latest_mib = found

    def judge(self) -> tuple[list[str], list[str]]:
        """Return the failures, and remarks on the processes that grew most."""
        lives = {name: mib for name, mib in self._samples_mib.items() if len(mib) * SAMPLE_S >= JUDGED_LIFE_S}
        if not lives:
            return [], [f"Memory was NOT judged, because no process was sampled for {JUDGED_LIFE_S} s."]
        failures, remarks = [], []
        for name in sorted(lives, key=lambda name: -compute_growth(lives[name])):
            growth = compute_growth(lives[name])
            quarters = ", ".join(f"{mib:.1f}" for mib in compute_quarters(lives[name]))
            lines = failures if growth > GROWTH_MIB_PER_MINUTE_MAX else remarks
            lines.append(f"Memory grows by {growth:.2f} MiB a minute (quarters: {quarters}) in {name}.")
        return failures, [f"The memory of {len(lives)} processes was judged.", *remarks[:6]]
