"""Finds the rows whose label suggests a total. A label alone never removes a row."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

if TYPE_CHECKING:
    from quorate.tables.text_column import TextColumn

DIMENSIONS_MAX = 12  # the most comma-separated codes into which a cell is split
_SUMS = (
    "(?:grand |sub-? ?|sous-)?tota(?:l|ls|le|li|les|ux|al|lt|is)|insg|sum|sum[amy]|summ[ae]|somm[ae]|soma"
    "|(?:zwischen|gesamt|end|jahres)summe|(?:ins)?gesamt|(?:gesamt|teil)?ergebnis|zusammen|eindtotaal|i ?alt|yhteensä"
    "|samtals|razem|ogółem|celkem|spolu|skupaj|ukupno|összesen|kokku|kopā|iš viso|toplam|jumlah|σύνολο|итого?|всего"
    "|всього|разом|общо|укупно|المجموع|[合総小總]?計|[合总小]计|総数|[합총소]계|^ *계 *$|รวม"
    "|(?:carried|brought) forward|übertrag"
)
_WHOLES = r"all|alle|overall|ensemble|tous|todos|both sexes|ambos sexos|全国|^전국$|^00\+$"
_PLACES = {"somme": "aisne|oise|amiens|abbeville", "sumy": "kharkiv|poltava"}
"""Words for a sum that are place names if the neighbouring places given here are also listed."""
_SUMMARIES = (
    "average|avg|mean|median|durchschnitt|mittelwert|moyenne|promedio|média|gemiddelde|średni[ae]|среднее|平均|ø"
    "|min(?:imum)?|max(?:imum)?|year.to.date|ytd|std|count|anzahl|rows"
    "|(?:end|anfangs)?saldo|(?:closing |opening )?balance|(?:konto)?stand"
    "|number of (?:records|rows|entries)|(?:record|row) count"
)
_GRAND = "grand total|gesamtergebnis|gesamtsumme|total g[eé]n[eé]ral|total geral|eindtotaal|общий итог"
_OF_WHICH = (
    "of which|of whom|o/w|thereof|davon|darunter|da[rv]\\.|dont|di cui|de l[oa]s cuales|d[oa]s quais|waarvan"
    "|varav|därav|heraf|herav|hvorav|josta|joista|w tym|z toho|ebből|din care|в том числе|из них|其中|うち"
)
_AREAS = (
    "municipality|municipio|município|gemeinde|gemeente|comm?une|kommune?|ward",
    "county|district|local authority|(?:land)?kreis|bezirk|d[eé]partement",
    "state|provinc(?:e|ia|ie)|bundesland|[ck]anton|estado|r[eé]gi[oó]ne?",
    "country|nation|pa[ií]s|pays",
    "continent|world",
)
_DERIVED = (
    "change|growth|increase|decrease|diff(?:erence|erenz)?|variation|variación|variance|share|per ?cent(?:age)?|%|per"
    "|ratio|rate|index|tax|vat|gst|discount|net|gross|due|memo|(?:previous|prior|last) (?:year|month)|min|max"
    "|veränderung|anteil|vorjahr|mwst|ust|rabatt|netto|brutto|évolution|tva|iva|btw|porcentaje|前年比|構成比"
)
_EVERY = "all|alle|alla|both|beide|tous|toutes|ensemble|tod[oa]s|amb[oa]s|tutt[ei]|kaikki|overall|все"
_WORLD = "world|worldwide|global|welt|monde|mundo|wld"
_BROAD = f"{_WORLD}|national|(?:nation|state|county|city)wide|persons|people|everyone|combined|both|any|_t|tot"
_UNIONS = r"european[ _]union|euro[ _]?(?:area|zone)|oecd|e[ua][-_ ]?[12]\d"
_REGIONS = (
    "(?:(?:north|south|east|west)ern |(?:north|east|west|central|middle|sub-saharan) )?(?:africa|asia|europe)"
    "|south asia|(?:north|northern|south|central|latin) america|americas|oceania|middle east|arab world|afrika|afrique"
    "|asien?|europa|(?:high|low|(?:upper|lower)[- ]middle)[- ]income|(?:least )?developed|developing"
)
_NATIONS = (
    "united states|united kingdom|great britain|england|scotland|wales|ireland|canada|australia|new zealand|india"
    "|germany|deutschland|austria|österreich|switzerland|schweiz|suisse|france|france (?:métropolitaine|entière)"
    "|belgium|belgië|belgique|netherlands|nederland|spain|españa|portugal|italy|italia|greece|sweden|sverige|norway"
    "|norge|denmark|danmark|finland|suomi|estonia|eesti|latvia|latvija|lithuania|poland|polska|czechia|česká republika"
    "|slovakia|slovensko|slovenia|slovenija|hungary|magyarország|rom[aâ]nia|bulgaria|ukraine|україна|russia|россия"
    "|российская федерация|türkiye|china|japan|indonesia|malaysia|philippines|thailand|viet ?nam|nepal|pakistan"
    "|bangladesh|kenya|nigeria|ghana|south africa|bra[sz]il|argentina|chile|colombia|ecuador|per[uú]|uruguay"
    "|estados unidos mexicanos|república mexicana|nacional|whole country|riket|hel[ae] landet|koko maa|전국"
)
_COUNTRIES = (
    "germany|france|italy|spain|poland|china|india|japan|brazil|nigeria|kenya|canada|mexico|egypt|albania|algeria"
    "|italien?|spanien|polen|allemagne|espagne|alemania|francia|deu?|fra?|ita?|esp?"
)
_LEDGER_SIDES = (
    "revenues?|income|receipts?|credits?|cr|liabilit(?:y|ies)|einnahmen?|ertrag|erträge|haben|recettes?|ingresos?"
    "|receitas?|entrat[ae]|baten",
    "expenses?|expenditures?|spending|payments?|debits?|dr|assets?|ausgaben?|aufwand|aufwendungen|soll|dépenses?"
    "|gastos?|despesas?|spes[ae]|lasten",
)
_ANY = f"{_SUMS}|{_WHOLES}|{_SUMMARIES}"
_WORDS = f"{_ANY}|{_EVERY}|{_BROAD}|{_UNIONS}|{_REGIONS}|{_NATIONS}"
_NO_LETTER = "[^a-zà-žа-я]"
_PROSE = r"(?:\S+ ){11}|(?:[一-鿿][ -@、。]*){16}|[統主會会設]計|計[畫画算]"
"""Matches a sentence, or a CJK word such as "statistics" that merely contains the character for "sum"."""
_AT_AN_END = rf"^\PL*(?:[a-zà-ž]+ )?(?:{_WORDS})(?:$|\PL)|[^統主會会設](?:{_WORDS})\PL*$|[,:;(-] ?(?:{_SUMS})\b"


class Categories(NamedTuple):
    """The distinct labels of a column.

    `codes` gives each row's label index. `certain`, `likely` and `possible` mask the labels that may include others.
    """

    codes: Any
    certain: Any
    likely: Any
    possible: Any
    regions: Any
    """Regions such as continents among countries. No list of them is complete, so they cannot be dropped reliably."""
    wholes: Any
    """A mask of the rows that, if they are totals, include all other rows: World, but not OECD."""
    nation: Any
    """Marks the first or last label if it is the only country, so that the other labels may be its provinces."""


class Labels(NamedTuple):
    """Row masks that classify the labels in one text column."""

    hinted: Any
    """The cell contains a word for a total or a summary, or is one of a few empty cells."""
    sums: Any
    """The cell is just a word for a sum, such as Total."""
    phrases: Any
    """The cell contains a word for a sum, such as Total East."""
    summaries: Any
    """The cell is a word for an average, a count or a balance."""
    sweeping: Any
    """The cell starts with a word such as All, which may also be a survey answer or part of a name."""
    repeats: bool = False
    """Whether such labels recur among many other rows, like a nation's yearly rows among its provinces'."""
    wholes: Any = False
    """The cell is just a word such as All."""
    grand: Any = False
    """The cell is a term such as Grand Total, which spreadsheets use only for their final total."""
    homonyms: Any = False
    """The cell is a word for a sum that is also the name of a place."""
    categories: Categories | None = None
    nameless: Any = False
    """The first cell of the row is empty."""


def derived(column: TextColumn) -> Any:
    """Return a mask of the rows whose label, such as Tax or Change, suggests a value calculated from a total."""
    return column.matches(f"(?i)(?:^|{_NO_LETTER})(?:{_DERIVED}|{_OF_WHICH}|{_ANY})(?:$|{_NO_LETTER})")


def is_ledger_side(keys: Sequence[TextColumn], group: Any, rows: Any) -> bool:
    """Return whether a column labels the `group` as one side of a ledger, and all other `rows` as the other side.

    Revenues equal expenses without including them. Only the labels distinguish this from states and their counties.
    """
    first, second = (rf"(?i)^\s*(?:{words})\s*$" for words in _LEDGER_SIDES)
    return any(
        key.take(np.sort(group)).matches(own).all() and key.take(np.setdiff1d(rows, group)).matches(other).all()
        for key in keys
        for own, other in ((first, second), (second, first))
    )


def may_name_totals(column: TextColumn) -> bool:
    """Return whether the column may contain a word for a total. This fast test rules out most columns."""
    if column.data.size <= len(column) and ord("T") in column.data:
        return True
    return bool(column.joined().matches(rf"(?i){_WORDS}|계|00\+")[0])


def above_of_which(column: TextColumn) -> Any:
    """Return the rows whose label ends with "of which", and the rows directly above an "of which" item."""
    if not column.joined().matches(f"(?i){_OF_WHICH}")[0]:
        return []
    is_part = column.matches(f"(?i)(?:^{_NO_LETTER}*|[,:;(-] ?)(?:{_OF_WHICH})(?:$|[ :,])")
    is_part &= ~column.matches(r"^Davon \p{Lu}\. ")  # the given name Davon, not the German "of which"
    announces = column.matches(rf"(?i)\pL.*[ (](?:{_OF_WHICH})[ :)]*$")
    return np.flatnonzero(announces | np.r_[(is_part & ~announces)[1:], False])


def area_levels(names: TextColumn) -> Any:
    """Return the level of each area type, such as county or state, with higher levels for larger areas.

    All levels are 0 unless most of the names are area types.
    """
    levels = np.zeros(len(names), int)
    for level, words in enumerate(_AREAS if len(names) < 12 else (), 1):
        levels[names.matches(f"(?i)^(?:{words})$")] = level
    return levels * (2 * np.count_nonzero(levels) >= len(names))


def labels_of(columns: Mapping[int, TextColumn]) -> Iterator[Labels]:
    for number, column in columns.items():
        none = np.zeros(len(column), bool)
        empty = column.blanks()
        if 2 * np.count_nonzero(empty) > len(column) or (number > 1 and empty[:-3].any()):
            empty = none
        if may_name_totals(column):
            yield from filter(None, map(_labels, dimensions(column)))
        if empty.any():
            yield Labels(empty, none, none, none, none, nameless=empty & (number == 0))


def dimensions(column: TextColumn) -> list[TextColumn]:
    """Split a column into several if its cells join codes, as Eurostat's `A,TOTAL,F,DE` does."""
    commas = column[0].count(",") if column[0][:1].isalpha() else 0
    is_joined = 0 < commas < DIMENSIONS_MAX and column.matches(rf"^[\w-]+(?:,[\w-]+){{{commas}}} ?$").all()
    return column.split(",") if is_joined else [column]


def _matches(names: TextColumn, among: Any, pattern: str) -> Any:
    """Return a mask of the cells that match, ignoring case. Only those in the mask `among` are searched."""
    found = among.copy()
    found[among] = names.take(np.flatnonzero(among)).matches(f"(?i){pattern}")
    return found


def _categories(names: TextColumn, codes: Any, worded: Any) -> Categories:
    among = worded | (np.diff(names.offsets) < 10)  # sexes and countries have short names

    def called(pattern: str) -> Any:
        return _matches(names, among, f"^{_NO_LETTER}*(?:{pattern}){_NO_LETTER}*$")

    likely = called(f"(?:{_SUMS})(?:{_NO_LETTER}.*)?|.*{_NO_LETTER}(?:{_SUMS})|(?:{_EVERY})[ _].*|{_WHOLES}|_t|tot")
    likely &= worded & ~_matches(names, likely, r"other|remaining|übrig|andere|autres|otr[oa]s|(\S+ ){8}")
    possible = called(f"{_BROAD}|{_EVERY}")
    certain, regions, unions = np.zeros((3, len(names)), bool)
    if len(names) < 6 and np.count_nonzero(called("[mfw]|(?:fe)?males?|(?:wo)?men")) == 2:
        certain = called("t|persons|people")
        likely |= possible
    if np.count_nonzero(called(_COUNTRIES)) > 1:
        unions = called(f"(?:{_UNIONS})(?:{_NO_LETTER}.*)?") & called("germany|france|deu?|fra?").any()
        certain = called(_WORLD) | unions
        regions = called(f"(?:{_REGIONS})(?: countries| (?:&|and) .*| \\(.*)?")
    nation = called(_NATIONS)
    nation &= len(names) > 5 and np.count_nonzero(nation | called(_COUNTRIES)) == 1
    possible |= nation
    nation[1:-1] = False
    wholes = ((certain | likely | possible) & ~unions)[codes]
    return Categories(codes, certain, likely, possible, regions, wholes, nation)


def _labels(column: TextColumn) -> Labels | None:
    names, codes = column.distinct()
    worded = names.matches(f"(?i)(?:^|{_NO_LETTER})(?:{_WORDS}|t$)(?:$|{_NO_LETTER})")
    if (is_prose := _matches(names, worded, _PROSE)).any():
        worded &= ~is_prose | _matches(names, is_prose, _AT_AN_END)
    for place, neighbours in _PLACES.items():
        if (is_place := _matches(names, worded, rf"\b{place}\b")).any() and names.matches(
            rf"(?i)\b({neighbours})\b"
        ).any():
            worded &= ~is_place | _matches(names, is_place, "total|ensemble")
    if not worded.any():  # the word occurred only inside another, like "all" in Sally
        return None
    categories = _categories(names, codes, worded)
    hinted = _matches(names, worded, f"(?:^|{_NO_LETTER})(?:{_ANY})(?:$|{_NO_LETTER})")[codes]
    hinted &= not hinted.all()
    if len(names) < 2 or not (
        hinted.any() or categories.wholes.any() or (categories.certain | categories.regions).any()
    ):
        return None
    cells = column.take(np.flatnonzero(hinted))

    def having(pattern: str) -> Any:
        return _matches(column, hinted, pattern)

    return Labels(
        hinted,
        having(f"^{_NO_LETTER}*(?:{_SUMS}|{_WHOLES})(?: g[eé]n[eé]rale?| geral)?{_NO_LETTER}*$"),
        having(f"(?:^|{_NO_LETTER})(?:{_SUMS})(?:$|{_NO_LETTER})|^all "),
        having(f"^{_NO_LETTER}*(?:{_SUMMARIES}){_NO_LETTER}*$| average$"),
        having(f"^{_NO_LETTER}*(?:{_WHOLES})(?:$|{_NO_LETTER})"),
        2 * len(cells.distinct()[0]) < len(cells) < len(column) / 4 and not cells.matches(r"(\S+ ){7}").any(),
        having(f"^{_NO_LETTER}*(?:{_WHOLES}){_NO_LETTER}*$"),
        having(f"^{_NO_LETTER}*(?:{_GRAND}){_NO_LETTER}*$"),
        having(f"^{_NO_LETTER}*(?:{_WHOLES}|somm[ae]|soma|sum[ay]){_NO_LETTER}*$"),
        categories,
    )
