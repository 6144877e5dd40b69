"""Finds the rows whose label suggests a total. A label alone never removes a row."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np

from quorate.products.shares.client.tables.text_column import TextColumn

_SUMS = (
    "(?:grand |sub-? ?|sous-)?tota(?:l|ls|le|li|les|ux|al|lt|is)|insg|sum|sum[amy]|summ[ae]|somm[ae]|soma"
    "|(?:zwischen|gesamt|end|jahres)summe|(?:ins)?gesamt|(?:gesamt|teil)?ergebnis|zusammen|eindtotaal|i ?alt|yhteensä"
    "|samtals|razem|ogółem|celkem|spolu|skupaj|ukupno|összesen|kokku|kopā|iš viso|toplam|jumlah|σύνολο|итого?|всего"
    "|всього|разом|общо|укупно|المجموع|[合総小總]?計|[合总小]计|総数|[합총소]?계|รวม"
    "|(?:carried|brought) forward|übertrag"
)
_WHOLES = "all|alle|overall|ensemble|tous|todos|both sexes|ambos sexos|全国"
_SUMMARIES = (
    "average|avg|mean|median|durchschnitt|mittelwert|moyenne|promedio|média|gemiddelde|średni[ae]|среднее|平均|ø"
    "|minimum|maximum|std|count|anzahl|rows|(?:end|anfangs)?saldo|(?:closing |opening )?balance|(?:konto)?stand"
    "|number of (?:records|rows|entries)|(?:record|row) count"
)
_GRAND = "grand total|gesamtergebnis|gesamtsumme|total g[eé]n[eé]ral|total geral|eindtotaal|общий итог"
_OF_WHICH = "of which|thereof|davon|darunter|dont|di cui|waarvan|varav|heraf|hvorav|w tym|z toho|в том числе|из них"
_ANY = f"{_SUMS}|{_WHOLES}|{_SUMMARIES}"
_NO_LETTER = "[^a-zà-žа-я]"


class Labels(NamedTuple):
    """Masks over the rows, for one column of texts."""

    hinted: Any
    """The cell has such a word, or is one of a few empty ones."""
    sums: Any
    """It is a word for a sum, and little else."""
    phrases: Any
    """It has a word for a sum."""
    summaries: Any
    """It is a word for an average, a count or a balance."""
    repeats: bool = False
    """One such label, among many others, has several rows: the nation among its provinces, year by year."""
    wholes: Any = False
    """It is a word such as All, which is also an answer in a survey."""
    grand: Any = False
    """It is what spreadsheets call their last total, and nothing else is called."""


def of_which(column: TextColumn) -> Any:
    """A mask of the rows that call themselves a part of the one above."""
    return column.matches(f"(?i)^{_NO_LETTER}*(?:{_OF_WHICH})[ :]")


def labels_of(columns: Mapping[int, TextColumn]) -> Iterator[Labels]:
    for number, column in columns.items():
        none = np.zeros(len(column), bool)
        empty = column.blanks()
        if 2 * np.count_nonzero(empty) > len(column) or (number > 1 and empty[:-3].any()):
            empty = none
        if column.joined().matches(f"(?i){_ANY}")[0]:
            hinted = column.matches(f"(?i)(?:^|{_NO_LETTER})(?:{_ANY})(?:$|{_NO_LETTER})")
            if hinted.any() and not hinted.all():
                yield _labels(column, hinted)
        if empty.any():
            yield Labels(empty, none, none, none)


def _labels(column: TextColumn, hinted: Any) -> Labels:
    cells = column.take(np.flatnonzero(hinted))

    def having(pattern: str) -> Any:
        found = hinted.copy()
        found[hinted] = cells.matches(f"(?i){pattern}")
        return found

    return Labels(
        hinted,
        having(f"^{_NO_LETTER}*(?:{_SUMS}|{_WHOLES})(?: g[eé]n[eé]rale?| geral)?{_NO_LETTER}*$"),
        having(f"(?:^|{_NO_LETTER})(?:{_SUMS})(?:$|{_NO_LETTER})|^all "),
        having(f"^{_NO_LETTER}*(?:{_SUMMARIES}){_NO_LETTER}*$| average$"),
        2 * len(cells.distinct()[0]) < len(cells) < len(column) / 4 and not cells.matches(r"(\S+ ){7}").any(),
        having(f"^{_NO_LETTER}*(?:{_WHOLES}){_NO_LETTER}*$"),
        having(f"^{_NO_LETTER}*(?:{_GRAND}){_NO_LETTER}*$"),
    )
