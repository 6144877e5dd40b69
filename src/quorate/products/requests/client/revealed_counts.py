"""Finds small counts that an output hides (*masks*), but that follow from totals, other numbers or another output."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Container, Iterator, Sequence
from itertools import accumulate, combinations, product
from statistics import median
from typing import NamedTuple

from quorate.products.requests.client.output_cells import Cell, is_hidden, split_words
from quorate.products.requests.client.output_tables import Budget, Finding, Number, OutputTable, Row, read_numbers

TOTAL = re.compile(r"\b(totals?|subtotal|all|overall|sum)\b|^n$")
_STATED_TOTAL = re.compile(r"\bn ?= ?(\d[\d,]{0,18})", re.I)
_SIZE = re.compile(r"n|count|size|total|denominator|patients")
_SHARE = re.compile(r"(%|\bperc|\bpct)|\b(?:mean|rate|share|prop|proportion|fraction|prevalence)\b")
_RUN_MAX = 25  # how many neighbouring cells are considered on each side
_Column = Sequence[tuple[Row, Cell]]
_Factors = dict[int | str, Number]


class _Series(NamedTuple):
    """Cells that may add up to one of `totals`. `name` has the labels or the heading that they share."""

    name: tuple[str, ...]
    parts: list[Cell]
    totals: dict[int, Cell]


def find_revealed(
    tables: Sequence[OutputTable], everything: Sequence[OutputTable], few: int, budget: Budget
) -> Iterator[Finding]:
    """Yield the cells of `tables` that, together with all outputs (`everything`), reveal a count from 1 to `few`."""
    series = {table: list(_list_series(table, budget)) for table in everything}
    known: dict[tuple[str, ...], set[int]] = {}
    for table, own in series.items():
        for name, parts, totals in own:
            known.setdefault(name, set()).update(totals)
            if all(cell in table.counts for cell in parts):
                known[name].add(sum(table.counts[cell][0] for cell in parts))
        # A count in a sentence, or on a line of its own, may be the total of any table.
        known.setdefault((), set()).update(
            counts[0] for cell, counts in table.counts.items() if not cell.heading or len(table.counts) < 4
        )
    for table in tables:
        for one in series[table]:
            yield from _subtract(table, one, known[one.name], few, budget)
        for column in table.columns:
            yield from _find_by_example(table, column, few, budget)
        yield from _find_by_share(table, [[(cell.heading, cell) for cell in row.cells] for row in table.rows], few)
        yield from _find_by_share(table, [[(cell.label, cell) for _, cell in one] for one in table.columns], few)
        for other in everything:
            budget.spend(1)
            if other is not table and table.counts and other.counts:
                yield from _find_differences(table, other, few, budget)
        yield from _subtract_by_labels(table, everything, few, budget)
        # Only rounding protects a masked count against totals that these rules fail to recognise.
        if table.masks and any(counts[0] % 5 for counts in table.counts.values()):
            mask = min(table.masks, key=lambda cell: cell.row)
            yield Finding("unchecked", mask, "every way to recover its masked counts, so ask for rounded counts")


def _subtract_by_labels(
    table: OutputTable, everything: Sequence[OutputTable], few: int, budget: Budget
) -> Iterator[Finding]:
    """Yield the hidden counts that follow by subtraction from a total in any row with compatible labels."""
    labels = {name for row in table.rows for name in row.names if not TOTAL.search(split_words(name))}
    for column in table.columns:
        hidden = [(row, cell) for row, cell in column if cell in table.masks or is_hidden(cell.text)]
        rare = {text for text, times in Counter(cell.text for _, cell in hidden).items() if times <= 3}
        shown = [(row, table.counts[cell][0]) for row, cell in column if cell in table.counts]
        for row, cell in hidden:
            if cell not in table.masks and not (shown and cell.text in rare):
                continue
            budget.spend(sum(1 + len(other.rows) + len(other.counts) // 10 for other in everything))
            foreign = labels - set(row.names)
            totals = {
                other.counts[one][0]
                for other in everything
                for there in other.rows
                if foreign.isdisjoint(there.names) and (other is not table or there.names != row.names)
                for one in there.cells
                if one in other.counts and (other is not table or one.key == cell.key)
            }
            sums = (
                _sum_neighbours(table, row, cell, [one for one in shown if one[1] not in totals], budget)
                if totals
                else set()
            )
            if any(
                part + rest in totals and (part % 5 or rest % 5)
                for part in sums - totals - {0}
                for rest in range(1, few + 1)
            ):
                yield Finding(
                    "revealed", cell, "a total with the same labels, minus the other counts, gives this count"
                )


def _sum_neighbours(table: OutputTable, row: Row, mask: Cell, shown: list[tuple[Row, int]], budget: Budget) -> set[int]:
    """Return candidate sums: of the counts in a mask's row, and of those in its column that share its labels."""
    budget.spend(2 * len(shown) + len(row.cells) + 4 ** len(row.names) // 10)
    shared: Counter[frozenset[str]] = Counter()
    for other, count in shown:
        shared[frozenset(other.names).intersection(row.names)] += count
    sums = {sum(count for names, count in shared.items() if names >= common) for common in shared}
    beside = [table.counts.get(cell, [0])[0] for cell in row.cells]
    return sums | {sum(beside), *accumulate(beside[row.cells.index(mask) :: -1])}


def _list_series(table: OutputTable, budget: Budget) -> Iterator[_Series]:
    """Yield each row, each column, and each section of a column as a series. Column series have an empty name."""
    for row in table.rows:
        budget.spend(3 + len(row.cells))
        yield _build_series(table, row.labels, [(cell.heading, cell) for cell in row.cells])
    for column in table.columns:
        if not any(cell in table.counts for _, cell in column):
            continue
        budget.spend(10 * len(column))
        whole = _build_series(table, (), [(" ".join(row.labels), cell) for row, cell in column])
        for stated in _STATED_TOTAL.findall(column[0][1].heading):
            whole.totals[int(stated.replace(",", ""))] = column[0][1]
        yield whole
        # A section is a run of adjacent counts, or all rows that differ in just one label.
        sections: dict[object, list[tuple[str, Cell]]] = {}
        filled = [(row, cell) for row, cell in column if cell.text]
        for at, (row, cell) in enumerate(filled):
            sections.setdefault(cell.row - at, []).append((" ".join(row.labels), cell))
        for row, cell in column:
            for at, label in enumerate(row.labels):
                sections.setdefault((row.labels[:at], row.labels[at + 1 :]), []).append((label, cell))
        yield from (
            _build_series(table, (), section) for section in sections.values() if 1 < len(section) < len(column)
        )


def _build_series(table: OutputTable, name: tuple[str, ...], cells: Sequence[tuple[str, Cell]]) -> _Series:
    series = _Series(name, [], {})
    named = {cell for title, cell in cells if cell in table.counts and TOTAL.search(split_words(title))}
    largest = max((table.counts[cell][0] for _, cell in cells if cell in table.counts and cell not in named), default=0)
    for title, cell in cells:
        # A name such as "total cholesterol" does not by itself mark a total.
        if cell in named and (table.counts[cell][0] > largest or TOTAL.fullmatch(split_words(title))):
            series.totals[table.counts[cell][0]] = cell
        elif cell in table.counts or cell in table.masks or is_hidden(cell.text):
            series.parts.append(cell)
    return series


def _subtract(table: OutputTable, series: _Series, known: set[int], few: int, budget: Budget) -> Iterator[Finding]:
    """Flag a series' hidden cells, or else its total, if a total exceeds the visible counts by at most `few`."""
    counts = [table.counts.get(cell, [0])[0] for cell in series.parts]
    hidden = [cell for cell in series.parts if cell not in table.counts]
    visible = sum(counts)
    if not visible:
        return
    # If all counts are rounded to 5, a small difference from the total may be due to rounding alone.
    is_rounded = not any(count % 5 for count in counts)

    def find_total(part: int, totals: Container[int]) -> int:
        budget.spend(few)
        near = range(part + 1, part + few + 1)
        return next((total for total in near if total in totals and (total % 5 or not is_rounded)), 0)

    masks = [at for at, cell in enumerate(series.parts) if cell in table.masks]
    dashes = [at for at, cell in enumerate(series.parts) if cell.text and cell not in table.counts]
    message = "a total minus the other counts gives a small count that is not shown"
    if visible in series.totals and len(series.totals) == 1 and not masks:
        return
    if len(counts) > 1 and (total := find_total(visible, series.totals)):
        yield from (
            Finding("revealed", cell, message)
            for cell in [series.parts[at] for at in masks or dashes] or [series.totals[total]]
        )
    elif (masks or (len(hidden) == 1 and not series.name)) and find_total(visible, known):
        message = "the total of another section or output, minus the other counts, gives this count"
        yield from (Finding("revealed", cell, message) for cell in [series.parts[at] for at in masks] or hidden)
    elif visible not in series.totals:
        # A column may list several variables without a gap, and its total may have any name.
        sums = [0, *accumulate(counts)]
        totals = {*series.totals, max(counts)}
        for at in masks or (dashes if len(dashes) == 1 else []):
            runs = product(sums[max(at - _RUN_MAX, 0) : at + 1], sums[at + 1 : at + _RUN_MAX])
            if any(find_total(part, totals) for part in {end - start for start, end in runs} - {0}):
                yield Finding("revealed", series.parts[at], message)


def _find_by_example(table: OutputTable, column: _Column, few: int, budget: Budget) -> Iterator[Finding]:
    """Yield the hidden counts that can be computed from their row, using a relation inferred from nearby rows."""
    for at, (row, cell) in enumerate(column):
        if not (cell in table.masks or is_hidden(cell.text)):
            continue
        budget.spend(2 * _RUN_MAX)
        near = [pair for pair in column[max(at - _RUN_MAX, 0) : at + _RUN_MAX] if pair[1] in table.counts]
        near.sort(key=lambda pair: (not table.counts[pair[1]][0], abs(pair[1].row - cell.row)))
        if not near:
            continue
        examples = [(table.counts[one][0], _list_factors(other, one, budget)) for other, one in near[:4]]
        own = _list_factors(row, cell, budget)
        percentages = _list_percentages(row)
        if _is_small_remainder({key: own[key] for key in own if key not in percentages}, examples, few, budget):
            yield Finding("revealed", cell, "a total in its row, minus its other parts, gives this count")
        shares = [key for key, number in own.items() if number.error < 0.5 or key in (cell.key, *percentages)]
        for share, base in product(shares, [None, *own]):
            budget.spend(10)
            scales = [
                count / value for count, factors in examples if count and (value := _multiply(factors, share, base))
            ]
            if base == share or len(scales) < (1 if share == cell.key and base is None else 2):
                continue
            scale = median(scales)
            agrees = sum(math.isclose(one, scale, rel_tol=0.03) for one in scales) >= 0.75 * len(scales)
            if agrees and 0.5 <= scale * _multiply(own, share, base) < few + 0.5:
                yield Finding("revealed", cell, "a percentage or rate in its row gives this count")
                break
        if cell in table.masks:
            yield from _subtract_from_base(table, column, cell, few, budget)


def _find_by_share(table: OutputTable, groups: Sequence[Sequence[tuple[str, Cell]]], few: int) -> Iterator[Finding]:
    """Yield the shares for which share times group size, or the rest of the group, is a small count."""
    products: dict[str, list[tuple[Cell, int, Number]]] = {}
    for group in groups:
        sizes = [
            table.counts[cell][0] for name, cell in group if cell in table.counts and _SIZE.fullmatch(split_words(name))
        ]
        for name, cell in group if len(sizes) == 1 and sizes[0] > few else ():
            kind = _SHARE.search(f"{cell.text[-1:]} {split_words(name)}")
            if not kind or re.search("coef|diff|change|effect", name, re.I) or not (shares := read_numbers(cell.text)):
                continue
            scale = sizes[0] / (100 if kind[1] else 1)
            count = Number(shares[0].value * scale, shares[0].error * scale if shares[0].value else 0)
            if 0 <= count.value <= sizes[0]:
                products.setdefault(name, []).append((cell, sizes[0], count))
    for name, found in products.items():
        # Shares that are proportional to the group sizes are just each group's share of all people.
        lowest = max((count.value - count.error) / size**2 for _, size, count in found)
        is_of_all = len(found) > 1 and all(lowest <= (count.value + count.error) / size**2 for _, size, count in found)
        is_of_all = is_of_all and not re.search("mean|rate", name, re.I)
        if not is_of_all and all(count.matches(round(count.value)) for *_, count in found):
            small = (cell for cell, size, count in found if 1 <= round(min(count.value, size - count.value)) <= few)
            yield from (
                Finding("revealed", cell, "this share and its group's size give a small count") for cell in small
            )


def _is_small_remainder(own: _Factors, examples: Sequence[tuple[int, _Factors]], few: int, budget: Budget) -> bool:
    """Return whether one column minus up to three others gives each example's count, and a small count in `own`."""
    keys = [key for key, number in own.items() if number.value.is_integer() and all(key in one for _, one in examples)]
    totals: dict[tuple[float, ...], list[int | str]] = {}
    for key in keys:
        totals.setdefault(tuple(factors[key].value - count for count, factors in examples), []).append(key)
    for parts in (parts for size in (1, 2, 3) for parts in combinations(keys, size)):
        budget.spend(2)
        sums = tuple(sum(factors[key].value for key in parts) for _, factors in examples)
        for total in totals.get(sums, ()) if any(sums) else ():
            values = [own[key].value for key in (total, *parts)]
            if 1 <= values[0] - sum(values[1:]) <= few and any(value % 5 for value in values):
                return True
    return False


def _subtract_from_base(table: OutputTable, column: _Column, mask: Cell, few: int, budget: Budget) -> Iterator[Finding]:
    """Flag a masked count if the percentages of the visible counts reveal the total that includes it."""
    budget.spend(len(column))
    shown = [(table.counts[cell][0], row, cell) for row, cell in column if cell in table.counts]
    count, row, cell = max(shown)
    bases: dict[int, Cell] = {}
    for key, share in _list_factors(row, cell, budget).items():
        if share.value > share.error and (key == cell.key or key in _list_percentages(row)):
            base = count / share.value * (100 if share.value > 1 else 1)
            if base * share.error / share.value < 1:
                bases[round(base)] = cell
    parts = _build_series(table, (), [(" ".join(row.labels), cell) for row, cell in column]).parts
    if bases and any(found.cell == mask for found in _subtract(table, _Series((), parts, bases), set(), few, budget)):
        yield Finding("revealed", mask, "the other percentages give the total, and so this count")


def _list_percentages(row: Row) -> list[int | str]:
    return [cell.key for cell in row.cells if re.search("%|per ?c|pct|prop|share", cell.heading + cell.text[-1:], re.I)]


def _list_factors(row: Row, count: Cell, budget: Budget) -> _Factors:
    """Return the numbers in a count's row, by column. For its own column, use the number in brackets after it."""
    budget.spend(len(row.cells) * (2 + len(row.cells) // 4))
    texts = {cell.key: cell.text for cell in row.cells if not is_hidden(cell.text)}
    texts[count.key] = count.text.partition("(")[2]
    return {key: numbers[0] for key, text in texts.items() if "<" not in text and (numbers := read_numbers(text))}


def _multiply(factors: _Factors, *keys: int | str | None) -> float:
    return math.prod(factors[key].value if key in factors else 0 for key in keys if key is not None)


def _find_differences(table: OutputTable, other: OutputTable, few: int, budget: Budget) -> Iterator[Finding]:
    """Yield the counts that differ by at most `few` from another table that seems to count a subset of the people."""
    budget.spend(sum(len(row.cells) + 1 for one in (table, other) for row in one.rows))
    own, theirs = (
        {
            (row.labels, cell.heading): cell
            for row in one.rows
            for cell in row.cells
            if cell in one.counts and row.labels
        }
        for one in (table, other)
    )
    differences = {
        cell: table.counts[cell][0] - other.counts[theirs[place]][0] for place, cell in own.items() if place in theirs
    }
    steps = differences.values()
    if 2 * len(steps) > max(len(own), 2) and min(steps) * max(steps) >= 0 and any(step % 5 for step in steps):
        message = "this count and the same count in another table differ by only a few people"
        yield from (Finding("revealed", cell, message) for cell, step in differences.items() if 1 <= abs(step) <= few)
