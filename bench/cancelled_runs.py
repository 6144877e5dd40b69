"""What a run costs that is cancelled after its answer, or runs out of time, beside a finished one of its length.

The cancelled run prints the same answer and goes on; it is cancelled when the live log shows the answer. The run that
times out prints nothing. Fuel is billed in powers of two, so two runs of nearly equal length can differ by
that factor.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from pathlib import Path

from _measure import QUORATE, Figure, report, run, sized, workplace
from _network import network

import quorate

WORK = "print(sum(number * number % 7 for number in range({})), flush=True)\n"
ENDLESS = "while True:\n    sum(number * number % 7 for number in range(1000))\n"
STEPS = {"python-small": sized(11_000_000, 2_500_000), "native": sized(200_000_000, 30_000_000)}
METHOD = "One script at one provider, once each."


def cost(home: Path, runtime: str, script: str, *options: str, cancels: bool = False) -> tuple[int, float]:
    """The micro-credits and the seconds of a job."""
    Path("work.py").write_text(script)
    said, _ = run(
        QUORATE,
        "submit",
        "--json",
        "--proof",
        "trust",
        "--runtime",
        runtime,
        *options,
        "work.py",
        QUORATE_HOME=str(home),
    )
    job, began = json.loads(said)["job"], time.monotonic()
    with quorate.connect(home) as client:
        while not client.status(job).ended:
            if cancels and client.live(job).log:
                client.cancel(job)
            time.sleep(0.1)
        seconds = time.monotonic() - began
        return client.wait_settled(job).paid_micro, seconds


def figures(home: Path) -> Iterator[Figure]:
    for runtime, steps in STEPS.items():
        work = WORK.format(steps)
        cost(home, runtime, WORK.format(1))
        price, seconds = cost(home, runtime, work)
        cancelled, _ = cost(home, runtime, work + ENDLESS, cancels=True)
        late, _ = cost(home, runtime, ENDLESS, "--run-seconds", f"{seconds:.1f}")
        for how, paid in (("Cancelled", cancelled), ("Timed out", late)):
            goal = (1.25, None) if paid > price else (None, 0.75)
            yield Figure(f"{how}, `{runtime}`", "micro-credits", paid, "finished", price, *goal)


def main() -> None:
    for runtime in STEPS:
        run(QUORATE, "runtime", "add", runtime)
    with workplace(), network(1) as net:
        report(METHOD, figures(net.home))


if __name__ == "__main__":
    main()
