"""Selects rows by the options `rows`, `skip_rows` and `where`, and suggests these options in error messages."""

from __future__ import annotations

import difflib
import re
import shlex
import unicodedata
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from quorate.errors import BadTable, InvalidField
from quorate.tables.doubts import Choice, UnclearTable
from quorate.tables.fixed_point import is_absent
from quorate.tables.options import ReadingOptions, RowRange
from quorate.tables.spelling import is_gap, spelling_of

if TYPE_CHECKING:
    from quorate.tables.source import Source

OFFERED_LETTERS_MAX = 400
"""The longest list of rows, in characters, that is still useful in a message."""


def select_rows(source: Source, options: ReadingOptions, find_column: Callable[[str], int]) -> Any:
    """Return a mask of the rows that the options select, and store it in the source for parsing numbers."""
    is_selected = np.ones(len(source.rows), bool)
    if not (options.rows or options.skip_rows or options.where):
        return is_selected
    require_rows(options, source.numbering or range(source.rows[0], source.rows[-1] + 1))
    numbers = np.asarray(source.rows)
    if options.rows:
        is_selected &= mark_rows(options.rows, numbers)
    is_selected &= ~mark_rows(options.skip_rows, numbers)
    wanted: dict[int, Any] = {}
    conditions = [_split_condition(condition, find_column) for condition in options.where]
    for index, value, is_equal in conditions:
        texts, codes = _list_texts(source.cells(index))
        title = source.names[index] if source.names.count(source.names[index]) == 1 else ""
        name = title or f"column {index + 1}"
        _require_value(texts, value, name)
        if is_equal:
            _require_no_lookalike(texts, value, name, {other for at, other, _ in conditions if at == index})
        has_value = np.array([text == value for text in texts])[codes]
        if is_equal:
            wanted[index] = wanted.get(index, False) | has_value
        else:
            is_selected &= ~has_value
    for has_value in wanted.values():
        is_selected &= has_value
    if not is_selected.any():
        option = "where" if options.where else "skip-rows" if options.skip_rows else "rows"
        raise InvalidField("the selection leaves no row of data", field=option, fix="select more rows")
    source.is_selected = is_selected
    return is_selected


def require_rows(options: ReadingOptions, numbering: range) -> None:
    """Raise InvalidField if `rows` or `skip_rows` names a row that the table does not have."""
    for option, ranges in (("rows", options.rows), ("skip-rows", options.skip_rows)):
        for number in (end for ends in ranges for end in ends if end is not None and end not in numbering):
            fix = f"name rows from {numbering[0]} to {numbering[-1]}"
            raise InvalidField(f"the table has no row {number}", field=option, fix=fix)


def mark_rows(ranges: Sequence[RowRange], numbers: Any) -> Any:
    """Return for each of the ascending row numbers whether it is in one of the ranges."""
    is_named = np.zeros(len(numbers), bool)
    for first, last in ranges:
        end = None if last is None else np.searchsorted(numbers, last, "right")
        is_named[np.searchsorted(numbers, first) : end] = True
    return is_named


def format_rows(numbers: Iterable[int]) -> str:
    """Format row numbers in the syntax of `rows` and `skip_rows`, such as `4,8-9`."""
    ranges: list[RowRange] = []
    for number in sorted(set(map(int, numbers))):
        first = ranges.pop().first if ranges and ranges[-1].last == number - 1 else number
        ranges.append(RowRange(first, number))
    return ",".join(map(str, ranges))


def offer_skipping(options: ReadingOptions, numbers: Iterable[int] | RowRange, meaning: str = "leave it out") -> Choice:
    """Return the choice that skips these rows as well as those that are skipped already."""
    added = str(numbers) if isinstance(numbers, RowRange) else format_rows(numbers)
    return Choice({"skip_rows": ",".join((*map(str, options.skip_rows), added))}, meaning)


def offer_skipping_few(options: ReadingOptions, numbers: Sequence[int], what: str) -> list[Choice]:
    """Return the choice that skips these rows, unless they are too scattered to be listed."""
    meaning = f"leave out the {len(numbers):,} rows {what}" if len(numbers) > 1 else "leave out this row"
    choice = offer_skipping(options, numbers, meaning)
    return [choice] if len(choice.options["skip_rows"]) <= OFFERED_LETTERS_MAX else []


def refuse_cells(
    options: ReadingOptions, message: str, field: str, cells: Mapping[int, Any], has_text: bool
) -> BadTable:
    """Return the error for cells that are not numbers. `cells` maps row numbers to their content."""
    if not has_text:
        choices = [Choice({"missing": "drop"}, "skip such rows"), Choice({"missing": "zero"}, "count them as 0")]
        return UnclearTable(message, field=field, choices=choices)
    texts = {number: cell.strip() for number, cell in cells.items() if isinstance(cell, str) and not is_gap(cell)}
    choices = []
    marked = (text for text in texts.values() if spelling_of(text, has_footnotes=True))
    if not options.footnotes and (example := next(marked, "")):
        meaning = f"ignore the marks after numbers, so that {example!r} counts as {_strip_mark(example)}"
        choices.append(Choice({"footnotes": "ignore"}, meaning))
    has_digits = any(letter.isdigit() for text in texts.values() for letter in text)
    lost = ", which loses the numbers in them" if has_digits else ""
    choices.append(Choice({"missing": "drop-text"}, f"skip all rows without a plain number{lost}"))
    if texts:
        choices += offer_skipping_few(options, list(texts), "with text")
    if not has_digits:
        message += " (a column of words needs its categories)"
    return UnclearTable(message, field=field, choices=choices)


def _strip_mark(cell: str) -> str:
    spelling = spelling_of(cell, has_footnotes=True)
    return ("-" if spelling.is_negative else "") + spelling.digits if spelling else cell


def _split_condition(condition: str, find_column: Callable[[str], int]) -> tuple[int, str, bool]:
    """Return the column index, the value, and whether the test is `=`. Names and values may contain `=` too."""
    errors = []
    for sign in re.finditer("!?=", condition):
        try:
            index = find_column(condition[: sign.start()].strip())
            return index, _normalize_cell(condition[sign.end() :]), sign[0] == "="
        except BadTable as error:
            errors.append(error)
    raise errors[0]


def _list_texts(cells: Any) -> tuple[list[str], Any]:
    """Return the normalised strings of a column, and an index that maps each cell to its string."""
    distinct, codes = cells.distinct() if hasattr(cells, "distinct") else (cells, slice(None))
    return list(map(_normalize_cell, distinct)), codes


def _require_value(texts: list[str], value: str, name: str) -> None:
    if value not in texts:
        known = list(dict.fromkeys(texts))[:1000]
        near = [text for text in known if _blur(text) == _blur(value)]
        listed = ", ".join(map(repr, near or difflib.get_close_matches(value, known) or known[:8]))[:200]
        raise InvalidField(f"no row has {value!r} in column {name}", field="where", fix=f"use a value such as {listed}")


def _require_no_lookalike(texts: list[str], value: str, name: str, named: set[str]) -> None:
    """Raise InvalidField if the column has a near-duplicate of `value`, like `north` for `North`, not in `named`."""
    blurred = _blur(value)
    if other := min((text for text in set(texts) - named if _blur(text) == blurred), default=""):
        included, excluded = (shlex.quote(f"{name}{sign}{other}") for sign in ("=", "!="))
        fix = f"add --where {included} to use those rows too, or --where {excluded} to leave them out"
        raise InvalidField(f"column {name} has {other!r} as well as {value!r}", field="where", fix=fix)


def _blur(text: str) -> str:
    return unicodedata.normalize("NFKC", text).casefold().rstrip(".") or text


def _normalize_cell(cell: Any) -> str:
    """Return the text by which a cell is compared. Spacing does not matter, and the number 2020.0 is 2020."""
    if not isinstance(cell, str) and is_absent(cell):
        return ""
    text = " ".join(unicodedata.normalize("NFC", str(cell)).split())
    return text[:-2] if re.fullmatch(r"-?[0-9]+\.0", text) else text
