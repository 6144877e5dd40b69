"""A table is asked about only if there is a real doubt, and one of the printed options then gives the right sum."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("numpy", reason="needs the extra shares")
pytest.importorskip("pyarrow", reason="needs the extra shares")

from quorate.errors import BadTable
from quorate.tables import table
from quorate.tables.doubts import UnclearTable

pytestmark = pytest.mark.slow


Add = Callable[..., Any]


@pytest.fixture
def add(tmp_path: Path) -> Add:
    """Return a function that sums the column v of the given lines."""

    def add_lines(lines: list[str], **options: Any) -> Any:
        (tmp_path / "t.csv").write_text("\n".join(lines) + "\n", encoding="utf-8")
        return table(tmp_path / "t.csv", "v", **options)["v"].values.sum()

    return add_lines


def follow_choices(add: Add, lines: list[str]) -> list[Any]:
    """Return the sum that each printed option gives."""
    with pytest.raises(UnclearTable) as stop:
        add(lines)
    return [add(lines, **one.options) for one in stop.value.choices]


def test_plain_totals_on_two_levels_are_left_out(add: Add) -> None:
    lines = ["year,shop,item,v"]
    for year, (a, b, c, d) in {"y1": (311, 142, 75, 228), "y2": (407, 93, 166, 51), "y3": (129, 384, 62, 217)}.items():
        lines += [f"{year},east,tea,{a}", f"{year},east,jam,{b}", f"{year},east,Total,{a + b}"]
        lines += [f"{year},west,tea,{c}", f"{year},west,jam,{d}", f"{year},west,Total,{c + d}"]
        lines += [f"{year},Total,,{a + b + c + d}"]
    assert add(lines) == 2265


def test_a_total_of_zeros_is_left_out_with_the_other_totals(add: Add) -> None:
    lines = ["item,v", "a,311", "b,142", "Total,453", "c,0", "Total,0", "d,75", "e,228", "Total,303"]
    assert add(lines) == 756
    assert 765 in follow_choices(add, [line.replace("c,0", "c,9") for line in lines])


def test_a_named_total_of_all_blocks_is_left_out(add: Add) -> None:
    lines = ["item,v", "a,3110457", "b,1420931", "Total,4531388", "c,750263", "d,2280119", "Total,3030382"]
    lines += ["e,640871", "f,1930544", "Total,2571415", "g,0", "Total,0"]
    assert add([*lines, "Total of the fund,10133185"]) == 10133185
    assert 10133185 in follow_choices(add, [*lines, "All Seasons,10133185"])


def test_a_frequent_name_that_begins_with_all_is_data(add: Add) -> None:
    names = [
        f"part {chr(97 + at // 26)}{chr(97 + at % 26)}" if at % 9 != 4 else "All Purpose Flour" for at in range(90)
    ]
    values = [100 + at * at * 37 % 811 for at in range(90)]
    assert add(["item,v", *(f"{name},{value}" for name, value in zip(names, values, strict=True))]) == sum(values)


def test_the_name_davon_is_not_the_german_for_of_which(add: Add) -> None:
    assert add(["name,v", "Ann B. Cole,97", "Davon E. Ford,61", "Gil H. Ames,23"]) == 181
    assert 181 in follow_choices(add, ["name,v", "Obst,97", "Davon Birnen,61", "Brot,23"])


def test_names_above_a_time_series_belong_to_the_header(add: Add) -> None:
    assert add(["Index,Prices", "Key,XQ", "Date,v", "2031-01-06,31", "2031-01-07,14", "2031-01-08,9"]) == 54


def test_the_first_breakdown_below_a_total_is_offered(add: Add) -> None:
    lines = ["group,u,v", "Total,90417,57345", "young,61283,45641", "old,29134,11704"]
    lines += ["by bus,40877,21283", "by car,52961,33037", "on foot,31502,19410"]
    assert 57345 in follow_choices(add, lines)


def test_skipping_only_the_labelled_total_is_offered(add: Add) -> None:
    lines = ["group,v", "a,328", "b,203", "c,2350", "d,319", "Total Result,2714"]
    assert 3200 in follow_choices(add, lines)


def test_skipping_only_calculated_rows_is_offered(add: Add) -> None:
    lines = ["kind,v", "Fruit,97", "of which pears,61", "Bread,23", "Milk,48", "Eggs,19", "Percent change,4"]
    assert 187 in follow_choices(add, lines)


def test_a_name_that_occurs_twice_may_mean_a_later_header(add: Add) -> None:
    lines = ["town,v,v", "a,31,5", "b,14,8", "place,u,v", "c,9,2", "d,6,1"]
    with pytest.raises(BadTable, match=r"two columns named .*--header-row 4"):
        add(lines, header_row=1)
    assert add(lines, header_row=4) == 3
