"""What a user waits for first: `quorate demo`, and a local network that starts and stops, beside release 0.7.0."""

from __future__ import annotations

from functools import partial

from _measure import ROOT, Figure, alternating, machine_cpu_s, report, sized, workplace
from _release import Installation, extract_source, install

RELEASE = "Quorate 0.7.0"
COMMIT = "f9472118f"
NETWORK_GOAL = 0.5


def time_demo(installation: Installation) -> float:
    return installation.quorate("demo")[1]


def measure_network(installation: Installation) -> float:
    def start_and_stop() -> None:
        try:
            installation.quorate("localnet", "up")
        finally:
            installation.quorate("localnet", "down", "--purge")

    return machine_cpu_s(start_and_stop)


def main() -> None:
    runs = sized(5)
    with workplace() as top:
        sides = install(ROOT / "src", top / "new"), install(extract_source(top, COMMIT), top / "old")
        demos = alternating(runs, *(partial(time_demo, side) for side in sides), warm_ups=sized(1, 0))
        networks = alternating(runs, *(partial(measure_network, side) for side in sides), warm_ups=sized(1, 0))
    figures = [
        Figure("`quorate demo`", "s", demos[0], RELEASE, demos[1]),
        Figure("CPU time of `localnet up` and `down`", "s", networks[0], RELEASE, networks[1], at_most=NETWORK_GOAL),
    ]
    report(f"The median of {runs} runs with warm caches. The CPU time is that of the whole machine.", figures)


if __name__ == "__main__":
    main()
