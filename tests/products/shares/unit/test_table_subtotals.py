"""Generated tables with levels of subtotals that have no label: exactly the data count, or the table is refused."""

from __future__ import annotations

import math
from random import Random
from typing import Any

import pytest

pytestmark = pytest.mark.slow


np = pytest.importorskip("numpy", reason="needs the extra shares")

from quorate.tables.totals import totals_of  # noqa: E402


def tree(seed: int) -> tuple[Any, Any]:
    """The cells, and a mask of the totals. These contain what gaps withhold, and each cell is rounded by itself."""
    draw = Random(seed)
    width, size = draw.choice([1, 2, 4]), draw.choice([1e3, 1e4, 1e6])
    places, gap_share = draw.choice([0, 3]), draw.choice([0, 0.08])

    def branch(depth: int) -> list[tuple[Any, bool]]:
        if not depth:
            return [(np.round([size * draw.uniform(0.1, 1) for _ in range(width)], places), False)]
        parts = [branch(depth - 1) for _ in range(draw.randint(2, 5 if depth == 1 else 3))]
        return [(sum(part[0][0] for part in parts), True), *(row for part in parts for row in part)]

    rows = branch(draw.choice([2, 3]))[draw.choice([0, 1]) :][:: draw.choice([1, -1])]
    cells = [[one if is_total or draw.random() >= gap_share else math.nan for one in row] for row, is_total in rows]
    return np.rint(cells), np.array([is_total for _, is_total in rows])


def outcome(cells: Any, is_total: Any) -> str:
    """With `--totals drop`."""
    found = totals_of(list(cells.T), [], [])
    assert not found.sure, "a row without a label is never left out unasked"
    if found.nested:
        return "refused"
    return "right" if sorted([*found.sure, *found.doubtful]) == np.flatnonzero(is_total).tolist() else "wrong"


def test_levels_of_subtotals_are_all_found_or_refused() -> None:
    outcomes = {seed: outcome(*tree(seed)) for seed in range(60)}
    assert [seed for seed, one in outcomes.items() if one == "wrong"] == []
    assert list(outcomes.values()).count("right") >= 0.9 * len(outcomes)


def test_the_same_data_without_subtotals_raise_no_doubt() -> None:
    for cells, is_total in map(tree, range(30)):
        assert outcome(cells[~is_total], is_total[~is_total]) == "right"
