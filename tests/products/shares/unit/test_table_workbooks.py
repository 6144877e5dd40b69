"""What a workbook states is used: formulas, hidden rows and sheets, and currency formats."""

from __future__ import annotations

import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("numpy", reason="needs the extra shares")
pytest.importorskip("pyarrow", reason="needs the extra shares")

import xlsxwriter

from quorate.errors import InvalidField
from quorate.tables import table
from quorate.tables.doubts import UnclearTable
from quorate.tables.workbook_facts import classify_formula

pytestmark = pytest.mark.slow


ROWS = [("key", "v"), ("a", 310), ("b", 140), ("c", 75), ("d", 22)]


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def add_sheet(book: Any, rows: Sequence[Sequence[Any]], name: str | None = None) -> Any:
    sheet = book.add_worksheet(name)
    for at, row in enumerate(rows):
        sheet.write_row(at, 0, row)
    return sheet


def follow_choices(path: str = "t.xlsx") -> tuple[str, list[float]]:
    """Return the question about the column v, and the sum that each of its choices gives."""
    with pytest.raises(UnclearTable) as stop:
        table(path, "v")
    return str(stop.value), [table(path, "v", **one.options)["v"].values.sum() for one in stop.value.choices]


@pytest.mark.parametrize(
    ("formula", "kind"),
    [
        ("SUM(B2:B8)", "sure"),
        ("SUBTOTAL(109, $B$2:$B$8)", "sure"),
        ("ROUND(SUM(B2:B8),1)", "sure"),
        ("ROUND(AVERAGE(B2:B8),1)", "doubtful"),
        ("+B3+B8", "doubtful"),
        ('SUMIF(A:A,"x",B:B)', "doubtful"),
        ("SUM(C:C)", ""),
        ("SUM(May!B:B)", ""),
        ("SUM(B10:B20)", "sure"),
        ("100-SUM(B2:B8)", "doubtful"),
        ("AVERAGE(B8,B10)", "doubtful"),
        ('SUMIF(A2:A8,"x",B2:B8)', "doubtful"),
        ("SUBTOTAL(109,Sales[v])", "doubtful"),
        ("B8+A9", ""),
        ("B8*1.02", ""),
        ("SUM(A$2:A9)", ""),
        ("SUM(C9:F9)", ""),
        ("SUM(May!B2:B8)", ""),
    ],
)
def test_only_an_aggregate_of_its_own_column_is_sure(formula: str, kind: str) -> None:
    assert classify_formula(formula, 9, 1, (9, 1)) == kind


def test_formulas_over_their_column_are_left_out_whatever_their_label() -> None:
    with xlsxwriter.Workbook("t.xlsx") as book:
        sheet = add_sheet(book, [*ROWS, ("So far",), ("Best",), ("Worst",)])
        for row, (formula, value) in enumerate([("SUM(B2:B4)", 525), ("MAX(B2:B5)", 310), ("MIN(B2:B5)", 22)], 5):
            sheet.write_formula(row, 1, formula, None, value)
    found = table("t.xlsx", "v")
    assert found["v"].values.tolist() == [310, 140, 75, 22]
    assert "4 rows used, from row 2 to 5; skipped totals in rows 6, 7, 8" in found.reading


def test_a_shared_formula_moves_with_its_cell() -> None:
    with xlsxwriter.Workbook("plain.xlsx") as book:
        sheet = add_sheet(book, [("key", "u", "v"), ("a", 1, 31), ("b", 5, 14), ("c", 2, 9), ("Best",)])
        sheet.write_formula("B5", "MAX(B2:B4)", None, 5)
        sheet.write_formula("C5", "SHARED", None, 31)
    with zipfile.ZipFile("plain.xlsx") as plain, zipfile.ZipFile("t.xlsx", "w") as shared:
        for name in plain.namelist():
            data = plain.read(name).replace(b"<f>MAX", b'<f t="shared" ref="B5:C5" si="0">MAX')
            shared.writestr(name, data.replace(b"<f>SHARED</f>", b'<f t="shared" si="0"/>'))
    assert table("t.xlsx")["v"].values.tolist() == [31, 14, 9]


def test_a_running_balance_is_data() -> None:
    with xlsxwriter.Workbook("t.xlsx") as book:
        sheet = add_sheet(book, [("paid", "v"), (40, 40), (7,), (11,), (3,)])
        for row, value in enumerate([47, 58, 61], 3):
            sheet.write_formula(f"B{row}", f"B{row - 1}+A{row}", None, value)
    assert table("t.xlsx")["v"].values.tolist() == [40, 47, 58, 61]


@pytest.mark.parametrize("has_total", [False, True])
def test_hidden_rows_are_counted_and_reported(has_total: bool) -> None:
    with xlsxwriter.Workbook("t.xlsx") as book:
        sheet = add_sheet(book, ROWS)
        sheet.autofilter("A1:B5")
        sheet.set_row(2, options={"hidden": True})
        if has_total:
            sheet.write_formula("B6", "SUBTOTAL(9,B2:B5)", None, 407)
    whole, shown = table("t.xlsx", "v"), table("t.xlsx", "v", hidden="drop")
    assert [one["v"].values.sum() for one in (whole, table("t.xlsx", "v", hidden="keep"), shown)] == [547, 547, 407]
    assert "counted 1 hidden row, which --hidden drop leaves out" in whole.reading
    assert "skipped hidden row 3" in shown.reading
    assert "counted" not in shown.reading


def test_a_hidden_sheet_with_the_column_is_asked_about() -> None:
    with xlsxwriter.Workbook("t.xlsx") as book:
        add_sheet(book, [("key", "v"), ("files", 2)], "Summary")
        add_sheet(book, ROWS, "Data").hide()
        add_sheet(book, [("key", "w"), ("a", 9)], "Other")
    said, sums = follow_choices()
    assert "the sheet 'Summary' and in the hidden sheet 'Data'" in said
    assert sums == [2, 547]
    with pytest.raises(UnclearTable, match="--sheet Other"):
        table("t.xlsx", "w")


def test_several_currency_formats_are_asked_about() -> None:
    with xlsxwriter.Workbook("t.xlsx") as book:
        sheet = add_sheet(book, ROWS)
        for row, code in enumerate(['#,##0 "€"', "[$€-407]0.00", "[$¥-411]#,##0", "0 [$EUR]"], 1):
            sheet.write(row, 1, ROWS[row][1], book.add_format({"num_format": code}))
    said, sums = follow_choices()
    assert "different currencies: €, ¥" in said
    assert sums == [472, 75]


def test_pence_among_pounds_are_not_added_as_pounds() -> None:
    Path("t.csv").write_text("key,v\na,£2.40\nb,65 p\nc,£1.10\n", encoding="utf-8")
    with pytest.raises(UnclearTable, match=r"row 3 .*65 p"):
        table("t.csv", "v")


def test_a_workbook_that_is_not_xlsx_says_what_was_not_checked() -> None:
    cells = ['"string"><text:p>v</text:p></table:table-cell>', '"float" office:value="7"/>']
    rows = "".join(f"<table:table-row><table:table-cell office:value-type={one}</table:table-row>" for one in cells)
    with zipfile.ZipFile("t.ods", "w") as book:
        book.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        book.writestr("META-INF/manifest.xml", "<manifest/>")
        book.writestr("content.xml", f'<office:body><table:table table:name="A">{rows}</table:table></office:body>')
    assert "checked only in xlsx" in table("t.ods", "v").reading
    with pytest.raises(InvalidField, match="hidden rows cannot be read"):
        table("t.ods", hidden="drop")
