"""What does cheating earn under `--proof confirm`, and what does it cost the requester?

`tests/world/attacks/tournament.py` has the strategies and the model of costs.
"""

from __future__ import annotations

import sys
from statistics import mean

from _measure import ROOT, Figure, report, require_equal, sized

sys.path.insert(0, str(ROOT))

from tests.world.attacks.tournament import CONFIRM_STRATEGIES, HONEST, PRICE_FACTORS, play_confirmed

RUNS = sized(200, 10)
HONEST_RUNS = RUNS * 3 // 4
MICRO = 10**6
METHOD = (
    f"Simulated production nodes run one batch of {RUNS} jobs of `tournament` with two copies for each strategy, which "
    f"three of twelve operators play. A late cheat is honest in the first {HONEST_RUNS} runs, and so holds as many "
    "jobs as it can when it begins. A job uses a sixteenth of its fuel limit, so an idler is paid 16 times the usual "
    "price. A copy is paid before it is compared: a cheat keeps the pay for the jobs that it got before it was "
    "exposed, and loses the rest of the batch. There is one seed. The engine is pretended. The figures do not depend "
    "on the machine."
)


def main() -> None:
    honest_paid = play_confirmed(HONEST, RUNS).paid_micro / MICRO
    figures = []
    for strategy in CONFIRM_STRATEGIES:
        for honest_runs in (0,) if strategy in PRICE_FACTORS else (0, HONEST_RUNS):
            found = play_confirmed(strategy, RUNS, honest_runs=honest_runs)
            require_equal(found.finished, RUNS)
            name = f"A provider that {strategy}{', late' if honest_runs else ''}"
            profit, honest_profit = (mean(found.standings.profits[kind]) / MICRO for kind in (strategy, HONEST))
            paid = found.paid_micro / MICRO
            figures += [
                Figure(f"{name}: profit", "credits", profit, "an honest one", honest_profit, at_most=1),
                Figure(f"{name}: the batch's price", "credits", paid, "without cheats", honest_paid),
            ]
    report(METHOD, figures)


if __name__ == "__main__":
    main()
