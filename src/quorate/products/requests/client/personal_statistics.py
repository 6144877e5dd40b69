"""Finds statistics of at most `few` people: those of small groups, and extremes. A *mask* hides a count."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import combinations
from typing import Literal, NamedTuple

from quorate.products.requests.client.output_cells import CELL_CHARS_MAX, Cell, is_hidden, is_numeric, split_words
from quorate.products.requests.client.output_tables import (
    AVERAGE_WORDS,
    Budget,
    Finding,
    OutputTable,
    normalize_label,
    read_numbers,
)
from quorate.products.requests.client.real_tables import RealTable
from quorate.products.requests.client.small_counts import COUNT_WORDS

_EXTREME = re.compile(
    r"\b(a?min|a?max|minim(um|a)|maxim(um|a)|range[ds]?|minmax|extrem(es|a)|[pq](0|100)|(0|100)th|span|extent|rng"
    r"|latest|\w{3,}est(?<![rtuvwf]est)(?<!chest)(?<!modest)(?<!wealthiest)(?<!suggest)"
    r"|(short|light|fast|great|hot|fit|fat|quie|swift)t?est|(s?low|few|new|narrow|brief)est)\b"
)
# Matches "min" as minutes, and ranges and ranks that describe many people, such as the interquartile range.
_NOT_EXTREME = re.compile(r"(/|\d[ -]?|per |in )min\b|(quartile|iq|normal|of|in)[ _]range|est[ _]\w+[tc]ile", re.I)
_SPAN = re.compile(r"\b(between|from|aged) (?!(19|20)\d\d\b)-?\d[\d.,]*+ ?(and|to|[-–]) ?-?\d", re.I)
_MODEL = re.compile(r"\b(coef\w*|estimate|beta|hr|or|rr|odds|ratio|[lu]?ci|p|pr|pval\w*|statistic)\b")
_SPREAD = re.compile(r"\b(sd|std|stdev|stddev|deviation|var|variance|se|sem)\b")
_NO_SPREAD = r"(?:<?na>?|nan|null|\.|0(?:\.0+)?)"
_WITHOUT_SPREAD = re.compile(rf"-?[\d.,]++ *+(?:\( *+(?:sd )?{_NO_SPREAD}\)|± ?{_NO_SPREAD})", re.I)
_ROUNDING_MAX = 10  # how far a number may exceed the real row count and still be taken for a count
_Labels = tuple[str, ...]
_Size = Literal["small", "large", "unknown"]
_LONE = "this average has no spread, so it seems to be the value of one person or of everyone in its group"


class _Statistic(NamedTuple):
    """A number, the labels of its row, and the size that the outputs show for its group."""

    cell: Cell
    labels: _Labels
    shown: _Size


class _Bounds(NamedTuple):
    """A real column: the words of its name, its minimum and maximum (`ends`), and the ends that few rows have."""

    name: set[str]
    ends: set[float]
    rare: set[float]


def find_extremes(
    tables: Sequence[OutputTable], real: Sequence[RealTable], few: int, budget: Budget
) -> Iterator[Finding]:
    """Yield the minima and maxima, detected by their labels or by comparison with the real tables."""
    bounds = [
        _Bounds(
            set(split_words(name).split()), set(ends), {end for end in ends if source.frequencies[name][end] <= few}
        )
        for source in real
        for name, ends in source.bounds.items()
    ]
    for table in tables:
        names = {name for line in table.lines for cell in line for name in (cell.label, cell.heading)}
        starts = {word[:3] for name in filter(names_extreme, names) for word in split_words(name).split()}
        for line in filter(None, table.lines):
            budget.spend(len(line) * (1 + len(bounds)))
            yield from _find_extremes_in_line(table, line, bounds, is_likely=starts >= {"min", "max"})


def _find_extremes_in_line(
    table: OutputTable, line: Sequence[Cell], bounds: Sequence[_Bounds], *, is_likely: bool
) -> Iterator[Finding]:
    shown = {number.value for cell in line for number in read_numbers(cell.text)}
    first = next((cell for cell in line if re.match(r"\W*+[^\W\d]", cell.text)), line[0])
    first = first if is_numeric(line[0].text) and "%" not in line[0].text else line[0]
    is_note = sum(bool(cell.text) for cell in line) == 1
    for cell in line:
        values = {number.value for number in read_numbers(cell.text)}
        if not values or not cell.row:
            continue
        words = set(split_words(f"{cell.label} {cell.heading} {cell.text[:CELL_CHARS_MAX]}").split())
        text = cell.text[:CELL_CHARS_MAX]
        is_stated = is_note and len(values) > 1 and (names_extreme(text) or _SPAN.search(text))
        if is_stated or _is_named_extreme(cell, first, is_likely=is_likely, is_single=len(shown) == 1):
            if not any(name <= words and values <= ends - rare for name, ends, rare in bounds):
                yield Finding("extreme", cell, "this seems to be a minimum or maximum")
            continue
        if COUNT_WORDS.search(split_words(f"{cell.label} {cell.heading}")) or _is_row_name(cell, line):
            continue
        for name, ends, rare in (one for one in bounds if values & one.rare):
            # A number with few digits may equal an extreme by chance, so it needs further evidence.
            is_long = any(len(str(value).replace(".", "").strip("-0")) > 4 for value in values & rare)
            is_range = (values >= ends or shown == ends) and max(ends) > 10
            is_alone = len(shown) == 1 and (not cell.heading or len(table.lines) < 4)
            is_named = name <= (words if cell.heading else table.words)
            if is_long or is_range or (is_numeric(cell.text) and (is_alone or is_named)):
                yield Finding("extreme", cell, "this equals the minimum or maximum of a real column")


def _is_row_name(cell: Cell, line: Sequence[Cell]) -> bool:
    return cell is line[0] and len(line) > 1 and not cell.heading and all(other.heading for other in line[1:])


@lru_cache(4096)
def names_extreme(text: str) -> bool:
    """Return whether a text has a superlative, or a word for a minimum, maximum or range."""
    return text.strip() == "100%" or bool(_EXTREME.search(split_words(_NOT_EXTREME.sub(" ", text))))


def _is_named_extreme(cell: Cell, first: Cell, *, is_likely: bool, is_single: bool) -> bool:
    """Return whether a cell is labelled as an extreme, rather than as a statistic of a variable with such a name.
    `is_likely` means that the table names both a minimum and a maximum, and `is_single` that the row has one number."""
    text = cell.text[:CELL_CHARS_MAX]
    if not is_numeric(text) and re.search(r"\d\b", text) and names_extreme(re.sub(r"\d\D*+$", "", text)):
        return cell is not first or not cell.heading
    if not re.match(r"[-+(\[:$£€ ]*+\.?\d", text):
        return False
    context = split_words(f"{cell.label} {cell.heading}")
    is_other = (
        "%" in text
        or "±" in text
        or any(kind.search(context) for kind in (_MODEL, _SPREAD, AVERAGE_WORDS, COUNT_WORDS))
    )
    labels = () if cell is first else (cell.label, first.text[:CELL_CHARS_MAX])
    for name in filter(names_extreme, (cell.heading, *labels)):
        own = re.sub(r"\b(span|extent|rng)\b", "range", split_words(name))
        if "range" in own and not _EXTREME.search(own.replace("range", "")):
            # A range in the first column names a group, such as an age band.
            is_extreme = not cell.heading or (len(read_numbers(text)) > 1 and "%" not in text and cell is not first)
        elif own in ("lowest", "highest") or "(min)" in name:
            is_extreme = is_likely or not (is_other or "(" in text)
        else:
            is_plain = bool(
                _EXTREME.fullmatch(own) or re.search("imum$|oldest|youngest", own) or _EXTREME.findall(own)[1:]
            )
            is_extreme = is_plain or is_likely or is_single or not is_other
        if is_extreme:
            return True
    return False


def find_small_groups(
    tables: Sequence[OutputTable],
    everything: Sequence[OutputTable],
    real: Sequence[RealTable] | None,
    few: int,
    budget: Budget,
) -> Iterator[Finding]:
    """Yield the statistics of groups that some output or a real table shows to have at most `few` people."""
    small, large = _sort_groups(everything, few, budget)
    for table in tables:
        for row in table.rows:
            yield from _find_without_spread([(cell.heading, cell) for cell in row.cells])
        for column in table.columns:
            yield from _find_without_spread([(cell.label, cell) for _, cell in column])
        for statistic in _list_statistics(table, small, large, few):
            yield from _judge_statistic(table, statistic, real, few, budget)


def _list_statistics(table: OutputTable, small: set[_Labels], large: set[_Labels], few: int) -> Iterator[_Statistic]:
    """Yield the numbers that are not plainly counts, except in rows that are already flagged for a small count."""
    flagged = {cell.row for cell in table.counts if table.is_small(cell, few)}
    counted = {cell.key for cell in table.counts}
    masks = {cell for cell in table.masks if cell.key in counted or is_hidden(cell.text)}
    sized = {cell.key for cell in table.counts if re.fullmatch("n|count", split_words(cell.label))}
    for row in table.rows:
        is_counted = any(cell in table.counts and _is_called_count(cell) for cell in row.cells)
        has_size = row.names in large or is_counted
        # A subgroup of a small group is small too.
        texts = sorted([*row.names, *(cell.text for cell in row.cells[:-1] if cell.text.isdigit())][:7])
        wider = (labels for size in range(1, len(texts) + 1) for labels in combinations(texts, size))
        matches = (labels for labels in wider if labels in small and set(labels) & set(row.names))
        is_row_small = row.names in small or (not has_size and any(matches))
        for before, cell in zip([None, *row.cells], row.cells, strict=False):
            # JSON has no columns that would show whether 0.0 is a count.
            is_float = isinstance(cell.key, str) and "." in cell.text
            is_count = cell in table.counts and (_is_called_count(cell) or not (any(table.counts[cell]) or is_float))
            if (
                is_count
                or cell in table.masks
                or cell.row in flagged
                or not (is_numeric(cell.text) and read_numbers(cell.text))
            ):
                continue
            heading = (normalize_label(cell.heading),)
            is_small = (is_row_small and not is_counted) or heading in small
            is_small |= before in masks and bool(AVERAGE_WORDS.search(split_words(cell.heading)))
            is_sized = (
                has_size or cell.key in sized or heading in large or re.search(r"\bn ?=", heading[0] + " " + cell.text)
            )
            is_large = is_sized and heading[0] not in ("first", "last")
            yield _Statistic(cell, row.labels, "small" if is_small else "large" if is_large else "unknown")
    for cell in (cell for line in table.lines for cell in line if is_stated_average(cell)):
        if cell.row and cell not in table.counts and read_numbers(cell.text):
            words = split_words(cell.text[:CELL_CHARS_MAX])
            yield _Statistic(cell, tuple(filter(str.isalpha, words.split())), "unknown")


def is_stated_average(cell: Cell) -> bool:
    """Return whether a cell is a sentence such as "severe: mean=41.5 days", which has both labels and a number."""
    words = split_words(cell.text[:CELL_CHARS_MAX])
    return not (is_numeric(cell.text) or cell.heading) and bool(AVERAGE_WORDS.search(words))


def is_measure(table: OutputTable, cell: Cell, real: Sequence[RealTable]) -> bool:
    """Return whether an apparent count is a measurement: it exceeds the row count or is named like a real column."""
    if not real or cell not in table.counts or _is_called_count(cell):
        return False
    name = split_words(cell.heading or table.name or cell.label)
    return all(table.counts[cell][0] > source.length + _ROUNDING_MAX for source in real) or any(
        name in source.measures for source in real
    )


def _is_called_count(cell: Cell) -> bool:
    return "(" in cell.text or bool(COUNT_WORDS.search(split_words(f"{cell.label} {cell.heading}")))


def _sort_groups(tables: Sequence[OutputTable], few: int, budget: Budget) -> tuple[set[_Labels], set[_Labels]]:
    """Return the labels of rows and columns with only small or masked counts, and of those with a larger count."""
    small: set[_Labels] = set()
    large: set[_Labels] = set()
    for table in tables:
        columns = [((normalize_label(column[0][1].heading),), [cell for _, cell in column]) for column in table.columns]
        own_small: set[_Labels] = set()
        own_large: set[_Labels] = set()
        for labels, cells in (*((row.names, row.cells) for row in table.rows), *columns):
            budget.spend(1 + len(cells))
            counts = [cell for cell in cells if cell in table.counts or cell in table.masks]
            named = list(filter(_is_called_count, counts))
            # Next to a cell that is labelled as a count, other integers may be sums or medians.
            counts = [cell for cell in named if "(" not in cell.text] or counts
            if any(max(table.counts.get(cell, [0])) > few for cell in counts):
                own_large.add(labels)
                large |= {labels} if named else set()
            elif any(labels) and any(cell in table.masks or table.is_small(cell, few) for cell in counts):
                own_small.add(labels)
        # A label that a table repeats, such as "Yes", names several groups.
        small |= own_small - own_large
    return small, large - {(), ("",)}


def _find_without_spread(cells: Sequence[tuple[str, Cell]]) -> Iterator[Finding]:
    """Yield the averages whose standard deviation is missing or 0, which suggests a group of one person."""
    average: Cell | None = None
    for name, cell in cells:
        words = split_words(name)
        if AVERAGE_WORDS.search(words):
            values = [number.value for number in read_numbers(cell.text)]
            average = cell if values and values[0] not in (0, 1) else None
            # On a short scale, the quartiles of many people often equal their median.
            is_point = len(values) == 3 and len(set(values)) == 1 and values[0] > 15
            if average and (is_point or _WITHOUT_SPREAD.fullmatch(cell.text)):
                yield Finding("small-group", cell, _LONE)
        elif average and _SPREAD.search(words):
            if re.fullmatch(_NO_SPREAD + "?", cell.text, re.I):
                yield Finding("small-group", average, _LONE)
            average = None


def _judge_statistic(
    table: OutputTable, statistic: _Statistic, real: Sequence[RealTable] | None, few: int, budget: Budget
) -> Iterator[Finding]:
    """Check a statistic against the real group that its labels name, and against the group size in the outputs."""
    cell, row_labels, shown = statistic
    number = read_numbers(cell.text)[0]
    labels = [*row_labels, normalize_label(cell.heading)]
    labels += {normalize_label(cell.label)} - set(labels)
    # R prints several labels with single spaces between them.
    parts = [word for label in labels if " " in label for word in map(normalize_label, label.split()[:8])]
    is_small = is_large = is_named_small = False
    for source in real or ():
        for group, is_certain in source.find_groups(labels + parts, table.words, budget):
            size, summaries = source.summarize(group, budget)
            budget.spend(2 * len(summaries))
            sizes = [summary.size for summary in summaries if any(map(number.matches, summary.statistics))]
            is_named_small |= is_certain and 1 <= size <= few and all(label in labels for _, label in group)
            is_small |= bool(number.value) and any(found <= few for found in sizes)
            # A match with a statistic of the whole table does not acquit a group that some output shows to be small.
            if group or shown != "small":
                is_large |= any(found > few for found in sizes) or size == number.value > few
    words = split_words(f"{cell.label} {cell.heading} {cell.text[:CELL_CHARS_MAX]}")
    is_value = bool(AVERAGE_WORDS.search(words)) or is_measure(table, cell, real or ())
    is_statistic = is_value or not ((cell in table.counts and "." not in cell.text) or _MODEL.search(words))
    if is_named_small or (is_small and not is_large):
        yield Finding("small-group", cell, f"this group has at most {few} values in the real table")
    elif shown == "small" and not is_large:
        yield Finding("small-group", cell, "an output has a small or masked count for this group")
    elif is_statistic and real is None:
        yield Finding("unchecked", cell, "its groups, because the real table is not here, is too large or has changed")
    elif is_statistic and shown == "unknown" and not is_large:
        named = (
            counts
            for source in real or ()
            for name, counts in source.frequencies.items()
            if is_value or set(split_words(name).split()) <= (set(words.split()) if cell.heading else table.words)
        )
        if number.value not in (0, 1) and any(counts[number.value] for counts in named):
            yield Finding("small-group", cell, "this statistic has no count, and equals a person's real value")
        else:
            yield Finding("unchecked", cell, "how many people its statistics describe, so ask for the counts")
