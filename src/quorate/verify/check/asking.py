"""Chooses whom a check asks next. That decides its cost and time, and who reads its input, but not its odds."""

from __future__ import annotations

from collections.abc import Collection
from typing import Literal

from quorate.verify.check.counting import Check

Pace = Literal["patient", "prompt", "urgent"]
"""A patient check waits for sleepers, since each one that it passes over costs a further run. An urgent one asks a
majority, whose result need not wait for earlier checks."""


def choose_operators(
    check: Check, available: Collection[str], expected: Collection[str], pace: Pace = "prompt"
) -> list[str]:
    """Return the fewest `available` operators whose agreement would bring a verdict, or all if they are too few.

    The `available` ones are awake and have not been asked. The `expected` ones have been asked, and are not late.
    """
    pending = set(expected).difference(check.claims)
    unasked = [one for one in check.order if one not in check.claims and one not in pending]
    usable = [one for one in unasked if one in available]
    missing = check.enough - check.find_commonest()[1] - len(pending)
    by_majority = sorted(usable, key=check.distrusted.__contains__)[: max(0, missing)]
    if pace == "urgent":
        return by_majority
    hoped = check.list_agreeing(check.claims[check.lead]) | pending
    if check.find_confirmers(hoped):
        return []
    confirmers = check.find_confirmers(hoped.union(unasked if pace == "patient" else usable))
    by_order = [one for one in confirmers if one not in hoped]
    if confirmers and len(by_order) <= missing:
        return [one for one in by_order if one in available]
    return by_majority
