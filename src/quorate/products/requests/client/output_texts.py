"""Checks the cells of an output that are not plain numbers: sentences, dates, names and masks."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from quorate.products.requests.client.output_cells import GAP, Cell, is_hidden, is_numeric, split_words
from quorate.products.requests.client.output_tables import Budget, Finding, OutputTable, normalize_label
from quorate.products.requests.client.personal_statistics import is_measure, is_stated_average
from quorate.products.requests.client.real_tables import RealTable
from quorate.products.requests.client.revealed_counts import TOTAL
from quorate.products.requests.client.small_counts import STATED

# Years, confidence levels, bounds of p-values and the numbers of tables describe nobody.
_HARMLESS = re.compile(r"\b(in|from|to|since|year) (19|20)\d\d(?![\d/-])|\b9\d% CI|< ?0?\.0\d++|^table \d++:", re.I)


def check_texts(
    tables: Sequence[OutputTable], real: Sequence[RealTable], few: int, budget: Budget
) -> Iterator[Finding]:
    """Yield the texts and masks that describe a few people, and the texts with numbers that no check has read."""
    dates = [text for source in real for text, rows in source.end_dates.items() if rows <= few]
    for table in tables:
        yield from _check_table(table, dates, real, few, budget)


def _check_table(
    table: OutputTable, dates: Sequence[str], real: Sequence[RealTable], few: int, budget: Budget
) -> Iterator[Finding]:
    headings = {cell.key: cell.heading for row in table.rows for cell in row.cells if cell.key}
    columns: dict[int | str, list[tuple[Cell, tuple[str, ...]]]] = {}
    for line, row in zip(filter(None, table.lines), table.rows, strict=True):
        budget.spend(len(line) * (2 + len(dates)))
        has_values = not all(GAP.fullmatch(cell.text) for cell in row.cells)
        for at, cell in enumerate(line):
            columns.setdefault(cell.key, []).append((cell, row.labels))
            if not cell.row or is_hidden(cell.text) or (not cell.heading and cell.text in headings.get(cell.key, "")):
                continue
            is_json = isinstance(cell.key, str)
            is_label = has_values and at < len(line) - len(row.cells) and not is_json
            if any(date in cell.text for date in dates):
                yield Finding("extreme", cell, "this is the earliest or latest date of a real column")
            elif _has_unread_number(cell, is_label=is_label) and not (is_label and row.cells[0].heading):
                yield Finding("unchecked", cell, "the numbers and dates within its text, so read them")
            is_value = cell.label and not (is_label or is_numeric(cell.text))
            labels = (cell.label, cell.text, *(() if is_json else row.labels))
            if is_value and 1 <= _count_rows(table, labels, real, budget) <= few:
                yield Finding("small-group", cell, f"this describes at most {few} rows of the real table")
        margins = [cell for cell in line if _is_total(cell.heading)]
        yield from _find_in_margin(table, [(cell, row.labels) for cell in line[1:]], margins, real, few, budget)
    for column in columns.values():
        margins = [cell for cell, labels in column if any(map(_is_total, labels))]
        yield from _find_in_margin(table, column, margins, real, few, budget)


def _has_unread_number(cell: Cell, *, is_label: bool) -> bool:
    """Return whether a text has a number that is not a stated count or average, harmless, or a label such as 18-39."""
    if (is_label or is_numeric(cell.text)) and not re.search(r"\d,? (?!year)[^\W\d]{3}|[:=] ?\d", cell.text):
        return False
    rest = _HARMLESS.sub("", STATED.sub(" count", cell.text))
    return len(re.findall(r"(?<!\w)\d[\d.]*+(?!st|nd|rd|th)", rest)) > (rest == cell.text and is_stated_average(cell))


def _is_total(name: str) -> bool:
    return bool(TOTAL.fullmatch(split_words(name)))


def _count_rows(table: OutputTable, labels: Sequence[str], real: Sequence[RealTable], budget: Budget) -> float:
    """Return the size of the smallest real group that the labels certainly name, or infinity if they name none."""
    names = sorted(set(map(normalize_label, labels)))
    sizes = (
        source.summarize(group, budget)[0]
        for source in real
        for group, is_certain in source.find_groups(names, table.words, budget)
        if group and is_certain
    )
    return min(sizes, default=float("inf"))


def _find_in_margin(
    table: OutputTable,
    series: Sequence[tuple[Cell, tuple[str, ...]]],
    margins: Sequence[Cell],
    real: Sequence[RealTable],
    few: int,
    budget: Budget,
) -> Iterator[Finding]:
    """Yield the hidden cells of a row or column whose margin is a sum or mean that may still include them."""
    if any(is_numeric(cell.text) and (cell not in table.counts or is_measure(table, cell, real)) for cell in margins):
        hidden = {cell: (*labels, cell.heading) for cell, labels in series if is_hidden(cell.text)}
        sizes = {cell: _count_rows(table, labels, real, budget) for cell, labels in hidden.items()}
        is_small = sum(sizes.values()) <= few
        for cell in filter(sizes.get, sizes):
            if is_small:
                yield Finding("small-group", cell, "the total and the other groups may give this hidden statistic")
            else:
                yield Finding("unchecked", cell, "whether a total reveals a hidden statistic")
