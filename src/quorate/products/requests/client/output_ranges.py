"""Detects minima and maxima, which reveal individuals' values, as pairs in a note, a cell, two columns or two rows."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain, pairwise

from quorate.products.requests.client.output_cells import (
    CELL_CHARS_MAX,
    NUMBER,
    Cell,
    Lines,
    is_hidden,
    is_numeric,
    split_words,
)
from quorate.products.requests.client.output_tables import Budget, Finding, OutputTable, read_numbers
from quorate.products.requests.client.personal_statistics import names_extreme
from quorate.products.requests.client.small_counts import STATED

# words for statistics of many people
_OF_MANY = re.compile(
    r"\b([lu]?c[rl]?i\d*|conf|confidence|credible|9[059]|iqr?|q[13]|\w+tiles?|mean|median|sd|se|bands?|categor\w+)\b"
)
# words for either end of a range
_END = re.compile(
    r"\b(lo|hi|low(er)?|high|upper|least|most|bottom|top|nadir|peak|floor|ceiling|from|to|first|last|mn|mx|best|worst"
    r"|poorest|richest)\b|\b(min|max)|(min|max)\b"
)
_PAIR = re.compile(
    r"(from |\W{0,2})\d[\d.,]{0,20} ?[a-z%]{0,6} ?([-–—~;…→|]++|\.\.+|to|through|and|,(?!\d{3})) ?\W?\d[\d.,]*+\D*+"
)
# Matches numbers that are not extremes: dates, thresholds, references, methods and statistics of many people.
_EXPLAINED = re.compile(
    r"(\d\d? [JFMASOND][a-z]++ |\d\d?, |\d\d?/\d\d?/)?\b(19|20)\d\d\b[\d/-]*+|\b95 ?%"
    r"|[\d,]{0,20}+ ?\([\d.]++%\)|\d[\d.]{0,20}+ ?(th\b|=|-[a-z])"
    r"|(?i:([<>≤≥]=?|==|[a-z]-|\b(table|figure|model|wave|per|nearest)) ?[\d.,]++"
    r"|\b(mean|average|median|sd|se)\b[^\d;]{0,30}[\d.]++|^.*\b(redact|suppress|round)ed\b.*"
    r"|\b(ci|iqr|interval|\w+tiles?|groups|bands|categories)\b[^\d;:]{0,12}:?([\d.,–± -]|to|and)++)"
)


def find_ranges(tables: Sequence[OutputTable], budget: Budget) -> Iterator[Finding]:
    """Yield the pairs of a low and a high value that are not confidence intervals, quartiles, periods or bands."""
    for table in tables:
        named = (line for line in table.lines if line and not _continues_estimates(line))
        filled = ([cell for cell in line if not is_hidden(cell.text) or _read_pair(cell.text)] for line in named)
        lines = list(filter(None, filled))
        budget.spend(3 * sum(map(len, lines)))
        found = chain(_find_in_notes(lines), _find_in_columns(lines, budget), _find_in_rows(lines))
        yield from (Finding("extreme", cell, "this seems to be a minimum or maximum") for cell in found if cell.row)


def _continues_estimates(line: Sequence[Cell]) -> bool:
    """Return whether a row has no label and only brackets, like the intervals below a model's estimates."""
    return not line[0].text and all(cell.text[:1] in "([{" for cell in line)


def _read_values(text: str) -> list[float]:
    return [number.value for number in read_numbers(re.sub(r"\.\.+|--|,(?=[\d.]++\])", " ", text[:CELL_CHARS_MAX]))]


def _name_line(line: Sequence[Cell]) -> str:
    return " ".join(cell.text[:CELL_CHARS_MAX] for cell in line[:30] if not is_numeric(cell.text))


def _find_in_notes(lines: Lines) -> Iterator[Cell]:
    """Yield the sentences that state an extreme, or that have two unexplained numbers more than 10% apart."""
    for line in lines:
        if len(line) <= 3 and not any(is_numeric(cell.text) for cell in line[1:]):
            text = _EXPLAINED.sub(" ", STATED.sub(" ", _name_line(line)))
            values = _read_values(text)
            words = max(len(re.findall(r"\b[^\W\d]{2,}", cell.text[:CELL_CHARS_MAX])) for cell in line)
            # A short text inside a table is a section heading, such as an age band.
            is_footer = line is lines[-1] and len(lines) > 1 and sum(not is_numeric(cell.text) for cell in line) == 1
            is_pair = len(set(values)) > 1 and 1.1 * min(values) < max(values) and not set(values) <= set(range(6))
            # Printed prose has many unrelated numbers, so a pair counts there only as a range or in a marked note.
            is_pair &= bool(line[0].key or re.search(r"(?i)^(note|[*†#(])|\d( \w++){0,2} ?(to|through|[-–]) ?\d", text))
            if values and words > (0 if is_footer else 3) and (is_pair or names_extreme(text)):
                yield line[-1]


@lru_cache(4096)
def _read_pair(text: str) -> list[float]:
    """Return the ends of a text such as "19 to 94", unless it is a period, two similar codes or a mask such as 1-5."""
    ends = _read_values(text) if _PAIR.fullmatch(text[:CELL_CHARS_MAX]) else []
    is_pair = len(ends) == 2 and 1.1 * ends[0] < ends[1]
    return ends if is_pair and not (ends[0] in (0, 1) and ends[1] in range(11)) else []


def _overlap(pairs: Iterable[list[float]]) -> bool:
    """Return whether most intervals overlap. Bands, such as age groups, do not."""
    spans = sorted(set(map(tuple, pairs)))
    return sum(later[0] < earlier[1] for earlier, later in pairwise(spans)) >= 0.8 * (len(spans) - 1)


def _has_middle(line: Sequence[Cell], low: float, high: float) -> bool:
    """Return whether a row has a number at the arithmetic or geometric middle of an interval."""
    middles = ((low + high) / 2, abs(low * high) ** 0.5)
    values = (value for cell in line for value in _read_values(cell.text)[:1] if low < value < high)
    return any(abs(value - middle) <= (high - low) / 16 for value in values for middle in middles)


def _is_certain(name: str) -> bool:
    return "max" in name.lower() or names_extreme(name)


def _find_in_columns(lines: Lines, budget: Budget) -> Iterator[Cell]:
    """Yield the cells of ranges in one column or two, unless a central estimate suggests a confidence interval."""
    columns: dict[int | str, dict[Cell, list[float]]] = {}
    centred = set()
    for line, before, cell in ((cells, *pair) for cells in lines for pair in pairwise(cells)):
        is_split = is_numeric(cell.text) and "(" not in cell.text and _are_opposites(before.heading, cell.heading)
        ends = _read_pair(f"{before.text} to {cell.text}" if is_split else cell.text)
        if is_split and _is_certain(cell.heading):
            yield cell
        elif ends and cell.heading and not _OF_MANY.search(split_words(f"{cell.label} {cell.heading}")):
            budget.spend(4 * len(line))
            columns.setdefault(cell.key, {})[cell] = ends
            if _has_middle(line, *ends):
                centred.add(cell)
    for column in columns.values():
        is_varied = len(set(map(tuple, column.values()))) > 1
        if is_varied and _overlap(column.values()) and 2 * len(centred.intersection(column)) < len(column):
            yield from column


def _find_in_rows(lines: Lines) -> Iterator[Cell]:
    """Yield the cells of a row that has ranges instead of numbers, and of adjacent rows named as opposite ends."""
    paired = Counter(cell.key for line in lines for cell in line if _read_pair(cell.text))
    numeric = Counter(cell.key for line in lines for cell in line if is_numeric(cell.text) or "(" in cell.text[1:])
    for upper, lower in pairwise(lines):
        pairs = {cell: ends for cell in lower[1:] if (ends := _read_pair(cell.text))}
        first, second = _name_line(upper), _name_line([cell for cell in lower if cell not in pairs])
        if not second or _OF_MANY.search(split_words(second)):
            continue
        is_odd = any(paired[cell.key] <= numeric[cell.key] + (lower is lines[-1]) for cell in pairs)
        if is_odd and _overlap(pairs.values()) and not any(is_numeric(cell.text) for cell in lower[1:]):
            yield from pairs
        elif _are_opposites(first, second):
            lows, highs = ([cell for cell in line[1:] if NUMBER.fullmatch(cell.text)] for line in (upper, lower))
            # Rows such as "Low income" and "High income" are groups, unless they come last and every pair ascends.
            ascends = all(_read_pair(f"{low.text} to {high.text}") for low, high in zip(lows, highs, strict=False))
            if (_is_certain(second) and not re.match("(?i)lowest|highest", second)) or (lower is lines[-1] and ascends):
                yield from lows + highs


@lru_cache(4096)
def _are_opposites(first: str, second: str) -> bool:
    """Return whether two names differ as "age_lo" and "age_hi" do, or have different superlatives."""
    low, high = split_words(first), split_words(second)
    own = (set(one.split()) - set(other.split()) for one, other in ((low, high), (high, low)))
    if all(any(word.endswith("est") and names_extreme(word) for word in words) for words in own):
        return True
    stem = _END.sub("", low)
    return low != high and stem not in ("", low, high) and stem == _END.sub("", high)
