"""Chooses whom a check asks next. That decides its cost and time, and who reads its input, but not its odds."""

from __future__ import annotations

from collections.abc import Collection
from typing import Literal

from quorate.verify.check.counting import Check

Pace = Literal["patient", "prompt", "urgent"]
"""A patient check waits for sleepers, since each one that it passes over costs a further run. An urgent one asks a
majority, whose result need not wait for earlier checks."""


def choose_operators(
    check: Check,
    available: Collection[str],
    expected: Collection[str],
    asleep: Collection[str] = (),
    pace: Pace = "prompt",
) -> list[str]:
    """Return the fewest `available` operators whose agreement would bring a verdict.

    The `available` ones are awake and have not been asked. The `expected` ones have been asked, and are not late. Those
    `asleep` may still come. A prompt check waits for them only if it has no other way.
    """
    pending = set(expected).difference(check.claims)
    usable = [one for one in check.order if one in available and one not in check.claims and one not in pending]
    missing = check.enough - check.find_commonest()[1] - len(pending)
    by_majority = sorted(usable, key=check.distrusted.__contains__)[: max(0, missing)]
    if pace == "urgent":
        return by_majority
    hoped = check.list_agreeing(check.claims[check.lead]) | pending
    if check.find_confirmers(hoped):
        return []
    waits = pace == "patient" or not check.could_stand({*pending, *usable})
    confirmers = check.find_confirmers(hoped.union(usable, asleep if waits else ()))
    by_order = [one for one in confirmers if one not in hoped]
    if confirmers and len(by_order) <= missing:
        return [one for one in by_order if one in available]
    return by_majority


def avoid_crowded(
    check: Check, chosen: list[str], available: Collection[str], expected: Collection[str], crowded: Collection[str]
) -> list[str]:
    """Return confirmers that are not `crowded` in place of the `chosen` ones, if that costs at most one further run."""
    if set(crowded).isdisjoint(chosen):
        return chosen
    hoped = check.list_agreeing(check.claims[check.lead]).union(expected)
    confirmers = check.find_confirmers(hoped | set(available).difference(crowded))
    others = [one for one in confirmers if one not in hoped]
    return others if 0 < len(others) <= len(chosen) + 1 else chosen
