"""Reading a CSV file into exact numbers for shares, beside `pandas.read_csv`."""

from __future__ import annotations

import csv
import json
import random
import re
import statistics
import sys
from pathlib import Path

from _measure import Figure, report, require_equal, run, seconds_of, sized, versioned, workplace

ROWS = sized(200_000, 200)
RUNS = sized(9)
NUMBERS = ["id", "age", "cost", "weight"]
FORMS = ("plain", "quoted", "decimal commas")
METHOD = (
    f"{ROWS:,} rows with four columns of numbers, all used, and two of text. pandas is told the dialect; Quorate finds "
    f"it, and looks for totals. Each side has its own process: the median of {RUNS} reads, and the peak of the process."
)


def write(form: str) -> None:
    draw = random.Random(1)
    separator, mark = ";," if form == "decimal commas" else ",."
    with open(form, "w", newline="") as file:
        writer = csv.writer(file, delimiter=separator, quoting=csv.QUOTE_ALL if form == "quoted" else csv.QUOTE_MINIMAL)
        writer.writerow(["name", "ward", *NUMBERS])
        for row in range(ROWS):
            decimals = f"{draw.uniform(0, 9000):.2f} {draw.uniform(40, 140):.1f}".replace(".", mark).split()
            writer.writerow([f"client {row}", draw.choice(["north", "south"]), row, draw.randint(0, 99), *decimals])


def cents(side: str, form: str) -> int:
    if side == "quorate":
        from quorate.shares import table

        return int(table(form, NUMBERS)["cost"].integers.sum())
    import pandas

    separator, mark = ";," if form == "decimal commas" else ",."
    return round(float(pandas.read_csv(form, sep=separator, decimal=mark)["cost"].sum()) * 100)


def measure(side: str, form: str) -> None:
    result = cents(side, form)
    peak_kib = int(re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[0])
    seconds = statistics.median(seconds_of(lambda: cents(side, form)) for _ in range(RUNS))
    print(json.dumps([result, 1000 * seconds, peak_kib / 1024]))


def main() -> None:
    figures, peer = [], versioned("pandas")
    with workplace():
        for form in FORMS:
            write(form)
            command = (sys.executable, __file__, *sys.argv[1:], "--side")
            ours, theirs = (json.loads(run(*command, side, form)[0]) for side in ("quorate", "pandas"))
            require_equal(ours[0], theirs[0])
            figures.append(Figure(f"Read a table, {form}", "ms", ours[1], peer, theirs[1], at_most=1.5))
            figures.append(Figure(f"Memory for a table, {form}", "MiB", ours[2], peer, theirs[2], at_most=2))
    report(METHOD, figures)


if __name__ == "__main__":
    if "--side" in sys.argv:
        measure(*sys.argv[-2:])
    else:
        main()
