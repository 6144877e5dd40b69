"""Formats amounts of money in credits for display. Protocol values, JSON and options use micro-credits."""

from __future__ import annotations

MICRO = 10**6
ROUGH_MICRO = 1_000  # the step to which `rough` amounts are rounded


def in_credits(micro: int, *, unit: bool = True, rough: bool = False) -> str:
    """Format micro-credits as credits: 3120 becomes "0.00312 credits". `rough` rounds amounts of at least a thousandth
    of a credit to thousandths, and `unit=False` omits the word "credits"."""
    size = abs(micro)
    if rough and size >= ROUGH_MICRO:
        size = (size + ROUGH_MICRO // 2) // ROUGH_MICRO * ROUGH_MICRO
    sign = "-" if micro < 0 else ""
    number = sign + f"{size // MICRO:,}.{size % MICRO:06}".rstrip("0").removesuffix(".")
    return f"{number} {'credit' if size == MICRO else 'credits'}" if unit else number


def above_budget(what: str, needed_micro: int, budget_micro: int) -> str:
    return f"the {what} may cost up to {in_credits(needed_micro)}, but its budget is {in_credits(budget_micro)}"
