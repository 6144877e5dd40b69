"""The odds that operators who work together get a wrong result accepted, or prevent any result."""

from __future__ import annotations

from fractions import Fraction
from math import ceil, comb
from typing import NamedTuple


class Odds(NamedTuple):
    """The odds of a wrong result and of no result, over all rounds, in parts per 10^9, rounded up."""

    wrong_ppb: int
    stall_ppb: int


def odds(pool: int, colluders: int, size: int, needed: int, rounds: int) -> Odds:
    """The odds that colluders get the threshold (wrong), or that nobody does (stall). Up to `rounds` cohorts are drawn
    without replacement: after a stalled round, the next cohort comes from the remaining operators. Colluders vote
    together. The computation uses exact fractions."""
    wrong, stall = _chain(pool, colluders, size, needed, rounds)
    return Odds(ceil(wrong * 10**9), ceil(stall * 10**9))


def panel_odds(pool: int, colluders: int, size: int, needed: int) -> Odds:
    """The same odds for the panel of a contract on one day: colluders control the calls (wrong) or can block them
    (stall). Colluders who can block calls can also have the panel replaced at once, by contradicting the others. So
    they can try again until they get a panel with too few of them for that."""
    drawn = min(size, pool)
    chances = {
        bad: Fraction(comb(colluders, bad) * comb(pool - colluders, drawn - bad), comb(pool, drawn))
        for bad in range(max(0, drawn - (pool - colluders)), min(drawn, colluders) + 1)
    }
    wrong = sum((chance for bad, chance in chances.items() if bad >= needed), Fraction(0))
    quiet = sum((chance for bad, chance in chances.items() if bad <= size - needed), Fraction(0))
    owned = wrong / (wrong + quiet) if wrong else wrong
    return Odds(ceil(owned * 10**9), ceil((1 - quiet) * 10**9))


def _chain(pool: int, colluders: int, size: int, needed: int, rounds: int) -> tuple[Fraction, Fraction]:
    if rounds == 0 or pool < size:
        return Fraction(0), Fraction(1)
    wrong = Fraction(0)
    stall = Fraction(0)
    ways = comb(pool, size)
    for bad in range(max(0, size - (pool - colluders)), min(size, colluders) + 1):
        here = Fraction(comb(colluders, bad) * comb(pool - colluders, size - bad), ways)
        if bad >= needed:
            wrong += here
        elif size - bad < needed:
            later_wrong, later_stall = _chain(pool - size, colluders - bad, size, needed, rounds - 1)
            wrong, stall = wrong + here * later_wrong, stall + here * later_stall
    return wrong, stall
