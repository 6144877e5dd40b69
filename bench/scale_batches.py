"""How long does a batch of hour-long jobs take on a steady pool, and how long does another user wait meanwhile?

`tests/world/market/busy_pool.py` has the pool, and runs its other conditions.
"""

from __future__ import annotations

import sys
from statistics import median

from _measure import ROOT, Figure, report, require_equal, sized

sys.path.insert(0, str(ROOT))

from tests.world.market.busy_pool import Sweep, run_sweep

JOBS = sized(200, 10)
SEEDS = range(1, sized(5) + 1)
METHOD = (
    f"Simulated production nodes run a batch of {JOBS} sealed jobs of about an hour, with plain votes, on twelve "
    "operators with 56 slots and speeds of 1 to 3. The ideal keeps every slot busy with only the three runs of each "
    "job that must agree. Another user submits a job of a minute every half hour, eight in all; the figure is the "
    "median time until their results. The engine is pretended. The figures do not depend on the machine."
)


def main() -> None:
    figures = []
    waits: list[float] = []
    for seed in SEEDS:
        found = run_sweep(Sweep("steady", jobs=JOBS, seed=seed, is_batch=True))
        require_equal((found.finished, found.wrong), (JOBS, 0))
        waits += found.short_waits
        figures += [
            Figure(f"Seed {seed}: the batch", "h", found.hours, "the ideal", found.ideal_hours, at_most=1.5),
            Figure(f"Seed {seed}: another user's job", "min", median(found.short_waits), "a limit", 15),
        ]
    figures.append(Figure("All seeds: another user's job", "min", median(waits), "a limit", 15, at_most=1))
    report(METHOD, figures)


if __name__ == "__main__":
    main()
