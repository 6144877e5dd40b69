"""Reads a space-separated table by the character positions of its cells.

Splitting at spaces misplaces cells after an empty cell or a name of two words, and in a header without a name for the
row labels. Positions correct that only if all rows agree on them. Otherwise the split stays, and `UnevenRows` checks
it. pandas' `read_fwf` is unsuitable, because it returns columns whether or not the rows are aligned.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterable
from itertools import zip_longest
from typing import Any

import numpy as np

from quorate.tables.dialect import SAMPLE_ROWS
from quorate.tables.grid import Grid
from quorate.tables.header import Header
from quorate.tables.limits import require_within
from quorate.tables.options import ReadingOptions
from quorate.tables.spelling import Kind, kind_of
from quorate.tables.text_column import TextColumn, column_from, column_with

Rows = list[list[str]]
_QUOTED = re.compile(r'(?<!\S)"(?:[^"]|"")*"(?!\S)')
_RULE = re.compile(r"[-=+_ ]*[-=_]{3}[-=+_ ]*")
_FILLER = "\ufdd0"
"""Pads a wide character to its width. Unicode reserves this code and the next for internal use."""
_QUOTED_SPACE = "\ufdd1"


def align_grid(data: bytes, grid: Grid, header: Header, rows: Any, name: str, options: ReadingOptions) -> Grid | None:
    """Return the grid with the header and these rows cut by position, or None if positions do not correct it."""
    line_ends = np.flatnonzero(np.frombuffer(data, np.uint8) == ord("\n")) + 1
    if len(line_ends) != grid.height or not len(rows):  # a quoted cell may have several lines
        return None
    lines = column_from(data, np.concatenate([[0], line_ends]))
    has_quotes = options.quotes != "text"
    top = [at for at in header.rows if not _RULE.fullmatch(lines[at].strip())]
    names = _read_lines(lines, top, has_quotes)
    if np.ptp(grid.widths[np.concatenate([top, rows]).astype(int)]) == 0:
        # Rows of equal length are shifted only if a further word makes up for an empty cell.
        sample = _cut_lines(names, _read_lines(lines, _choose_sample(grid, header, rows), has_quotes))
        if sample is None or all(map(all, sample)):
            return None
    cut = _cut_lines(names, _read_lines(lines, rows, has_quotes))
    if cut is None:
        return None
    require_within(name, columns=len(cut[0]), cells=len(cut[0]) * grid.height)
    placed = dict(zip([*top, *rows.tolist()], cut, strict=True))
    for at in rows.tolist() if options.uneven else ():
        _drop_remark(placed[at])
    table = [
        [_restore_cell(cell, has_quotes) for cell in placed[at]] if at in placed else grid.row(at)[: grid.widths[at]]
        for at in range(grid.height)
    ]
    return Grid(list(map(column_with, zip_longest(*table, fillvalue=""))), np.array(list(map(len, table))))


def _drop_remark(row: list[str]) -> None:
    """Remove the words after a number, as in `10 estimated`, where splitting at spaces also gives just the number."""
    for index, cell in enumerate(row):
        first, _, rest = cell.partition(" ")
        if rest and kind_of(first) is Kind.NUMBER:
            row[index] = first
        if rest or not cell:
            return


def _choose_sample(grid: Grid, header: Header, rows: Any) -> list[int]:
    """Return the first rows, and for each column of numbers the first rows with each of its words."""
    sample = set(rows[:SAMPLE_ROWS].tolist())
    for index in header.numeric:
        column = grid.columns[index]
        with_words = rows[column.take(rows).matches(r"^[^-+.\d]")]
        _, firsts = np.unique(column.take(with_words).distinct()[1], return_index=True)
        sample.update(with_words[firsts[:SAMPLE_ROWS]].tolist())
    return sorted(sample)


def _read_lines(lines: TextColumn, rows: Iterable[int], has_quotes: bool) -> list[str]:
    texts = (lines[at].rstrip("\r\n") for at in rows)
    if not has_quotes:
        return list(texts)
    return [_QUOTED.sub(lambda cell: cell[0].replace(" ", _QUOTED_SPACE), one) if '"' in one else one for one in texts]


def _restore_cell(cell: str, has_quotes: bool) -> str:
    if has_quotes and cell.startswith('"') and _QUOTED.fullmatch(cell):
        cell = cell[1:-1].replace('""', '"')
    return cell.replace(_FILLER, "").replace(_QUOTED_SPACE, " ")


def _cut_lines(names: list[str], body: list[str]) -> Rows | None:
    """Return the cells of the header's lines and of the body's, with equally many in each, or None."""
    if len(names) == 1 and names[0].split()[0] == "#":  # numpy and gnuplot write the header as a comment
        words = names[0].split()[1:]
        if all(len(line.split()) == len(words) for line in body):
            return _cut_aligned(names, body) or [words, *map(str.split, body)]
    return _cut_at_tabs_or_spaces(names, body) or _cut_aligned(names, body)


def _cut_at_tabs_or_spaces(names: list[str], body: list[str]) -> Rows | None:
    """Cut a table in which exactly one tab or space follows each cell, even an empty one, as CSV writers make it."""
    lines = names + body
    sign = "\t" if "\t" in lines[0] else " "
    if sign not in lines[0] or len({line.count(sign) for line in lines}) > 1:
        return None
    rows = [line.split(sign) for line in lines]
    is_mixed = any(len(cell.split()) > 1 and _ends_with_number(cell) for row in rows for cell in row)
    is_named = all(rows[0][1:]) and (bool(rows[0][0]) or all(row[0] for row in rows[1:]))
    return rows if not is_mixed and (is_named if names else any(map(all, rows))) else None


def _cut_aligned(names: list[str], body: list[str]) -> Rows | None:
    lines = names + body
    if not any(re.search(r"^ |  |\t", line.rstrip()) for line in lines):  # without padding, alignment is chance
        return None
    # pandas pads to a number of characters, R and `column` to a width on the screen, and printf to a number of bytes.
    measures = [len] if all(map(str.isascii, lines)) else [len, _measure_on_screen, _measure_in_bytes]
    readings = [_cut_columns([_widen(line, measure) for line in lines], len(names)) for measure in measures]
    found = [reading for reading in readings if reading]
    if len(found) > 1 and len({tuple(bool(cell) for row in reading for cell in row) for reading in found}) > 1:
        return None
    return next(iter(found), None)


def _measure_on_screen(character: str) -> int:
    return 2 if unicodedata.east_asian_width(character) in "WF" else 1


def _measure_in_bytes(character: str) -> int:
    return 1 if character == _QUOTED_SPACE else len(character.encode())


def _widen(line: str, measure: Callable[[str], int]) -> str:
    if not line.isascii():
        line = "".join(character.ljust(measure(character), _FILLER) for character in line)
    return line.expandtabs()


def _cut_columns(lines: list[str], header_lines: int) -> Rows | None:
    spans = _join_words(_find_spans(lines), lines[:header_lines], lines[header_lines:])
    if len(spans) < 2:
        return None
    columns = []
    has_row_labels = bool(header_lines) and not any(line[spans[0]].strip() for line in lines[:header_lines])
    for number, span in enumerate(spans):
        cells = [line[span] for line in lines]
        is_unnamed = header_lines and number and not "".join(cells[:header_lines]).strip()
        if is_unnamed or not _is_flush(cells[header_lines:]):
            return None
        # A header that is merely indented must not pass for one that leaves out the row labels.
        if has_row_labels and not any(_is_flush([cells[0], cell]) for cell in cells[header_lines:]):
            return None
        columns.append([cell.strip() for cell in cells])
        if any("  " in cell for cell in columns[-1]):
            return None
    rows = list(map(list, zip(*columns, strict=True)))
    body = rows[header_lines:]
    # R and pandas continue a wide table below itself, with the names of other columns.
    if has_row_labels and not all(row[0] for row in body):
        return None
    # Without a header, only a full row of single words proves that no columns were joined or split.
    if not header_lines and not any(all(row) and " " not in "".join(row) for row in body[1:] or body):
        return None
    return None if _has_joined_numbers(body) else rows


def _find_spans(lines: list[str]) -> list[slice]:
    """Return the ranges of positions between those that are blank in every line."""
    is_used = np.zeros(max(map(len, lines)), bool)
    for line in lines:
        is_used[: len(line)] |= np.frombuffer(line.encode("ascii", "replace"), np.uint8) != ord(" ")
    return [slice(*run.span()) for run in re.finditer(b"\x01+", is_used.tobytes())]


def _join_words(spans: list[slice], names: list[str], body: list[str]) -> list[slice]:
    """Join each span that lacks a name or data to the neighbour whose cells it continues, as `York` does `New`."""
    spans = list(spans)
    at = 0
    while names and at < len(spans):
        other = _find_continued(spans, at, names, body)
        if other is None:
            at += 1
        else:
            at = min(at, other)
            spans[at : at + 2] = [slice(spans[at].start, spans[at + 1].stop)]
    return spans


def _find_continued(spans: list[slice], at: int, names: list[str], body: list[str]) -> int | None:
    """Return the index of the neighbour to which this span belongs, or None if it has none or that is unclear."""
    span = spans[at]
    is_named, has_data = (any(line[span].strip() for line in part) for part in (names, body))
    if (is_named and has_data) or (at == 0 and all(line[span].strip() for line in body)):  # row labels have no name
        return None
    lines = names + body
    filled = [line for line in lines if line[span].strip()]
    gaps = {at - 1: span.start - 1, at + 1: span.stop}
    linked = [other for other, gap in gaps.items() if other >= 0 and all(_is_linked(line, gap) for line in filled)]
    if len(linked) == 2:
        joined = {at - 1: slice(spans[at - 1].start, span.stop), at + 1: slice(span.start, spans[at + 1].stop)}
        linked = [other for other in linked if _is_flush([line[joined[other]] for line in lines])]
    if len(linked) == 2 and has_data:  # words continue words, and not a column of numbers
        return next((one for one in linked if any(kind_of(line[spans[one]]) is Kind.TEXT for line in body)), None)
    return linked[0] if len(linked) == 1 else None


def _is_linked(line: str, position: int) -> bool:
    return bool(re.fullmatch(r"[^ ] [^ ]", line[position - 1 : position + 2]))


def _is_flush(cells: list[str]) -> bool:
    """Return whether the cells share their left edge, their right edge, or the position of their decimal point."""
    filled = {cell.rstrip() for cell in cells} - {""}
    starts = {len(cell) - len(cell.lstrip()) for cell in filled}
    points = {len(cell.partition(".")[0]) for cell in filled}
    return min(len(starts), len(set(map(len, filled))), len(points)) <= 1


def _has_joined_numbers(rows: Rows) -> bool:
    """Return whether a cell may have taken in the number of another column, as in a row that was typed unaligned."""
    in_full_rows: set[int] = set()
    in_other_rows: set[int] = set()
    for row in rows:
        for index, cell in enumerate(row):
            if " " not in cell:
                continue
            if all(kind_of(word) is Kind.NUMBER for word in cell.split()):
                return True
            if _ends_with_number(cell):
                (in_full_rows if all(row[index:]) else in_other_rows).add(index)
    return not in_other_rows <= in_full_rows


def _ends_with_number(cell: str) -> bool:
    return kind_of(cell.split()[-1]) is Kind.NUMBER
