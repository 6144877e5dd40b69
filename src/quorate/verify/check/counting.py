"""Decides from the claims for one job whether a result stands.

One operator, the *lead*, delivers first. Only then are all others put into a random order. The lead's claim stands
once, in some first part of that order, those that agree outnumber the others by a margin. Any claim of a majority
stands too, and only that can settle a difference.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Mapping, Sequence
from typing import Literal, NamedTuple

import msgspec

COPIES = 3


class Claim(NamedTuple):
    """What an operator says of a run. One that `is_cut_short`, as by a time limit, may be true of its machine alone."""

    outcome: Hashable
    is_cut_short: bool = False


class Check(msgspec.Struct, frozen=True, kw_only=True):
    """A job whose `lead` has delivered. `order` has all other operators of its pool, awake or not.

    At least `copies` operators must agree, which is two or more, or else all of a smaller pool. The agreement of a
    `distrusted` one counts only towards a majority. So does everybody's until the order `is_drawn`. If the pool may be
    thin, over a third take the place of a majority while nobody differs.
    """

    lead: str
    order: tuple[str, ...]
    claims: Mapping[str, Claim]
    copies: int = COPIES
    distrusted: frozenset[str] = frozenset()
    is_drawn: bool = True
    allows_thin_pool: bool = False

    @property
    def operators(self) -> int:
        return len(self.order) + 1

    @property
    def enough(self) -> int:
        """The number of agreeing operators that suffices wherever they are in the order."""
        return count_enough(self.operators, self.copies, self.allows_thin_pool and not self.has_differing_results)

    @property
    def has_differing_results(self) -> bool:
        """Whether two finished runs differ. Unlike `is_disputed`, this does not depend on who leads."""
        return len({claim for claim in self.claims.values() if not claim.is_cut_short}) > 1

    @property
    def is_disputed(self) -> bool:
        """Whether a finished run differs from the lead's claim. A run that was cut short is only silence."""
        return any(claim != self.claims[self.lead] and not claim.is_cut_short for claim in self.claims.values())

    def find_commonest(self) -> tuple[Claim, int]:
        """Return the claim of the most operators, and their number. Runs that were cut short outvote no result."""
        finished = [claim for claim in self.claims.values() if not claim.is_cut_short]
        return Counter(finished or self.claims.values()).most_common(1)[0]

    def list_agreeing(self, claim: Claim) -> set[str]:
        return {operator for operator, own in self.claims.items() if own == claim}

    def find_confirmers(self, agreeing: Collection[str]) -> list[str]:
        """Return those of the `agreeing` operators that would confirm the lead by their places, or none."""
        if not self.is_drawn or self.lead in self.distrusted or self.is_disputed:
            return []
        trusted = set(agreeing) - self.distrusted
        return [one for one in self.order[: find_prefix(self.order, trusted, self.copies - 1)] if one in trusted]

    def could_stand(self, further: Collection[str]) -> bool:
        """Return whether a claim could stand if the `further` operators, which have made none, agreed with it."""
        hoped = self.list_agreeing(self.claims[self.lead]).union(further)
        return self.find_commonest()[1] + len(further) >= self.enough or bool(self.find_confirmers(hoped))


class Verdict(NamedTuple):
    """The accepted `claim`, and the `operators` on which it rests. If the claims have `scattered`, none can stand
    any more."""

    way: Literal["order", "majority", "scattered"]
    claim: Claim | None = None
    operators: frozenset[str] = frozenset()


def count_enough(operators: int, copies: int, is_thin: bool = False) -> int:
    """Return how many agreeing operators of a pool need no order."""
    return max(operators // (3 if is_thin else 2) + 1, min(copies, operators))


def find_prefix(order: Sequence[str], agreeing: Collection[str], margin: int) -> int:
    """Return the length of the shortest first part of the order in which the agreeing ones lead by `margin`, or 0."""
    lead = 0
    for length, operator in enumerate(order, 1):
        lead += 1 if operator in agreeing else -1
        if lead == margin:
            return length
    return 0


def judge(check: Check) -> Verdict | None:
    """Return the verdict, or None if it needs more claims."""
    commonest, count = check.find_commonest()
    if count >= check.enough:
        return Verdict("majority", commonest, frozenset(check.list_agreeing(commonest)))
    first = check.claims[check.lead]
    if confirmers := check.find_confirmers(check.list_agreeing(first)):
        return Verdict("order", first, frozenset({check.lead, *confirmers}))
    return None if check.could_stand(set(check.order).difference(check.claims)) else Verdict("scattered")
