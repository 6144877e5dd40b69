"""The time and the price of `quorate run` for a small script, beside an earlier release and beside plain Python."""

from __future__ import annotations

import contextlib
import json
import shutil
import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from _measure import (
    REST_S,
    ROOT,
    Figure,
    alternating,
    report,
    require_equal,
    run,
    sized,
    workplace,
)
from _release import COMMIT, RELEASE, Installation, side_by_side

SCRIPT = """import csv

with open("sales.csv") as file:
    print(sum(int(row["cents"]) for row in csv.DictReader(file)))
"""
RUNS = sized(7)
COLD_RUNS = sized(11)
WARM_UPS = sized(3)
CROWD = sized(100_000, 10)
METHOD = (
    f"From prompt to result, sealed, on four providers; medians of {RUNS} alternating runs, and of {COLD_RUNS} cold "
    f"ones. Cold is `QUORATE_WARM_SECONDS=0`: no warm process. The release is commit {COMMIT}. Both sides take "
    "the runtime python if it is installed, and else python-small. "
    "Ledger and jobs are copied to providers, except by releases before 0.6.0."
)


def job_ms(side: Installation, *options: str, **variables: str) -> float:
    time.sleep(REST_S)
    output, seconds = side.quorate("run", *options, "total.py", "--file", "sales.csv", **variables)
    require_equal(output, b"42\n")
    return 1000 * seconds


def price_micro(side: Installation, *options: str) -> float:
    """Return what the sales example costs. Fuel is exact, so one run is enough."""
    answer = json.loads(side.quorate("run", *options, "sales.py", "--file", "sales.csv", "--json")[0])
    require_equal(answer["output"].split()[:3], ["region", "count", "sum"])
    return float(answer["paid_micro"])


def price_figures(checkout: Installation, release: Installation) -> Iterator[Figure]:
    for name, options in (("The price of the sales example", ()), ("In python-small", ("--runtime", "python-small"))):
        ours, theirs = (price_micro(side, *options) for side in (checkout, release))
        yield Figure(name, "micro-credits", ours, RELEASE, theirs, at_most=1)


def plain_ms() -> float:
    time.sleep(REST_S)
    return 1000 * run(sys.executable, "total.py")[1]


def crowd_the_folder() -> None:
    """Half of the files lie beside the script, and half in folders of a hundred."""
    for number in range(CROWD):
        parent = Path(f"part-{number // 200}" if number % 2 else ".")
        parent.mkdir(exist_ok=True)
        (parent / f"{number}.csv").touch()


def figures(checkout: Installation, release: Installation) -> Iterator[Figure]:
    Path("total.py").write_text(SCRIPT)
    Path("sales.csv").write_text("cents\n40\n2\n")
    sides = [partial(job_ms, side) for side in (checkout, release)]

    ours, theirs, here, plain = alternating(
        RUNS, *sides, partial(job_ms, checkout, "--here"), plain_ms, warm_ups=WARM_UPS
    )
    name = "`quorate run` of a small script at four providers, warm"
    yield Figure(name, "ms", ours, "plain Python", plain)
    yield Figure("The same", "ms", ours, RELEASE, theirs, at_most=0.8)
    yield Figure("Warm, with `--here`", "ms", here, "the local network", ours, at_most=1)

    ours, theirs = alternating(COLD_RUNS, *(partial(side, QUORATE_WARM_SECONDS="0") for side in sides))
    yield Figure("Cold", "ms", ours, RELEASE, theirs, at_most=0.8)

    crowd_the_folder()
    ours, theirs = alternating(RUNS, *sides)
    yield Figure(f"Warm, in a folder of {CROWD:,} files", "ms", ours, RELEASE, theirs, at_most=1.1)


def main() -> None:
    with workplace() as folder, side_by_side(folder, providers=4) as (checkout, release):
        checkout.quorate("runtime", "add", "python-small")
        with contextlib.chdir(shutil.copytree(ROOT / "examples" / "sales", folder / "sales")):
            prices = list(price_figures(checkout, release))
        (folder / "project").mkdir()
        with contextlib.chdir(folder / "project"):
            report(METHOD, [*figures(checkout, release), *prices])


if __name__ == "__main__":
    main()
