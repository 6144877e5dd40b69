"""Explains the flags (disclosure risks in outputs), and lists what a checker confirms, as in ACRO and OpenSAFELY."""

from __future__ import annotations

from quorate.products.requests.rules.description import ReleaseRules

MEANINGS = {
    "small-group": "A statistic of one person is that person's value, and a few people can work out each other's. "
    "Ask the analyst to merge or leave out the group, also from totals.",
    "revealed": "A masked count can be worked out from totals, percentages or another output. "
    "Ask the analyst to round all counts, and to compute totals and percentages from the rounded counts.",
    "extreme": "A minimum or maximum is usually one person's value. Ask the analyst for quartiles, with the count.",
}
"""Why each flag about statistics matters, and how the analyst can correct the output."""


def build_checklist(rules: ReleaseRules) -> tuple[str, ...]:
    """Return the statements that should be true of every released output."""
    few = max(rules.small_count_max, 1)
    return (
        "You understand each output, and the request's purpose needs it.",
        "No row, label, message or point of a figure describes a single person.",
        f"Each count is 0 or above {few}, also behind a percentage, a bar or a step of a survival curve.",
        "No masked count follows from totals, percentages, other outputs or earlier releases.",
        f"Each statistic comes with the size of its group, which is above {few}.",
        "No minimum or maximum is shown, unless many people share it.",
        "No one or two people make up nearly all of a sum or mean.",
        "No 0 or 100% reveals something about everyone in a group.",
        "Each model has at least 10 residual degrees of freedom.",
    )
