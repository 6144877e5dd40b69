"""A table is asked about only if there is a real doubt, and one of the printed options then gives the right sum."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest

pytest.importorskip("numpy", reason="needs the extra shares")
pytest.importorskip("pyarrow", reason="needs the extra shares")

from quorate.cli.jobs.table_questions import ask_for_options, describe_choices
from quorate.cli.terminal import confirmation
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


def write_ledger(first: str, second: str, funds: int = 4) -> tuple[list[str], int]:
    """Return the lines and the sum of a table in which, fund by fund, the rows of two labels balance."""
    draw = Random(1)
    lines = ["fund,kind,v"]
    for fund in range(funds):
        costs = [draw.randrange(10_000, 90_000) for _ in range(7)]
        part = draw.randrange(20_000, 60_000)
        lines += [f"f{fund}x,{first},{amount}" for amount in (part, sum(costs) - part)]
        lines += [f"f{fund}x,{second},{amount}" for amount in costs]
    return lines, sum(int(line.split(",")[2]) for line in lines[1:])


@pytest.mark.parametrize(("first", "second", "funds"), [("Revenue", "Expense", 4), ("Soll", "Haben", 1)])
def test_the_sides_of_a_ledger_do_not_contain_each_other(add: Add, first: str, second: str, funds: int) -> None:
    lines, whole = write_ledger(first, second, funds)
    assert add(lines) == add([*lines, f"Total,,{whole}"]) == whole
    assert follow_choices(add, write_ledger(first, "detail", funds)[0])[:2] == [whole, whole // 2]


def test_the_totals_of_both_sides_are_not_summed(add: Add) -> None:
    lines, whole = write_ledger("Revenue", "Expense")
    assert whole in follow_choices(add, [*lines, f"city,Revenue,{whole // 2}", f"city,Expense,{whole // 2}"])


def test_the_highest_account_number_makes_no_total(add: Add) -> None:
    draw = Random(2)
    accounts = [f"item {at}x,{4000 + 7 * at}" for at in range(70)]
    accounts.insert(30, "Amount set against the last approved project total,9105")
    rows = [(account, draw.randrange(100, 9000)) for account in accounts * 4]
    assert add(["name,code,v", *(f"{account},{v}" for account, v in rows)]) == sum(v for _, v in rows)


def test_a_question_about_many_rows_fits_on_ten_lines(add: Add, monkeypatch: pytest.MonkeyPatch) -> None:
    lines = ["kind,v", *(f"Fruit,{900 + at * at % 97}\nof which pears,{at}" for at in range(300))]
    with pytest.raises(UnclearTable) as stop:
        add(lines)
    assert add(lines, **describe_choices(stop.value)["choices"][1]["options"]) == sum(range(300))
    assert stop.value.advice.for_command_line().startswith("pass --totals keep to count every row, or --json")
    assert len(str(stop.value)) < 780
    shown: list[str] = []
    monkeypatch.setattr(confirmation, "choose", lambda question, answers: shown.extend([question, *answers]))
    ask_for_options(stop.value, [])
    assert 3 <= len(shown) <= sum(len(line) // 80 + 1 for line in shown) < 10


def test_a_side_that_is_listed_twice_is_not_summed(add: Add) -> None:
    lines, _ = write_ledger("Revenue", "Expense")
    with pytest.raises(UnclearTable, match="subtotals"):
        add([*lines, *(line for line in lines if "Expense" in line)])
