"""Does any strategy earn more than honesty? `--protocol=12` plays under the rules of that protocol.

`tests/world/attacks/tournament.py` has the strategies and the model of costs. In unchecked jobs, the price for an
honest requester includes what idlers take from it. So a job that is cancelled early can look cheap beside it, and still
pay the full price of its fuel.
"""

from __future__ import annotations

import sys
from statistics import mean

from _measure import ROOT, Figure, report, sized

sys.path.insert(0, str(ROOT))

from tests.world.attacks.tournament import (
    CANCELLER,
    CRASHER,
    HONEST,
    STRATEGIES,
    Standings,
    play_four,
    play_refuted_lie,
    play_sixteen,
)

from quorate.client.drafting.defaults import TRUST
from quorate.model.protocols import NEWEST
from quorate.verify.methods.spot import Spot

JOBS = sized(2_000, 60)
JOBS_AMONG_FOUR = sized(110, 11)
MICRO = 10**6
PROTOCOL = next((int(word.partition("=")[2]) for word in sys.argv if word.startswith("--protocol=")), NEWEST)
METHOD = (
    f"Simulated production nodes of protocol {PROTOCOL} run {JOBS:,} equal jobs among 16 operators: two of each "
    f"strategy, and six honest ones. Among four operators, one plays against three in {JOBS_AMONG_FOUR} jobs, and no "
    "draw decides. Earnings are the change of balance and stake, for each operator. Profit deducts the fuel really "
    "used, at half of its median price. A job uses a sixteenth of its fuel limit and a fifth of its time. One in 11 "
    "crashes, and one in 11 is cancelled. The goal for a profit is 1, plus what luck exceeds once in 1,000 times. The "
    "engine is pretended. The figures do not depend on the machine."
)


def compare_provider(setting: str, found: Standings, strategy: str, at_most: float | None = None) -> list[Figure]:
    name = f"{setting}: a provider that {strategy}"
    profit, honest_profit = (mean(found.profits[kind]) / MICRO for kind in (strategy, HONEST))
    earned, honest_earned = (mean(found.earnings[kind]) / MICRO for kind in (strategy, HONEST))
    return [
        Figure(f"{name}, profit", "credits", profit, "an honest one", honest_profit, at_most=at_most),
        Figure(f"{name}, earnings", "credits", earned, "an honest one", honest_earned),
    ]


def compare_requesters(setting: str, found: Standings, at_least: float | None = None) -> list[Figure]:
    prices = found.unit_prices
    unit = "micro-credits for 10^6 fuel"
    return [
        Figure(f"{setting}: a job that {kind}", unit, prices[kind], "an honest job", prices[HONEST], at_least=at_least)
        for kind in (CRASHER, CANCELLER)
    ]


def main() -> None:
    figures = []
    voted = play_sixteen(JOBS, protocol=PROTOCOL)
    for strategy in STRATEGIES:
        figures += compare_provider("Vote among 16", voted, strategy, round(1 + voted.estimate_luck(strategy), 2))
    figures += compare_requesters("Vote among 16", voted, at_least=0.95)
    unchecked = play_sixteen(JOBS, TRUST, protocol=PROTOCOL)
    for strategy in STRATEGIES:
        figures += compare_provider("Unchecked among 16", unchecked, strategy)
    figures += compare_requesters("Unchecked among 16", unchecked)
    for strategy in STRATEGIES:
        figures += compare_provider("Vote among 4", play_four(strategy, JOBS_AMONG_FOUR, protocol=PROTOCOL), strategy)
    pay, loss = (amount / MICRO for amount in play_refuted_lie(protocol=PROTOCOL))
    peer = f"the pay for {Spot.one_in} lies"
    figures.append(Figure("The loss for one refuted lie", "credits", loss, peer, Spot.one_in * pay, at_least=1))
    report(METHOD, figures)


if __name__ == "__main__":
    main()
