"""Finds the categories that a filter excludes by name, as `t[t["arm"] != "c"]` does.

This reads only the recorded steps and the ranges, and never the data, so a plan may depend on it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from quorate.products.shares.client.frames.sources import Cells, Rows, gate_of
from quorate.products.shares.client.tracing.secret import Secret

_Range = tuple[int, int]


def _multiply(x: _Range, y: _Range) -> _Range:
    products = [first * second for first in x for second in y]
    return min(products), max(products)


def _compare_equal(x: _Range, y: _Range) -> _Range:
    is_certain = len({*x, *y}) == 1
    is_possible = x[0] <= y[1] and y[0] <= x[1]
    return int(is_certain), int(is_possible)


def _select(condition: _Range, if_true: _Range, if_false: _Range) -> _Range:
    ends = [end for value in condition for end in (if_true if value else if_false)]
    return min(ends), max(ends)


_RANGE_OF: dict[str, Callable[..., _Range]] = {
    "add": lambda x, y: (x[0] + y[0], x[1] + y[1]),
    "subtract": lambda x, y: (x[0] - y[1], x[1] - y[0]),
    "multiply": _multiply,
    "less": lambda x, y: (int(x[1] < y[0]), int(x[0] < y[1])),
    "equal": _compare_equal,
    "select": _select,
}
"""The operations of which conditions consist. Each maps the ranges of its operands in a row to that of its result."""


def list_used_categories(cells: Cells, rows: Rows) -> list[Any]:
    """Return the categories of a column that these rows may have, in their order."""
    possible = [(code, label) for code, label in enumerate(cells.categories) if label not in cells.excluded]
    if rows.keep is None:
        return [label for _, label in possible]
    return [label for code, label in possible if _may_keep(rows.keep, cells, code)]


def note_exclusions(cells: Cells, rows: Rows) -> Cells:
    """Return the cells with the categories that the filter excludes. A merge, `concat` or `dropna` would hide them."""
    return cells._replace(excluded=frozenset(cells.categories).difference(list_used_categories(cells, rows)))


def _may_keep(keep: Secret, cells: Cells, code: int) -> bool:
    """Return whether the mask `keep` can be True in a row in which the column has this code."""
    recording = keep.tracing.recording
    ranges = {gate_of(cells.values): (code, code)}
    if cells.presence is not None:
        ranges[gate_of(cells.presence)] = (1, 1)

    def find_range(at: int) -> _Range:
        return ranges.get(at, (recording.gates[at].low, recording.gates[at].high))

    for at, step in recording.steps.items():
        if step.operation in _RANGE_OF and not ranges.keys().isdisjoint(step.operands):
            ranges[at] = _RANGE_OF[step.operation](*map(find_range, step.operands))
    return find_range(gate_of(keep))[1] > 0
