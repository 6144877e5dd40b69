"""Simulates an epidemic at 1,000 points of its parameters, in four jobs that run at the same time.

    python sweep.py [POINTS]

Each finished job is saved in sweep.csv. Started again, the script computes only the points that are missing there.
"""

import sys
from pathlib import Path

import quorate

DAYS, STEPS_A_DAY, JOBS, POINTS_A_CALL = 120, 4, 4, 25


def epidemic(point):
    """One row of the table: the parameters, the most who are ill at once, and all who fall ill."""
    contacts, recovery = (10 + 2 * (point % 40)) / 100, (5 + point // 40) / 100
    healthy, ill, peak = 0.999, 0.001, 0.001
    for _ in range(DAYS * STEPS_A_DAY):
        infected = contacts * healthy * ill / STEPS_A_DAY
        healthy, ill = healthy - infected, ill + infected - recovery * ill / STEPS_A_DAY
        peak = max(peak, ill)
    return f"{point},{contacts},{recovery},{peak},{1 - healthy}"


@quorate.job
def simulate(points):
    return {point: epidemic(point) for point in points}


def main(points=1000):
    table = Path("sweep.csv")
    rows = {int(row.partition(",")[0]): row for row in table.read_text().split()[1:]} if table.exists() else {}
    missing = [point for point in range(points) if point not in rows]
    calls = [missing[start : start + POINTS_A_CALL] for start in range(0, len(missing), POINTS_A_CALL)]
    for job in [simulate.submit_map(calls[first::JOBS]) for first in range(JOBS)]:
        for found in job.results():
            rows |= found
        partial = table.with_suffix(".partial")
        partial.write_text("\n".join(["point,contacts,recovery,peak,total", *map(rows.get, sorted(rows)), ""]))
        partial.replace(table)
    print(f"computed {len(missing)} points; sweep.csv has {len(rows)}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
