"""Sealed no-op jobs on which three providers vote, beside an earlier release: rate, latency, CPU time and memory."""

from __future__ import annotations

import contextlib
import statistics
import subprocess
import time
from collections.abc import Iterator
from typing import NamedTuple

from _measure import (
    REST_S,
    ROOT,
    Figure,
    report,
    sized,
    workplace,
)
from _network import Network
from _release import COMMIT, RELEASE, Installation, side_by_side

from quorate.crypto import accelerator

CLIENT = ROOT / "bench" / "_sealed_client.py"
ROUNDS = sized(5)
BATCH = sized(100, 5)
ALONE = sized(10)
METHOD = (
    f"Sealed no-op jobs on which three providers vote. Medians of {ROUNDS} alternating rounds, each with {ALONE} jobs "
    f"alone and a batch of {BATCH}. CPU time and commits are those of all processes. The release is commit {COMMIT}. "
    f"The accelerator is {'on' if accelerator.is_on() else 'off'}. "
    "Ledger and jobs are copied to providers, except by releases before 0.6.0."
)


class Round(NamedTuple):
    alone_ms: float
    alone_commits: float
    jobs_per_s: float
    batch_cpu_ms: float


class Side:
    """The network of one installation, and the client that drives it."""

    def __init__(self, installation: Installation, stack: contextlib.ExitStack) -> None:
        self.network = Network(installation.home)
        self._rounds: list[Round] = []
        command = [installation.python, CLIENT, installation.home]
        client = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._client = stack.enter_context(client)

    def jobs(self, size: int | str) -> tuple[float, ...]:
        """Seconds, and processor seconds of the client."""
        print(size, file=self._client.stdin, flush=True)
        if not (answer := self._client.stdout.readline()):
            raise SystemExit(f"a client ended with {self._client.wait()}")
        return tuple(map(float, answer.split()))

    def run_round(self) -> None:
        time.sleep(REST_S)
        before = self.network.commits()
        alone_s = statistics.median(self.jobs("alone")[0] for _ in range(ALONE))
        commits = self.network.commits() - before
        before_s = self.network.cpu_s()
        batch_s, client_cpu_s = self.jobs(BATCH)
        cpu_s = self.network.cpu_s() - before_s + client_cpu_s
        self._rounds.append(Round(1000 * alone_s, commits / ALONE, BATCH / batch_s, 1000 * cpu_s / BATCH))

    def medians(self) -> Round:
        return Round(*map(statistics.median, zip(*self._rounds, strict=True)))


def figures(sides: list[Side]) -> Iterator[Figure]:
    for side in sides:
        side.jobs(BATCH)
    time.sleep(REST_S)
    our_mib, their_mib = (side.network.memory_mib("provider-1") for side in sides)
    for number in range(ROUNDS):
        for side in reversed(sides) if number % 2 else sides:
            side.run_round()
    ours, theirs = (side.medians() for side in sides)
    yield Figure(
        "Sealed jobs with a vote, in a batch", "jobs/s", ours.jobs_per_s, RELEASE, theirs.jobs_per_s, at_least=2
    )
    yield Figure("CPU time of a job in a batch", "ms", ours.batch_cpu_ms, RELEASE, theirs.batch_cpu_ms, at_most=1.05)
    yield Figure("One job alone, until its result is open", "ms", ours.alone_ms, RELEASE, theirs.alone_ms, at_most=0.5)
    yield Figure("Saves to disk for one job alone", "commits", ours.alone_commits, RELEASE, theirs.alone_commits)
    idle = "Memory of an idle provider with its workers, after one batch"
    yield Figure(idle, "MiB", our_mib, RELEASE, their_mib, at_most=1)


def main() -> None:
    with workplace() as folder, side_by_side(folder, providers=3) as both, contextlib.ExitStack() as stack:
        report(METHOD, figures([Side(installation, stack) for installation in both]))


if __name__ == "__main__":
    main()
