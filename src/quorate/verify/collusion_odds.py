"""Computes the odds that colluding operators get a wrong result accepted, or prevent any result."""

from __future__ import annotations

from fractions import Fraction
from functools import cache, lru_cache
from math import ceil, comb
from typing import NamedTuple


class Odds(NamedTuple):
    """The odds of a wrong result and of no result, over all rounds, in parts per 10^9, rounded up."""

    wrong_ppb: int
    stall_ppb: int


def odds(pool: int, colluders: int, size: int, needed: int, rounds: int) -> Odds:
    """Return the odds that colluding operators get a wrong result accepted, and the odds that no result is accepted.

    `colluders` of the `pool` operators vote together. Each round draws `size` members, of which `needed` must agree. Up
    to `rounds` rounds are drawn without replacement. The computation uses exact fractions.
    """
    wrong, stall = _compute_exact_odds(pool, colluders, size, needed, rounds)
    return Odds(wrong_ppb=ceil(wrong * 10**9), stall_ppb=ceil(stall * 10**9))


@lru_cache(maxsize=256)  # a batch asks for the same quote before each job
def compute_worst_wrong_ppb(pool: int, colluders: int, size: int, needed: int, rounds: int, substitutes: int) -> int:
    """Return the odds of a wrong result if honest members are busy or away whenever that helps the colluders.

    The first five arguments are those of `odds`. One colluder in a round can then force another round, and the job's
    `substitutes` are drawn when they give the colluders the best chance.
    """

    @cache
    def before_round(pool: int, colluders: int, rounds: int, substitutes: int) -> Fraction:
        if rounds == 0 or pool < needed or colluders < needed:
            return Fraction(0)
        drawn = min(size, pool)
        return sum(
            (
                Fraction(comb(colluders, bad) * comb(pool - colluders, drawn - bad), comb(pool, drawn))
                * in_round(pool - drawn, colluders - bad, bad, rounds, substitutes)
                for bad in range(max(0, drawn - (pool - colluders)), min(drawn, colluders) + 1)
            ),
            Fraction(0),
        )

    def in_round(pool: int, colluders: int, bad: int, rounds: int, substitutes: int) -> Fraction:
        """`bad` members of the round collude. `pool` and `colluders` count only operators that were not drawn yet."""
        if bad >= needed:
            return Fraction(1)
        without = before_round(pool, colluders, rounds - 1, substitutes) if bad else Fraction(0)
        if not (substitutes and colluders):
            return without
        chance = Fraction(colluders, pool)
        replaced = chance * in_round(pool - 1, colluders - 1, bad + 1, rounds, substitutes - 1)
        if chance < 1:
            replaced += (1 - chance) * in_round(pool - 1, colluders, bad, rounds, substitutes - 1)
        return max(without, replaced)

    return ceil(before_round(pool, colluders, rounds, substitutes) * 10**9)


def repeat_ppb(wrong_ppb: int, draws: int) -> int:
    """Return the odds that at least one of several independent `draws` is lost, if each has the odds `wrong_ppb`."""
    return ceil((1 - (1 - Fraction(wrong_ppb, 10**9)) ** draws) * 10**9)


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


def _compute_exact_odds(pool: int, colluders: int, size: int, needed: int, rounds: int) -> tuple[Fraction, Fraction]:
    """Return the probabilities of a wrong result and of no result, recursing over the remaining rounds.

    `colluders` of the `pool` operators vote together. Each of up to `rounds` rounds draws `size` new providers for the
    job, of which `needed` must agree.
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
        elif size - bad < needed:
            later_wrong, later_stall = _compute_exact_odds(pool - size, colluders - bad, size, needed, rounds - 1)
            wrong = wrong + here * later_wrong
            stall = stall + here * later_stall
    return wrong, stall
