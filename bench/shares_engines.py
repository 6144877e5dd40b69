"""The packed engine for secret shares beside release 0.7.0, each with its own client and local network."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from _measure import ROOT, Figure, report, sized, workplace
from _network import Network, processor_s
from _release import Installation, extract_source, running

COMMIT, RELEASE = "f9472118f", "Quorate 0.7.0"
COMPARISONS = sized(100_000, 100)
FIT_ROWS = sized(500, 100)
COX_ROWS = 7_043
RUNS = sized(3)
METHOD = (
    "The CPU time of the client and of a local network of three providers for one job, with warm workers. Each is the "
    f"median of {RUNS} alternating runs, but the Cox fit runs once. The fit is `qs.glm` with four covariates. A node's "
    "time is that of a provider's own process in the fit, without its worker. Bytes are those that one party sends."
)


class Usage(NamedTuple):
    cpu_s: float
    node_cpu_s: float
    rounds: float
    sent_bytes: float


Measure = Callable[[str, int], Usage]


@contextlib.contextmanager
def start_client(installation: Installation) -> Iterator[Measure]:
    network = Network(installation.home)
    providers = [pid for name, pid in network.pids.items() if name.startswith("provider")]
    command = [installation.python, ROOT / "bench" / "_shares_works.py"]
    variables = os.environ | {"QUORATE_HOME": str(installation.home)}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=variables) as client:

        def ask(*words: object) -> list[str]:
            print(*words, file=client.stdin, flush=True)
            if not (answer := client.stdout.readline()):
                raise SystemExit("the client has failed")
            return answer.split()

        def measure(name: str, size: int) -> Usage:
            ask(name, size)
            before_s, nodes_before_s = network.cpu_s(), sum(map(processor_s, providers))
            client_s, rounds, sent_bytes = map(float, ask("start"))
            node_s = (sum(map(processor_s, providers)) - nodes_before_s) / len(providers)
            return Usage(network.cpu_s() - before_s + client_s, node_s, rounds, sent_bytes)

        yield measure


def measure_both(sides: list[Measure], name: str, size: int, runs: int) -> list[Usage]:
    """Return the median run of each side."""
    usages = [[side(name, size) for side in sides] for _ in range(runs)]
    return [sorted(own)[runs // 2] for own in zip(*usages, strict=True)]


def list_figures(sides: list[Measure]) -> Iterator[Figure]:
    measure_both(sides, "comparisons", COMPARISONS, 1)  # starts the workers
    ours, theirs = measure_both(sides, "comparisons", COMPARISONS, RUNS)
    yield Figure(f"{COMPARISONS:,} comparisons of 32 bits", "s", ours.cpu_s, RELEASE, theirs.cpu_s, at_most=0.166)
    yield Figure("A comparison", "bytes", ours.sent_bytes / COMPARISONS, RELEASE, theirs.sent_bytes / COMPARISONS)
    ours, theirs = measure_both(sides, "fit", FIT_ROWS, RUNS)
    yield Figure(f"A logistic fit of {FIT_ROWS} rows", "s", ours.cpu_s, RELEASE, theirs.cpu_s, at_most=0.4)
    yield Figure("That fit", "rounds", ours.rounds, RELEASE, theirs.rounds)
    ours_ms, theirs_ms = (1000 * usage.node_cpu_s / usage.rounds for usage in (ours, theirs))
    yield Figure("A node's CPU time for each round", "ms", ours_ms, RELEASE, theirs_ms, at_most=0.5)
    if sized(1, 0):
        ours, theirs = measure_both(sides, "cox", COX_ROWS, 1)
        yield Figure(f"A Cox fit of {COX_ROWS:,} rows and 16 coefficients", "s", ours.cpu_s, RELEASE, theirs.cpu_s)


def main() -> None:
    with workplace() as folder, contextlib.ExitStack() as stack:
        sources: dict[str, Path] = {"new": ROOT / "src", "old": extract_source(folder, COMMIT)}
        installations = [stack.enter_context(running(source, folder / name, 3)) for name, source in sources.items()]
        report(METHOD, list_figures([stack.enter_context(start_client(one)) for one in installations]))


if __name__ == "__main__":
    main()
