"""Stops at rows that may not belong in a sum, shows them, and lists the options that decide."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from quorate.tables.doubts import Choice, UnclearTable
from quorate.tables.options import ReadingOptions
from quorate.tables.selection import offer_skipping
from quorate.tables.source import Source, rows_in_words
from quorate.tables.totals import Totals

KEEP = Choice({"totals": "keep"}, "count every row")


def find_total_doubt(
    source: Source, name: str, totals: Totals, is_kept: Any, options: ReadingOptions
) -> UnclearTable | None:
    """Return the question about totals, if one remains. A row that is left out anyway needs no decision."""
    groups = (totals.sure, totals.doubtful, totals.nested, totals.trailing)
    sure, doubtful, nested, trailing = ([at for at in rows if is_kept[at]] for rows in groups)
    last_resort = [] if options.rows else _offer_first_block(source, sorted(sure + doubtful + nested), is_kept)
    if not options.rows and (parts := [source.rows[at] for at in totals.breakdown if is_kept[at]]):
        meaning = "use only the first rows that add up to the total above them"
        last_resort.append(Choice({"rows": f"{parts[0]}-{parts[-1]}", "totals": "keep"}, meaning))
    keep = KEEP._replace(meaning="count every row, even the certain totals") if sure else KEEP
    if nested:
        said = "some rows seem to be subtotals of others, and there may be more; --rows or --where can name one level"
        choices = [
            keep,
            _skip(source, options, sorted({*sure, *doubtful, *nested}), "count all other rows", totals="keep"),
        ]
        if others := sorted(sure + doubtful):
            choices.append(_skip(source, options, others, f"leave out only {_in_words(source, others)}", totals="keep"))
        if 0 < 2 * len(ratios := [at for at in totals.ratios if is_kept[at]]) < np.count_nonzero(is_kept):
            meaning = f"leave out only the rows that seem to be calculated, such as {source.show_row(ratios[0])[:30]!r}"
            choices.append(_skip(source, options, ratios, meaning, totals="keep"))
        return _ask(source, name, nested, said, choices + last_resort)
    if options.totals or not (doubtful or trailing):
        return None
    dropped = _in_words(source, sorted(sure + doubtful))
    choices = [Choice({"totals": "drop"}, f"leave out {dropped}" if sure or doubtful else "count the rows as they are")]
    if trailing:
        choices.append(_skip(source, options, trailing, f"also leave out {_in_words(source, trailing)}", totals="drop"))
    if sure and doubtful:
        choices.append(_skip(source, options, sure, "leave out only the certain totals", totals="keep"))
    said = "the table seems to contain a total or summary of other rows, which would be counted twice"
    said = said if doubtful else "the table continues below its total, with rows that may not be data"
    return _ask(source, name, doubtful or trailing, said, [keep, *choices, *last_resort])


def _offer_first_block(source: Source, totals: list[int], is_kept: Any) -> list[Choice]:
    """Offer the rows above the first total, if others follow it: these may be another table or breakdown."""
    rows = np.setdiff1d(np.flatnonzero(is_kept), totals)
    above = rows[rows < totals[0]] if totals else rows
    if not 1 < len(above) < len(rows):
        return []
    named = f"{source.rows[above[0]]}-{source.rows[above[-1]]}"
    return [Choice({"rows": named, "totals": "keep"}, f"use only the rows above row {source.rows[totals[0]]}")]


def require_one_currency(source: Source, name: str, index: int, rows: Any, options: ReadingOptions) -> None:
    """Ask if the formats of a column show several currencies among the `rows` that are used."""
    floats = source.numbers(index).floats
    masks = source.find_currencies(index).items()
    found = {sign: own for sign, mask in masks if (own := rows[mask[rows] & (abs(floats[rows]) > 0)].tolist())}
    if len(found) > 1:
        marked = {at for own in found.values() for at in own}
        choices = [_skip(source, options, sorted(marked - set(own)), f"use only {sign}") for sign, own in found.items()]
        said = f"column {source.names[index]} is formatted in different currencies: {', '.join(found)}"
        raise _ask(source, name, sorted(own[0] for own in found.values()), said, choices)


def _skip(source: Source, options: ReadingOptions, rows: Sequence[int], meaning: str, **others: str) -> Choice:
    return Choice({**others, **offer_skipping(options, [source.rows[at] for at in rows]).options}, meaning)


def _in_words(source: Source, rows: Sequence[int]) -> str:
    return rows_in_words([source.rows[at] for at in rows])


def _ask(source: Source, name: str, rows: Sequence[int], said: str, choices: list[Choice]) -> UnclearTable:
    shown = ", ".join(f"row {source.rows[at]} is {source.show_row(at)[:50]!r}" for at in rows[:2])
    return UnclearTable(f"{said} ({shown})", field=f"{_in_words(source, rows)} of {name}", choices=choices)
