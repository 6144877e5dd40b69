"""Chooses the winners of an auction for several equal jobs: the cheapest way to fill all of their places.

Each job needs different operators, so an operator wins at most one place in each job. The cheapest bids are taken
first. That is the best choice, because the limits are nested: a provider's within its operator's, within the whole.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from quorate.crypto.digests import digest
from quorate.model.units import NodeId


class Tender(NamedTuple):
    """An opened bid: `cost_micro` for each of at most `slots` places. No job has two of one `group`, which is the
    operator, or the neighbourhood where members compute together."""

    provider: NodeId
    group: str
    cost_micro: int
    slots: int


def ranked(tenders: Iterable[Tender], seed: bytes) -> list[Tender]:
    """The cheapest first. No bidder knows `seed`, so none can choose a key that wins ties."""
    return sorted(tenders, key=lambda one: (one.cost_micro, digest("auction-tie", seed, one.provider)))


def teams(tenders: Iterable[Tender], jobs: int, places: int, seed: bytes) -> list[list[Tender]] | None:
    """The winners of each job, or None if the bids cannot fill all jobs."""
    won: list[Tender] = []
    of_group: Counter[str] = Counter()
    for one in ranked(tenders, seed):
        count = min(jobs * places - len(won), one.slots, jobs - of_group[one.group])
        won += [one] * count
        of_group[one.group] += count
    if len(won) < jobs * places:
        return None
    # The places of one group lie side by side in the row, and are at most `jobs`. So no job is dealt two of them.
    row = sorted(won, key=lambda one: digest("auction-deal", seed, one.group.encode()))
    return [row[job::jobs] for job in range(jobs)]


def next_best(tenders: Iterable[Tender], team: Iterable[Tender], count: int, seed: bytes) -> list[Tender]:
    """The reserves of one job: the cheapest bids of other groups, one of each."""
    taken, firsts = {one.group for one in team}, dict[str, Tender]()
    for one in ranked(tenders, seed):
        if one.group not in taken:
            firsts.setdefault(one.group, one)
    return list(firsts.values())[:count]
