"""Interprets an output's table as groups of people and numbers about them. A *mask* is a text that hides a number."""

from __future__ import annotations

import re
from collections import Counter
from functools import cached_property, lru_cache
from typing import Literal, NamedTuple

from quorate.products.requests.client.output_cells import (
    CELL_CHARS_MAX,
    MASK,
    Cell,
    Lines,
    is_hidden,
    is_numeric,
    split_words,
)
from quorate.products.requests.client.small_counts import COUNT_WORDS, find_counts

AVERAGE_WORDS = re.compile(r"\b(mean|average|avg|median)\b")
# Texts that are not masks: bounds of p-values, large numbers, reference groups and repeated headings.
_NO_MASK = re.compile(r"^[^(]*(\.\d|\d{3})|^\W?(ref|reference|n|count|mean)\b\W*+$", re.I)
_LABELS_MAX = 6
_NUMBER = re.compile(
    r"(?<![\w.])(?=-?\.?\d)(-?(?:[1-9]\d{0,2}(?:,\d{3}){1,5}(?!\d)|\d{0,18}))(?:[.,](\d++))?(?:e([-+]?\d\d?))?(?!\d)"
)


class Finding(NamedTuple):
    """A reason to flag a cell, or to report that it was not checked."""

    rule: Literal["small-group", "revealed", "extreme", "unchecked"]
    cell: Cell
    message: str


class OutOfSteps(Exception):
    """A comparison has used up its budget."""


class Budget:
    """Bounds work by counting steps instead of seconds, so that every checker sees the same flags."""

    def __init__(self, steps: int) -> None:
        self._steps = steps
        self.spent = 0

    def spend(self, steps: int) -> None:
        """Count steps that are about to be taken. Raises OutOfSteps."""
        if self.spent + steps > self._steps:
            raise OutOfSteps
        self.spent += steps


class Number(NamedTuple):
    """A printed number, and its maximum rounding error."""

    value: float
    error: float

    def matches(self, exact: float) -> bool:
        """Return whether the exact value could have been printed as this number."""
        return abs(exact - self.value) <= self.error + 1e-5 * abs(exact)


@lru_cache(4096)
def read_numbers(text: str) -> tuple[Number, ...]:
    """Return the numbers within the first `CELL_CHARS_MAX` characters of a text."""
    return tuple(
        Number(float(f"{whole.replace(',', '')}.{places}0e{power or 0}"), 0.5 * 10.0 ** (int(power or 0) - len(places)))
        for whole, places, power in _NUMBER.findall(text[:CELL_CHARS_MAX])
    )


def normalize_label(text: str) -> str:
    """Return a label in the form in which it is compared with other labels and with real values."""
    return text[:CELL_CHARS_MAX].strip(" :'\"").casefold().removesuffix(".0")


def _is_text(text: str) -> bool:
    return not (is_numeric(text) or is_hidden(text))


def _may_mask(text: str) -> bool:
    return bool(_is_text(text) or re.fullmatch(r"-99?|\([\w<]++\)", text)) and not _NO_MASK.search(text)


class Row(NamedTuple):
    """A table row: the labels that name its group, and the cells after them. `names` adds its later text cells."""

    labels: tuple[str, ...]
    cells: list[Cell]
    names: tuple[str, ...]


class OutputTable:
    """One table of an output. `counts` has the cells that seem to count people."""

    def __init__(self, lines: Lines) -> None:
        self.lines = [[cell for cell in line if cell.column or not cell.row] for line in lines]
        self.counts = dict(find_counts([cell for line in lines for cell in line if cell.text and cell.row]))

    def is_small(self, cell: Cell, few: int) -> bool:
        """Return whether a cell shows a count from 1 to `few`."""
        return any(1 <= count <= few for count in self.counts.get(cell, ()))

    @cached_property
    def rows(self) -> list[Row]:
        """The rows. As in pandas output, an indented row inherits its missing labels from the row above."""
        counted = {cell.key for cell in self.counts}
        numeric = {cell.key for line in self.lines for cell in line if is_numeric(cell.text)}
        texts = {(cell.key, cell.text) for line in self.lines for cell in line if cell.heading and _is_text(cell.text)}
        kinds = Counter(key for key, _ in texts)
        plain = {cell.key for cell in self.counts if is_numeric(cell.text) and kinds[cell.key] <= 3}
        decimal = {cell.key for line in self.lines for cell in line if re.fullmatch(r"-?\d*+\.0*+\d++", cell.text)}
        rows: list[Row] = []
        for line in filter(None, self.lines):
            start = 0
            for cell in line:
                is_last = cell is line[-1]
                if is_numeric(cell.text):
                    is_code = (cell.text if start else normalize_label(cell.text).rstrip("%")).isdigit()
                    is_code &= not (start and cell.key in decimal)
                    is_label = is_code and not is_last and (cell not in self.counts or cell.key == 0)
                    is_label = is_label and not AVERAGE_WORDS.search(split_words(f"{cell.label} {cell.heading}"))
                else:
                    keys = numeric if MASK.fullmatch(cell.text) else counted
                    is_label = not (start and is_hidden(cell.text) and (is_last or cell.key in keys))
                    is_label &= not (start and cell.key in plain and (cell.heading or (rows and rows[-1].cells)))
                if not is_label:
                    break
                start += 1
            labels = tuple(normalize_label(cell.text) for cell in line[:start] if cell.text)[:_LABELS_MAX]
            is_indented = not line[0].text or line[0].key not in (0, 1)
            if len(labels) > 1 and line[0].text.isdigit() and not line[0].heading:
                labels = labels[1:]  # pandas and R number the rows.
            elif labels and rows and rows[-1].cells and is_indented:
                labels = rows[-1].labels[: -len(labels)] + labels
            later = [
                normalize_label(cell.text) for cell in line[start:] if _is_text(cell.text) and cell.key not in numeric
            ]
            rows.append(Row(labels, line[start:], tuple(sorted((*labels, *later)[:_LABELS_MAX]))))
        return rows

    @cached_property
    def columns(self) -> list[list[tuple[Row, Cell]]]:
        """The columns. Cells without a heading may be misaligned, so they are grouped by position in the row."""
        columns: dict[int | str, list[tuple[Row, Cell]]] = {}
        for row in self.rows:
            for at, cell in enumerate(row.cells, 1):
                columns.setdefault(cell.key if cell.heading or cell.key == cell.column else -at, []).append((row, cell))
        return list(columns.values())

    @cached_property
    def masks(self) -> set[Cell]:
        """The cells in which the analyst may have masked a count: texts that appear among counts."""
        masks = set()
        for column in self.columns:
            has_counts = any(cell in self.counts and not cell.text[0].isalpha() for _, cell in column)
            texts = {cell.text for _, cell in column if _may_mask(cell.text) and cell not in self.counts}
            texts = texts if len(texts) <= 3 and (has_counts or column[0][1].heading) else set()
            for row, cell in column:
                if (cell.text in texts or MASK.fullmatch(cell.text)) and (
                    has_counts
                    or (is_hidden(cell.text) and COUNT_WORDS.search(split_words(cell.heading)))
                    or (len(column) == 1 and any(other in self.counts for other in row.cells[:20]))
                ):
                    masks.add(cell)
        return masks

    @cached_property
    def name(self) -> str:
        """The name that pandas prints below a series, if there is one."""
        found = (re.match(r"Name: ([^,]*+),", cell.text) for line in self.lines[-1:] for cell in line)
        return next((name[1] for name in found if name), "")

    @cached_property
    def words(self) -> set[str]:
        """All words of the table."""
        texts = {text for line in self.lines for cell in line for text in (cell.text, cell.heading)}
        return {word for text in texts for word in split_words(text[:CELL_CHARS_MAX]).split()}
