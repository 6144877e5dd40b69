"""Every column is attacked: each of its cells is changed, one at a time, and some rule must see it."""

from __future__ import annotations

import random
import re
from collections.abc import Callable, Iterator, Mapping
from functools import cache

import numpy as np
import pytest
from numpy.typing import NDArray
from tests.support import long_mode
from tests.support.proof_attacks.rich_run import rich_case
from tests.support.proof_attacks.rules import Column, Form, Sheet, honest_cells, traces_of
from tests.support.proof_lab import P

pytestmark = pytest.mark.slow


Rows = NDArray[np.bool_]
Where = Callable[[Mapping[str, Column]], Rows]
TABLES = ("cpu", "sums", "orders", "products", "bits", "access", "memory", "program", "bytes", "hash")


def unasked(cells: Mapping[str, Column]) -> Rows:
    return np.equal(cells["work_count"] + cells.get("test_count", 0), 0)


def outside(cells: Mapping[str, Column]) -> Rows:
    return np.equal(sum(cells[f"offset{place}"] for place in range(8)), 0)


def difference(cells: Mapping[str, Column], places: range) -> Rows:
    return np.any([cells[f"a{place}"] != cells[f"b{place}"] for place in places], axis=0)


FREE: list[tuple[str, Where, str]] = [
    ("cpu/flag", lambda cells: cells["works"] == 0, "a step without work has one way on"),
    ("cpu/b_time", lambda cells: cells["reads"] == 0, "a constant has no time"),
    ("(sums|orders|products|bits|hash)/.*", unasked, "the row says nothing on the bus `work`"),
    ("orders/inverse0", lambda cells: ~difference(cells, range(6, 8)), "zero has no inverse"),
    ("orders/inverse1", lambda cells: cells["upper"] == 0, "zero has no inverse"),
    ("products/inverse", lambda cells: cells["flag"] == 0, "zero has no inverse"),
    (r"access/(time\d|old15)", outside, "an access outside the memory uses no cell"),
    ("access/.*", lambda cells: outside(cells) & (cells["beyond"] + cells["far"] == 0), "the row says nothing"),
]
"""The written list: columns in which a change can pass, the rows in which it can, and why that does no harm."""


def uses(forms: tuple[Form, ...], name: str) -> bool:
    return any(used == name for form in forms for used, _ in form)


def on_bus(sheet: Sheet, name: str) -> Column:
    """For each row, a hash of all that it says with this column. Equal messages with opposite counts cancel."""
    total = np.zeros_like(sheet.known[""])
    for lookup in sheet.lookups:
        if uses((lookup.times, *lookup.message), name):
            message, count = sheet.said(lookup)
            total += ((message ^ message >> 29) * 0x2545F4914F6CDD1D >> 20) % P * (count % P) % P
    return total % P


def refusing(sheet: Sheet, name: str, changed: Column) -> Rows:
    """For each row, whether a rule breaks if that row alone takes its value from `changed`."""
    before, refused = on_bus(sheet, name), np.zeros(len(changed), dtype=bool)
    for used, ahead in ((name, 0), (f"{name}'", 1)):
        if used not in sheet.known:
            continue
        honest, sheet.known[used] = sheet.known[used], np.roll(changed, -ahead)
        for constraint in sheet.constraints:
            if not refused.all() and any(uses(product, used) for product in constraint.products):
                refused |= np.roll(sheet.failing(constraint), ahead)
        refused |= on_bus(sheet, name) != before
        sheet.known[used] = honest
    return refused


@cache
def passing(table: str) -> dict[str, Rows]:
    """For each column, the rows in which some change passes."""
    case, chance = rich_case(hidden=True), np.random.default_rng(long_mode.FRESH)
    cells = honest_cells(case)[table]
    sheet = Sheet(case.tables[table], cells)

    def changes(column: Column) -> Iterator[Column]:
        return ((column + by) % P for by in (1, -1, chance.integers(2, P - 1, len(column))))

    return {name: ~np.all([refusing(sheet, name, it) for it in changes(cells[name])], axis=0) for name in cells}


def test_these_are_all_tables() -> None:
    assert tuple(rich_case(hidden=True).tables) == TABLES


@pytest.mark.parametrize("table", TABLES)
def test_a_changed_cell_passes_only_where_the_list_says(table: str) -> None:
    cells, needed = honest_cells(rich_case(hidden=True))[table], set()
    for name, rows in passing(table).items():
        assert not rows.all(), f"no row holds {name}"
        unexplained = rows.copy()
        for columns, where, _ in FREE:
            if re.fullmatch(columns, f"{table}/{name}") and (rows & where(cells)).any():
                unexplained &= ~where(cells)
                needed.add(columns)
        assert not unexplained.any(), f"{name} is free in rows {unexplained.nonzero()[0]}"
    assert needed == {columns for columns, _, _ in FREE if re.fullmatch(columns.partition("/")[0], table)}


def with_real_proofs(count: int | None) -> None:
    chance = random.Random(long_mode.FRESH)
    plain = rich_case(hidden=False)
    columns = [(table, name) for table in plain.tables for name in plain.tables[table].names("columns")]
    if count is None:
        columns += [("hash", name) for name in passing("hash")][::8]
    for table, name in chance.sample(columns, count or len(columns)):
        case = rich_case(hidden=table == "hash")
        cells = honest_cells(case)
        changed = (cells[table][name] + 1) % P
        row = refusing(Sheet(case.tables[table], cells[table]), name, changed).argmax()
        cells[table][name][row] = changed[row]
        assert not case.holds(case.prove(traces_of(cells))), f"{table}/{name} in row {row}"


def test_the_verifier_refuses_a_changed_cell_that_a_rule_sees() -> None:
    with_real_proofs(long_mode.sample(4, large=10))


@long_mode.long_mode_only
def test_the_same_with_every_column() -> None:
    with_real_proofs(None)
