"""Bounds the wrong results among any `DISTRUST_CHECKS` consecutive checks of one user.

**Assumptions.** The program is repeatable, the pool stays the same, and fewer than half of it collude. Each commitment
of a lead begins a check, and nobody knows its order beforehand. The colluders may choose who sleeps, who leads, and
which jobs run out of time or budget. A claim is *wrong* if no honest operator would make it, so a timeout on a slow
machine is not.

**Proof.** No majority is wrong, so a wrong result is the claim of a colluding lead, and stands by the order. Call such
a claim a *gamble*, and take the gambles in the order of their commitments. One is *lost* if even all colluders cannot
confirm it. A colluder is *free* until it has lost one. A gamble is *won* if the free colluders alone can confirm it.

A lost gamble is undecided until it ends, and then its lead is distrusted in all later checks of the window. So no
result that rests on a colluder after its loss is released, and each wrong result is a won gamble of a free colluder.
With u of c colluders free, a gamble is won with a chance of at most w(u), and lost with one of at least 1 - w(c),
whatever happened before. So the mean number of wins before the next loss is at most w(u) / (1 - w(c)).
`bound_win_ppb` computes w.

A lost gamble that the user cancels before anybody has contradicted it is the exception, because its lead stays free.
Each adds at most w(c) / (1 - w(c)) to the mean.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from math import inf, prod
from typing import NamedTuple

from quorate.verify.check.counting import COPIES, count_enough

CERTAIN_PPB = 10**9
COLLUDERS_PER_MILLE = 200
"""The share of colluders for which a receipt states its odds."""


class Odds(NamedTuple):
    """Upper bounds of the mean number of wrong results, of the chance of any, and of that chance for a single job."""

    mean: float
    of_any: float
    of_one_job: float


def compute_odds(weights: Iterable[int], colluders: int, copies: int = COPIES, is_thin: bool = False) -> Odds:
    """Return the odds in a pool whose operators have these weights, whichever of them the `colluders` are."""
    ranked = tuple(sorted(weights, reverse=True))
    if copies < 2 or 2 * colluders >= len(ranked) or colluders >= count_enough(len(ranked), copies, is_thin):
        return Odds(inf, 1.0, 1.0)
    wins = [bound_win_ppb(ranked, free, copies) / CERTAIN_PPB for free in range(1, colluders + 1)]
    loss = 1 - max(wins, default=0.0)
    return Odds(sum(wins) / loss, 1 - prod(loss / (win + loss) for win in wins), 1 - loss)


def count_colluders(operators: int, per_mille: int = COLLUDERS_PER_MILLE) -> int:
    return min(operators, -(-operators * per_mille // 1000))


def bound_win_ppb(ranked: tuple[int, ...], free: int, copies: int) -> int:
    """Return the highest chance that one of `free` colluders leads, and the order lets the rest confirm it.

    `ranked` has the weights, the highest first. The exact chance depends on who has been drawn. So this assumes at each
    place that the remaining accomplices are the heaviest operators, and the remaining others the lightest. Each step
    rounds up to whole parts per 10^9, so that all verifiers of receipts get the same number.
    """

    @cache
    def win(accomplices: int, others: int, margin: int) -> int:
        if margin == 0 or accomplices < margin:
            return CERTAIN_PPB * (margin == 0)
        own, other = sum(ranked[:accomplices]), sum(ranked[len(ranked) - others :])
        after_other = win(accomplices, others - 1, margin + 1) if others else 0
        return -(-(own * win(accomplices - 1, others, margin - 1) + other * after_other) // (own + other))

    return win(free - 1, len(ranked) - free, copies - 1)
