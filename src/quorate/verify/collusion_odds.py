"""Computes the odds that colluding operators get a wrong result accepted, or prevent any result."""

from __future__ import annotations

from fractions import Fraction
from math import ceil, comb
from typing import NamedTuple


class Odds(NamedTuple):
    """The odds of a wrong result and of no result, over all rounds, in parts per 10^9, rounded up."""

    wrong_ppb: int
    stall_ppb: int


def odds(pool: int, colluders: int, size: int, needed: int, rounds: int, *, is_busy: bool = False) -> Odds:
    """Return the odds that colluding operators get a wrong result accepted, and the odds that no result is accepted.

    `colluders` of the `pool` operators vote together. Each round draws `size` members, of which `needed` must agree. Up
    to `rounds` rounds are drawn without replacement. The computation uses exact fractions.

    With `is_busy`, assume that every round closes after only `needed` votes, and that the drawn colluders are among
    those voters. One colluder is then enough to force another round.
    """
    honest_needed = size if is_busy else needed
    wrong, stall = _compute_exact_odds(pool, colluders, size, needed, honest_needed, rounds)
    return Odds(wrong_ppb=ceil(wrong * 10**9), stall_ppb=ceil(stall * 10**9))


def panel_odds(pool: int, colluders: int, size: int, needed: int) -> Odds:
    """Return the odds that colluders control, or can block, a contract's *panel*: those who run its calls for a day.

    `size` providers are drawn from `pool` operators, of which `colluders` vote together, and `needed` must agree.
    Colluders who can block calls can also force a new draw, so they can try again until too few of them are drawn.
    """
    drawn = min(size, pool)
    chances = {
        bad: Fraction(comb(colluders, bad) * comb(pool - colluders, drawn - bad), comb(pool, drawn))
        for bad in range(max(0, drawn - (pool - colluders)), min(drawn, colluders) + 1)
    }
    wrong = sum((chance for bad, chance in chances.items() if bad >= needed), Fraction(0))
    quiet = sum((chance for bad, chance in chances.items() if bad <= size - needed), Fraction(0))
    owned = wrong / (wrong + quiet) if wrong else wrong
    return Odds(wrong_ppb=ceil(owned * 10**9), stall_ppb=ceil((1 - quiet) * 10**9))


def _compute_exact_odds(
    pool: int, colluders: int, size: int, needed: int, honest_needed: int, rounds: int
) -> tuple[Fraction, Fraction]:
    """Return the probabilities of a wrong result and of no result, recursing over the remaining rounds.

    `colluders` of the `pool` operators vote together. Each of up to `rounds` rounds draws `size` new providers for the
    job, of which `needed` must agree. The right result wins only in a round with `honest_needed` honest members.
    """
    if rounds == 0 or pool < size:
        return Fraction(0), Fraction(1)
    wrong = Fraction(0)
    stall = Fraction(0)
    ways = comb(pool, size)
    for bad in range(max(0, size - (pool - colluders)), min(size, colluders) + 1):
        here = Fraction(comb(colluders, bad) * comb(pool - colluders, size - bad), ways)
        if bad >= needed:
            wrong += here
        elif size - bad < honest_needed:
            later_wrong, later_stall = _compute_exact_odds(
                pool - size, colluders - bad, size, needed, honest_needed, rounds - 1
            )
            wrong = wrong + here * later_wrong
            stall = stall + here * later_stall
    return wrong, stall
