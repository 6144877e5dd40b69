"""Finds the lowest and highest values of individuals by their form: as a pair in a note, a cell, two columns or rows."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import chain, pairwise

from quorate.products.requests.client.output_cells import CELL_CHARS_MAX, Cell, is_hidden, is_numeric, split_words
from quorate.products.requests.client.output_tables import Budget, Finding, OutputTable, read_numbers
from quorate.products.requests.client.personal_statistics import names_extreme
from quorate.products.requests.client.small_counts import STATED

_OF_MANY = re.compile(
    r"\b([lu]?c[rl]?i\d*|conf|confidence|credible|9[059]|iqr?|q[13]|\w+tiles?|mean|median|sd|se|bands?|categor\w+)\b"
)
_LOW = re.compile(r"\b(lo|low|lower|least|bottom|floor|from|first|mn|young|best)\b|\bmin|min\b")
_HIGH = re.compile(r"\b(hi|high|upper|most|top|peak|ceiling|to|last|mx|old|worst)\b|\bmax|max\b")
_PAIR = re.compile(r"[\[(]?\W?\d[\d.,]*+ ?[a-z]{0,6}? ?(?:[-–—~;…→|]++|\.\.+|to|through|and|(?<=, )) ?\W?\d[\d.,]*+\D*+")
# These numbers are years, percentages, thresholds, references and the statistics of many people.
_EXPLAINED = re.compile(
    r"\b(19|20)\d\d\b[\d/-]*+|[\d.]++ ?(%|th\b|=)|([<>≤≥]=?|==|[a-z]-|\b(table|figure|model|per|nearest)) ?[\d.,]++"
    r"|\b(ci|iqr|interval|\w+tiles?|mean|average|median|sd|se|counts?)\b\D{0,30}\d([\d.,–± -]|to|and)*+",
    re.I,
)


def find_ranges(tables: Sequence[OutputTable], budget: Budget) -> Iterator[Finding]:
    """Yield the pairs of a low and a high value that are not confidence intervals, quartiles, periods or bands."""
    for table in tables:
        lines = [line for cells in table.lines if (line := [cell for cell in cells if not is_hidden(cell.text)])]
        budget.spend(3 * sum(map(len, lines)))
        found = chain(_find_in_notes(lines), _find_in_columns(lines, budget), _find_in_rows(lines))
        yield from (Finding("extreme", cell, "this seems to be a minimum or maximum") for cell in found if cell.row)


def _read_values(text: str) -> list[float]:
    return [number.value for number in read_numbers(re.sub(r"\.\.+|--", " ", text[:CELL_CHARS_MAX]))]


def _name_line(line: Sequence[Cell]) -> str:
    return " ".join(cell.text[:CELL_CHARS_MAX] for cell in line[:30] if not is_numeric(cell.text))


def _find_in_notes(lines: Sequence[list[Cell]]) -> Iterator[Cell]:
    """Yield the sentences that have an extreme, or two unexplained numbers that are not joined as those of a band are."""
    for line in lines:
        if len(line) <= 3 and not any(is_numeric(cell.text) for cell in line[1:]):
            text = _EXPLAINED.sub(" ", STATED.sub(" ", _name_line(line)))
            values = _read_values(text)
            words = max(len(re.findall(r"\b[^\W\d]{2,}", cell.text[:CELL_CHARS_MAX])) for cell in line)
            is_pair = any(0 <= 1.2 * low < high for low, high in pairwise(values)) and max(values) > 5
            if words > 2 and values and (names_extreme(text) or (is_pair and (words > 4 or line is lines[-1]))):
                yield line[-1]


def _find_in_columns(lines: Sequence[list[Cell]], budget: Budget) -> Iterator[Cell]:
    """Yield the pairs that stand in one cell or in two adjacent cells."""
    pairs: dict[int | str, list[tuple[float, float, Cell, bool]]] = {}
    numeric = {cell.key for line in lines for cell in line if is_numeric(cell.text.lstrip("[")) or "(" in cell.text[1:]}
    has_headings = any(cell.heading for line in lines for cell in line)
    for line in lines:
        name = split_words(_name_line([cell for cell in line if not _PAIR.fullmatch(cell.text)]))
        for before, cell in pairwise(line):
            is_joined = bool(_PAIR.fullmatch(cell.text)) and (line is not lines[0] or not has_headings)
            if not (is_joined or (is_numeric(cell.text) and _are_opposites(before.heading, cell.heading))):
                continue
            ends = _read_values(cell.text if is_joined else f"{before.text} {cell.text}")
            if len(ends) != 2 or 1900 < ends[0] <= ends[1] < 2100 or re.fullmatch(r"[01]\D+(\d|10)", cell.text):
                continue  # This is a period, or a mask such as 1-5.
            budget.spend(len(line))
            low, high = ends
            others = [one for one in line if one is not cell and (is_joined or one is not before)]
            middles = ((low + high) / 2, abs(low * high) ** 0.5)
            values = (value for one in others if is_numeric(one.text) for value in _read_values(one.text)[:1])
            is_centred = any(abs(value - middle) <= (high - low) / 10 for value in values for middle in middles)
            if not is_joined and re.search(r"max|\w{3}est\b", split_words(cell.heading)):
                yield cell
            elif is_joined and cell.key in numeric and not any(is_numeric(one.text) for one in others[1:]):
                yield from [cell] if low < high and name and not _OF_MANY.search(name) else []
            elif not _OF_MANY.search(split_words(cell.heading or name)):
                pairs.setdefault(cell.key, []).append((low, high, cell, is_centred or low > high))
    for column in pairs.values():
        # Bands follow one another, and a confidence interval has its estimate in the middle.
        spans = sorted({(low, high) for low, high, *_ in column})
        overlaps = sum(later[0] < earlier[1] for earlier, later in pairwise(spans))
        if overlaps > 0.8 * (len(spans) - 1) and 2 * sum(is_other for *_, is_other in column) < len(column):
            yield from (cell for _, _, cell, _ in column)


def _find_in_rows(lines: Sequence[list[Cell]]) -> Iterator[Cell]:
    """Yield the plain numbers of two adjacent rows that are named as opposite ends."""
    for upper, lower in pairwise(lines):
        first, second = _name_line(upper), _name_line(lower)
        if _are_opposites(first, second) and not _OF_MANY.search(split_words(second)):
            cells = [cell for cell in (*upper[1:], *lower[1:]) if is_numeric(cell.text)]
            if not any(re.search(r"[(%±]", cell.text) for cell in cells):
                # "Low income" and "High income" are groups, which the word at the start tells from "income, low".
                yield from cells if not re.match(r"(low|lower|least|young|first)\b", split_words(first)) else ()


def _are_opposites(first: str, second: str) -> bool:
    """Return whether two names differ as "age_lo" and "age_hi" do, or have different superlatives."""
    low, high = split_words(first), split_words(second)
    if names_extreme(first) and names_extreme(second):
        own = (set(one.split()) - set(other.split()) for one, other in ((low, high), (high, low)))
        return all(any(word.endswith("est") and names_extreme(word) for word in words) for words in own)
    stem = _LOW.sub("", low, 1)
    return bool(stem) and stem not in (low, high) and stem == _HIGH.sub("", high, 1)
