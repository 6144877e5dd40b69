"""What does cheating earn under the default check, and what does it cost the requester?

`tests/world/attacks/tournament.py` has the strategies and the model of costs.
"""

from __future__ import annotations

import sys
from statistics import mean

from _measure import ROOT, Figure, report, sized

sys.path.insert(0, str(ROOT))

from tests.world.attacks.tournament import CHECK_STRATEGIES, HONEST, TIME_STRATEGIES, play_checked

JOBS = sized(110, 11)
MICRO = 10**6
METHOD = (
    f"Simulated production nodes run {JOBS} jobs of `tournament` with the default check, for each strategy. Three of "
    "twelve operators play it, against three users. A job uses a sixteenth of its fuel limit and a fifth of its time "
    "limit. The last two strategies are played in jobs that are paid by processor time, like native ones. Their "
    "results are right, and nobody can verify their bills, so they have no goal. The price is what the user with "
    "ordinary jobs pays for 10^6 of fuel that was really used. There is one seed. The engine is pretended. The figures "
    "do not depend on the machine."
)


def main() -> None:
    figures = []
    for strategies, is_timed in ((CHECK_STRATEGIES, False), (TIME_STRATEGIES, True)):
        fair = play_checked(HONEST, JOBS, is_timed=is_timed).unit_prices[HONEST]
        for strategy in strategies:
            found, name = play_checked(strategy, JOBS, is_timed=is_timed), f"A provider that {strategy}"
            profit, honest = (mean(found.profits[kind]) / MICRO for kind in (strategy, HONEST))
            figures += [
                Figure(f"{name}: profit", "credits", profit, "an honest one", honest, None if is_timed else 1),
                Figure(f"{name}: the price", "micro-credits", found.unit_prices[HONEST], "without cheats", fair),
            ]
    report(METHOD, figures)


if __name__ == "__main__":
    main()
