"""The arithmetic of quorums: thresholds, counting equal votes, and odds (protocol message 9, R5, R7).

The threshold always refers to K, also if members are missing. A failure is not a vote. An outcome below the threshold
never wins, even if it has the most votes. Results, settlements and forced rounds are all counted here.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Mapping
from fractions import Fraction
from math import ceil, comb
from typing import Generic, Literal, NamedTuple, TypeVar

Choice = TypeVar("Choice", bound=Hashable)
Voter = TypeVar("Voter", bound=Hashable)


class VoteCount(NamedTuple, Generic[Voter, Choice]):
    """The result of a count. `outcome` is accepted if `choice` has reached the threshold, split if no choice can reach
    it any more, and open otherwise. `agreed` voted for `choice`, `dissented` for something else, and `failed` reported
    a failure."""

    outcome: Literal["accepted", "split", "open"]
    choice: Choice | None
    agreed: tuple[Voter, ...]
    dissented: tuple[Voter, ...]
    failed: tuple[Voter, ...]


def count(votes: Mapping[Voter, Choice | None], size: int, needed: int) -> VoteCount[Voter, Choice]:
    """Counts the votes of a round of `size` members, of which `needed` must agree. None is a failure. Voters keep their
    order."""
    groups: dict[Choice, list[Voter]] = {}
    failed: list[Voter] = []
    for voter, choice in votes.items():
        if choice is None:
            failed.append(voter)
        else:
            groups.setdefault(choice, []).append(voter)
    best = max(groups, key=lambda choice: len(groups[choice]), default=None)
    top = len(groups[best]) if best is not None else 0
    if best is not None and top >= needed:
        others = tuple(voter for choice, voters in groups.items() if choice != best for voter in voters)
        return VoteCount("accepted", best, tuple(groups[best]), others, tuple(failed))
    awaited = size - len(votes)
    everyone = tuple(voter for voters in groups.values() for voter in voters)
    return VoteCount("open" if top + awaited >= needed else "split", None, (), everyone, tuple(failed))


def contradictory(votes: Collection[Choice | None], size: int, needed: int) -> bool:
    """Whether so many voters contradict the leading choice that it could not have won, even with the votes of all who
    failed or stayed silent. Honest voters agree, so this takes at least `size - needed + 1` dishonest ones."""
    groups = Counter(vote for vote in votes if vote is not None)
    return size - (groups.total() - max(groups.values(), default=0)) < needed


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
    wrong, stall, ways = Fraction(0), Fraction(0), comb(pool, size)
    for bad in range(max(0, size - (pool - colluders)), min(size, colluders) + 1):
        here = Fraction(comb(colluders, bad) * comb(pool - colluders, size - bad), ways)
        if bad >= needed:
            wrong += here
        elif size - bad < needed:
            later_wrong, later_stall = _chain(pool - size, colluders - bad, size, needed, rounds - 1)
            wrong, stall = wrong + here * later_wrong, stall + here * later_stall
    return wrong, stall
