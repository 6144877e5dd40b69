"""Parses a column of strings as numbers. Only the column's own cells can prove its decimal mark.

Cells that differ only in their digits have the same *shape*, such as `9.999,99 €`. A column has few shapes, so the
rules of `spelling.py` run once for each shape, and pyarrow converts the digits.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from fractions import Fraction
from typing import Any

import numpy as np

from quorate.tables.doubts import Choice
from quorate.tables.numbers import Doubt, Numbers
from quorate.tables.options import ReadingOptions
from quorate.tables.spelling import TRUTHS, Spelling, is_gap, plain_number, spelling_of
from quorate.tables.text_column import TextColumn, column_from, column_with

SHAPES_MAX = 20_000
MANY_CELLS = 5  # the fewest cells of each form that show that a mark groups thousands
SAMPLE_CELLS = 30
CODE = re.compile(r"0[0-9]{5,}")  # an ID with a leading zero
LIST = re.compile(r"[0-9]+(,[0-9]+){2,}")
FULL_WIDTH = str.maketrans("０１２３４５６７８９．，＋", "0123456789.,+")
CURRENCY_IN_NAME = re.compile(
    r"[$£¥\u20a0-\u20bf]|\b(GBP|USD|EUR|pounds?|pence|dollars?|euros?|cents?)\b", re.IGNORECASE
)
MARK_NAMES = {".": "decimal point", ",": "decimal comma"}


def numbers_of(cells: TextColumn, name: str, options: ReadingOptions, is_point_usual: Callable[[], bool]) -> Numbers:
    """Parse the column `name`. `is_point_usual` returns whether the file's format suggests that 1.234 is a decimal."""
    if bare := _bare_numbers(cells, options.decimal):
        return bare
    if cells.joined().matches("[０-９]")[0]:
        cells = column_with([cell.translate(FULL_WIDTH) for cell in cells])
    shapes = _Shapes(cells, has_footnotes=bool(options.footnotes))
    if not options.footnotes:
        shapes.drop_possible_units(name)
    return shapes.numbers(options.decimal, is_point_usual)


def proved_marks(cells: TextColumn) -> set[str]:
    """Return the decimal marks that some cell shows unambiguously."""
    return set(_Shapes(cells).proofs)


def find_decimal_mark(cells: TextColumn, is_point_usual: Callable[[], bool]) -> tuple[str, Doubt | None]:
    """Return the decimal mark that `numbers_of` uses for a column, and a Doubt if the cells are ambiguous."""
    return _Shapes(cells).find_mark("", is_point_usual)


def offer_mark(mark: str) -> Choice:
    """Return the choice that sets this decimal mark."""
    return Choice({"decimal": mark}, f"read a {MARK_NAMES[mark]}")


def _exact(cells: TextColumn, mark: str) -> Callable[[int], Fraction]:
    return lambda at: Fraction(plain_number(cells[at], mark))


def _with_points(data: Any) -> Any:
    return data + (data == ord(",")) * np.uint8(ord(".") - ord(","))


def _bare_numbers(cells: TextColumn, decimal: str) -> Numbers | None:
    """Parse a column of only digits, minus signs and one known decimal mark on a fast path, or return None."""
    data = cells.data
    if not data.size or data.min() < ord(",") or data.max() > ord("9"):
        return None
    mark = "".join(mark for mark in ".," if (data == ord(mark)).any())
    first = (spelling_of(cells[at]) for at in range(min(SAMPLE_CELLS, len(cells))))
    if (
        len(mark) > 1
        or any(CODE.fullmatch(cells[at]) for at in range(min(3, len(cells))))
        or np.diff(cells.offsets).max() > 40
    ):
        return None
    if mark and not (mark == decimal if decimal else any(one and one.marks == mark for one in first)):
        return None
    try:
        pointed = column_from(_with_points(data), cells.offsets) if mark == "," else cells
        floats = pointed.floats() if mark else cells.integers().astype(float)
    except ValueError:
        return None
    remarks = (MARK_NAMES[mark],) if mark == "," else ()
    return Numbers(floats, np.zeros(len(cells), bool), _exact(cells, mark), remarks)


class _Shapes:
    def __init__(self, cells: TextColumn, *, has_footnotes: bool = False) -> None:
        self._cells = cells
        data = cells.data
        # A leading zero stays in the shape, because it shows that the point in 0.125 is no thousands separator.
        is_digit = data - np.uint8(ord("0")) < 10
        inside = np.zeros(len(data) + 1, bool)
        inside[1:] = is_digit
        inside[cells.offsets] = False
        hidden = is_digit & (inside[:-1] | (data != ord("0")))
        shapes, self._codes = column_from(data + hidden * (ord("9") - data), cells.offsets).distinct()
        self._counts = np.bincount(self._codes)
        self._texts = [shapes[code] for code in range(min(len(shapes), SHAPES_MAX))]
        spellings = (spelling_of(text, has_footnotes=has_footnotes) for text in self._texts)
        self._spellings = {code: one for code, one in enumerate(spellings) if one}
        self.proofs = {one.marks: code for code, one in reversed(self._spellings.items()) if len(one.marks) == 1}
        self._drop_series_number()

    def _drop_series_number(self) -> None:
        """Treat an ID such as 004711002 as text. Statistics offices put such IDs above the values of a series."""
        padded = [code for code, one in self._spellings.items() if re.match("0[0-9]", one.digits)]
        if len(padded) != 1 or self._counts[padded[0]] > 1 or not self._first(padded[0]) < 3 < len(self._cells):
            return
        shape = self._texts[padded[0]]
        if CODE.fullmatch(shape) and "9" * len(shape) not in self._texts:
            del self._spellings[padded[0]]

    def drop_possible_units(self, name: str) -> None:
        """Treat `85 p` as text if the column or its name has a currency or a unit, because it may then mean pence."""
        spellings = self._spellings
        if CURRENCY_IN_NAME.search(name) or any(one.unit for one in spellings.values()):
            self._spellings = {code: one for code, one in spellings.items() if one.unit or not one.has_letters}

    def numbers(self, decimal: str, is_point_usual: Callable[[], bool]) -> Numbers:
        mark, doubt = self.find_mark(decimal, is_point_usual)
        floats = np.full(len(self._cells), np.nan)
        gaps = np.zeros(len(self._cells), bool)
        order = np.argsort(np.minimum(self._codes, SHAPES_MAX).astype(np.uint16), kind="stable")
        for code, (text, end) in enumerate(zip(self._texts, np.cumsum(self._counts), strict=False)):
            rows = order[end - self._counts[code] : end]
            if spelling := self._spellings.get(code):
                floats[rows] = self._floats(rows, text, spelling, mark if mark in spelling.marks else spelling.marks)
            elif text.strip().lower() in TRUTHS:
                floats[rows] = TRUTHS[text.strip().lower()]
            else:
                gaps[rows] = is_gap(text)
        if len(self._counts) > SHAPES_MAX:
            doubt = Doubt(self._first(SHAPES_MAX), "the column contains text", "choose a column of numbers")
        doubt = doubt or self._mixed_units(floats)
        return Numbers(floats, gaps, _exact(self._cells, mark), self._remarks(mark), doubt)

    def _floats(self, rows: Any, shape: str, spelling: Spelling, mark: str) -> Any:
        starts = self._cells.offsets[rows].astype(np.intp)
        letters = np.column_stack([self._cells.data[len(shape[:at].encode()) :][starts] for at in spelling.kept(mark)])
        floats = column_from(_with_points(letters.ravel()), np.arange(len(rows) + 1) * letters.shape[1]).floats()
        return -floats if spelling.is_negative else floats

    def _first(self, code: int) -> int:
        return int(np.argmax(self._codes == code))

    def _find_cells(self, is_wanted: Callable[[Spelling], bool]) -> Any:
        return np.flatnonzero(np.isin(self._codes, [code for code, one in self._spellings.items() if is_wanted(one)]))

    def _example(self, code: int) -> str:
        return self._cells[self._first(code)].strip()

    def find_mark(self, decimal: str, is_point_usual: Callable[[], bool]) -> tuple[str, Doubt | None]:
        if mark := decimal or min(self.proofs, key=self.proofs.__getitem__, default=""):
            for other in self.proofs.keys() - {mark}:
                message = f"{self._example(self.proofs[other])!r} is not a number with a {MARK_NAMES[mark]}"
                message += "" if decimal else f", which {self._example(self.proofs[mark])} in this column uses"
                choices = () if mark in self.proofs else (offer_mark(other),)
                odd = self._find_cells(lambda one: mark not in one.marks)
                return mark, Doubt(
                    int(odd[0]), message, "select the rows of one kind with --rows or --where", choices, odd
                )
        for code in range(len(self._texts)) if mark == "," and not decimal else ():
            if LIST.fullmatch(self._texts[code]):
                message = f"{self._example(code)} is a list, so {self._example(self.proofs[mark])} may be one too"
                return mark, Doubt(self._first(code), message, choices=(offer_mark(","),))
        unclear = [code for code, one in self._spellings.items() if one.is_ambiguous]
        if decimal or not unclear:
            return mark or ".", None
        if mark and not self._is_proof_a_typo(mark, unclear):
            return mark, None
        has_comma = any("," in self._spellings[code].digits for code in unclear)
        if not mark and self._is_surely_grouped(unclear):
            return "." if has_comma else ",", None
        if not mark and not has_comma and not self._looks_grouped(unclear) and is_point_usual():
            return ".", None
        cell = self._example(unclear[0])
        message = f"{cell} can mean {plain_number(cell, '.')} or {plain_number(cell, ',')}"
        # The search for totals still needs numbers. Treating the mark as a thousands separator preserves the sums.
        return "." if has_comma else ",", Doubt(
            self._first(unclear[0]), message, choices=(offer_mark("."), offer_mark(","))
        )

    def _is_surely_grouped(self, unclear: list[int]) -> bool:
        """Return whether the mark groups thousands: many cells are like 980 and 1,250, but none like 1250 or 1,25."""
        bare = [(len(one.digits), self._counts[code]) for code, one in self._spellings.items() if one.digits.isdigit()]
        signs = {self._spellings[code].digits[-4] for code in unclear}
        hundreds = sum(count for length, count in bare if length == 3)
        if len(signs) > 1 or min(hundreds, self._counts[unclear].sum()) < MANY_CELLS or max(bare)[0] > 3:
            return False
        return self._has_last_zero(unclear)

    def _has_last_zero(self, codes: list[int]) -> bool:
        return bool(self._cells.take(np.flatnonzero(np.isin(self._codes, codes))).matches(r"[.,]\d\d0").any())

    def _is_proof_a_typo(self, mark: str, unclear: list[int]) -> bool:
        """Return whether the cells that prove `mark` may be typos, such as one 1.25 among many like 2.400 and 980."""
        proofs = sum(self._counts[code] for code, one in self._spellings.items() if one.marks == mark)
        marked = [code for code in unclear if mark in self._spellings[code].digits]
        return bool(self._counts[marked].sum() > 4 * proofs) and self._looks_grouped(marked)

    def _looks_grouped(self, unclear: list[int]) -> bool:
        """Return whether the ambiguous mark seems to be a thousands separator.

        A program that writes 980 without decimals would not write 1.25 as 1.250, or give all other cells three places.
        """
        bare = {len(one.digits) for one in self._spellings.values() if one.digits.isdigit() and one.digits != "0"}
        return bool(bare) and ((3 in bare and not self.proofs) or self._has_last_zero(unclear))

    def _mixed_units(self, floats: Any) -> Doubt | None:
        """Return a Doubt if the cells have different units.

        A currency sign on only some rows is common in accounting and is accepted, but 0.5 next to 50% is ambiguous.
        """
        units = {one.unit: code for code, one in reversed(self._spellings.items())}
        bare = [code for code, one in self._spellings.items() if not one.unit]
        if units.keys().isdisjoint("%‰％") or not floats[np.isin(self._codes, bare)].any():
            units.pop("", None)
        if len(units) < 2:
            return None
        first, second = sorted(units.values())[:2]
        message = f"{self._example(second)} has a different unit than {self._example(first)}"
        odd = self._find_cells(lambda one: one.unit in units and units[one.unit] != first)
        return Doubt(self._first(second), message, "select the rows of one unit with --rows or --where", odd=odd)

    def _remarks(self, mark: str) -> tuple[str, ...]:
        spellings = self._spellings.values()
        remarks = sorted({f"in {one.unit}" for one in spellings if one.unit})
        if any("," in one.digits or (one.is_ambiguous and not self.proofs) for one in spellings) or mark == ",":
            remarks.append(MARK_NAMES[mark])
        for code in [code for code, one in self._spellings.items() if one.is_flagged][:1]:
            remarks.append(f"flags as in {self._example(code)!r} ignored")
        if any(re.match(r"\D*\(", self._texts[code]) for code in self._spellings):
            remarks.append("brackets as minus")
        return tuple(remarks)
