"""Tells an owner, before it consents, what a study with an outline can still reveal about a single row."""

from __future__ import annotations

from collections.abc import Collection, Iterator

_BY_OPERATION = {
    "quantiles": "A minimum, a maximum or a median is the value of a single row.",
    "kaplan_meier": "The steps of a survival curve can reveal the times of single rows.",
    "pairs": "The study compares each row with every other, which can single one out without being suppressed.",
    "join": (
        "AN OWNER THAT LIES ABOUT ITS TABLE CAN AIM THE JOIN AT ONE PERSON, and read that person's values and whether "
        "you have them at all."
    ),
}


def list_warnings(operations: Collection[str], *, has_one_row: bool, is_matched: bool) -> Iterator[str]:
    """Yield complete sentences. `is_matched` says that all tables have the same people, in one order."""
    if has_one_row:
        yield "YOUR TABLE IS A SINGLE ROW, WHICH THE MINIMUM DOES NOT PROTECT: the results may reveal its numbers."
        return
    yield (
        "No noise is added. The difference between two results, or to what somebody already knows, can "
        "reveal a single row. The rows of the proposer count towards the minimum. A formula can also give nearly all "
        "weight to one row, so read the formulas."
    )
    yield from (sentence for name, sentence in _BY_OPERATION.items() if name in operations)
    if is_matched:
        yield "AN OWNER THAT LIES ABOUT ITS COLUMNS CAN AIM THE RESULTS AT ONE PERSON, and read that person's values."
