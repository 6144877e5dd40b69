"""Guesses which cells of an output are counts, from their form, their labels and the other cells of their column.

An integer is treated as a count unless there is evidence against it, because a missed count is the worse mistake.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise

from quorate.products.requests.client.output_cells import CELL_CHARS_MAX, NUMBER, SHARE, Cell, is_numeric, split_words

COUNT_WORDS = re.compile(r"\b(n|count|counts|freq|frequency|num|number|numerator|denominator|events?|n?obs|observed)\b")
_MEASURE_WORDS = re.compile(
    r"%|\b(percent\w*|pct|perc|prop\w*|rates?|ratio|mean|average|avg|median|sd|std|se|iqr|min|max|minimum|maximum|qu"
    r"|[pq]\d+|hr|ci|[lu]ci|(?<!population )estimate|coef\w*|p ?val\w*|df|degrees|parameter"
    r"|iterations?|columns|signif|tibble)\b"
)
# endings of the name of a grouping variable
_KEY_WORDS = re.compile(
    r"(\b(id|index|age|sex|year|month|week|day|time|period|rank|step|model|fold|table|figure|version|seed|imd|wave|sort)"
    r"|group|levels?|category|\bcat|band|\bcode|[nr]tile|decile)$"
)
_PEOPLE = r"patients?|persons?|people|cases?|deaths?|events?|observations?|records?|participants?"
_INTEGER = r"(\d{1,3}(?:,\d{3}){1,5}|\d{1,18}+)"
_BARE = re.compile(rf"{_INTEGER}(?:\.0++)?\*?")  # a cell with only an integer, such as 7, 7.0 or 7*
_ESTIMATE = re.compile(r"-?\d*+\.\d++ *+[(\[]")  # a decimal before a bracket, such as 0.8 (0.5-1.2)
_BESIDE_SHARE = re.compile(rf"^{_INTEGER}(?:\.0)? *+(?=(?:\[.*?\] *+)?{SHARE})|% *+\({_INTEGER}\)|\[{_INTEGER}\]")
# a count that its wording identifies, such as 3/40, n = 3 or 3 patients
STATED = re.compile(
    rf"^{_INTEGER} ?/ ?\d[\d.,]*+(?![/\w-])|(?<![\w.,/-]){_INTEGER}(?:/\d\d++(?![/\w-])| (?:out )?of \d)"
    rf"|\b(?:n|count) ?[=:] ?{_INTEGER}(?!\.\d)"
    rf"|(?<![\w.,<>=≤-]){_INTEGER} (?:{_PEOPLE}|rows?(?! x \d))\b",
    re.I,
)


def find_counts(cells: Sequence[Cell]) -> Iterator[tuple[Cell, list[int]]]:
    """Yield the cells of one table that seem to hold counts, each with its counts."""
    columns: dict[int | str, list[Cell]] = defaultdict(list)
    ends = {cell.row: cell.column for cell in cells if is_numeric(cell.text)}
    for cell in cells:
        columns[cell.key].append(cell)
    headings = {cell.heading: cell.column for cell in cells}
    first_count = min((at for name, at in headings.items() if COUNT_WORDS.search(split_words(name))), default=0)
    is_model = any(re.search(r"\b(estimate|coef|hr)\b", split_words(name)) for name in headings)
    follows_counts = False
    for column in sorted(columns.values(), key=lambda column: column[-1].column):
        has_counts = _has_counts(column, ends, follows_counts)
        has_row_numbers = column[-1].column == 1 and not column[-1].heading.strip() and (is_model or first_count > 1)
        has_counts &= not has_row_numbers
        follows_counts |= has_counts
        is_whole = all(cell.text.isdigit() for cell in column[1:]) and len(column) > 2
        for cell in column:
            if counts := _read_counts(cell, has_counts, is_whole):
                yield cell, counts


def _has_counts(column: Sequence[Cell], ends: dict[int, int], follows_counts: bool) -> bool:
    """Return whether the bare integers of a column are counts, and not measures or the codes of groups."""
    numbers = [cell for cell in column if NUMBER.fullmatch(cell.text) or _BARE.fullmatch(cell.text)]
    integers = [int(bare[1].replace(",", "")) for cell in numbers if (bare := _BARE.fullmatch(cell.text))]
    if not integers:
        return False
    heading = split_words(numbers[0].heading)
    fractions = len(numbers) - len(integers)
    if max(integers) <= 1:
        fractions += sum(bool(_ESTIMATE.match(cell.text)) for cell in column)
    if COUNT_WORDS.search(heading) and not fractions:
        return True
    # Ratios and probabilities are often exactly 0 or 1, so those values prove nothing.
    if fractions > 2 * sum(value > 1 for value in integers):
        return False
    # A long heading such as "seen the same day" ends like the name of a grouping variable, but is not one.
    is_key = _KEY_WORDS.search(heading) and not (heading.count(" ") > 1 and max(integers) > 12)
    are_years = len(integers) > 2 and all(1980 < value < 2040 for value in integers)
    if _MEASURE_WORDS.search(heading) or is_key or are_years:
        return bool(COUNT_WORDS.search(heading))
    # Group codes are to the left of the numbers that they label.
    if follows_counts or 2 * sum(cell.column < ends[cell.row] for cell in numbers) <= len(numbers):
        return True
    if len({cell.text for cell in column if cell.heading and cell.text[0].isalpha()}) > max(len(set(integers)), 3):
        return False  # A few numbers among many names are labels too.
    steps = list(pairwise(integers))
    if all(cell.column == 1 for cell in numbers) and len(steps) > 1 and all(low < high for low, high in steps):
        return False
    in_order = sum(after - before in (0, 1) or after <= min(before, 2) for before, after in steps)
    distinct = len(set(integers))
    is_dense = min(integers) <= 1 and max(integers) - min(integers) < distinct + (distinct > 2)
    return not (len(steps) >= min(numbers[0].column, 2) and is_dense and in_order >= 0.8 * len(steps))


def _read_counts(cell: Cell, has_counts: bool, is_whole: bool) -> list[int]:
    """Return the counts in a cell. `has_counts` decides for a bare integer whose row label is inconclusive."""
    label = split_words(cell.label)
    heading = split_words(cell.heading)
    found = list(STATED.finditer(cell.text))
    if bare := _BARE.fullmatch(cell.text):
        is_other = _MEASURE_WORDS.search(label) or (not heading and cell.column == 2 and _KEY_WORDS.search(label))
        # In a column of integers, a long or distant label names a group even if it contains a word like "mean".
        is_group = is_whole and heading and (label.count(" ") > 1 or cell.column > 4)
        is_count = has_counts and (
            is_group or not is_other or COUNT_WORDS.search(heading) or re.fullmatch(_PEOPLE, heading)
        )
        if is_count or (label in ("n", "count", "observed") and not _MEASURE_WORDS.search(heading)):
            found.append(bare)
    elif not re.search(r"\b(mean|median|sd)\b", f"{label} {heading}") or "%" in cell.text:
        found += _BESIDE_SHARE.finditer(cell.text[:CELL_CHARS_MAX])
    return [int(digits.replace(",", "")) for match in found for digits in match.groups() if digits]
