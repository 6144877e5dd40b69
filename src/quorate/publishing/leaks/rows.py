"""Finds the rows of a withheld table in other files, even if a program has reformatted them.

Both sides are reduced to *words*: the numbers and names in their cells, normalized. A line *repeats* a row if it has
several of the row's cells, and no other row has all of those. That can also happen by chance. So each match is scored
in bits, by how rare its cells are in the table, and a file is reported only if chance cannot explain its matches.
"""

from __future__ import annotations

import csv
import math
import re
from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import chain, islice
from typing import NamedTuple

from quorate.errors import BadTable
from quorate.model.units import MIB
from quorate.publishing.leaks.texts import read_texts, split_lines

SAMPLED_CELLS = 100_000
"""A larger table is sampled: about this many cells evenly, and as many again from rows that a public file mentions."""
EDGE_ROWS = 100
"""This many rows at the start and at the end are always indexed, because programs tend to print those."""
THOROUGH_LINES = 20_000
"""After this many row-like lines, only lines with an identifier and one in every `LINE_STRIDE` are compared. A line is
*row-like* if at least two of its words occur in the table, and it does not start like a statistic, such as "mean"."""
LINE_STRIDE = 64
MATCHES_MAX = 100_000
EVIDENCE_BITS = 12
"""The score at which a file is reported. With independent columns, chance reaches it once in 2 ** EVIDENCE_BITS."""
IDENTIFIER_BITS = 5
"""The bonus for matching an identifier: a word of at least `IDENTIFIER_LETTERS` that only one row has. Such a word is
rarer than its frequency in the table suggests."""
IDENTIFIER_LETTERS = 4
_ORDERED_CELLS_MIN = 6
_FEW_LINES = 50
_ANCHORS = 3  # how many of a line's rarest words, or of a table's key columns, are used to look up rows
_ANCHOR_ROWS_MAX = 500
_NAMING_WORDS_MAX = 500_000  # the most words of public files that are compared with the keys of rows
_WORD = re.compile(r"-?\w++(?:[-.:/@+]\w++)*+")
_NUMBER = re.compile(r"-?[0-9]+(\.[0-9]+)?(e[-+]?[0-9]+)?")
_GAPS = frozenset({"na", "nan", "n/a", "null", "none", "nat"})  # spellings of a missing value
_DECIMAL_COMMA = re.compile(r"(?<=[0-9]),(?=[0-9])")
_HAS_DECIMAL_COMMA = re.compile(r'[;\t|]|"-?[0-9]++,[0-9]++"')
_STATISTIC = re.compile(r"""[\s"'|#,]*+((min|max)(imum)?\b|mean\b|median\b|[0-9]+%|(1st|3rd) qu)""")

Cell = tuple[str, ...]


class _Match(NamedTuple):
    """A line's match with the cells in `columns` of `row`. `row` is None if several rows have those cells.

    `shares` has the rarest word of each cell, and the probability that a line like the table's rows contains it.
    """

    row: int | None
    columns: tuple[int, ...]
    shares: Sequence[tuple[str, float]]


class RowIndex:
    """An index of the rows of one table by their words."""

    def __init__(self, rows: Iterable[Sequence[str]]) -> None:
        self._rows = [tuple(map(_split_cell, row)) for row in rows]
        self._width = max(map(len, self._rows), default=0)
        self._rows_with: dict[str, set[int]] = defaultdict(set)
        self._cell_counts = Counter(cell for row in self._rows for cell in enumerate(row))
        # Rows of rating-scale answers have no rare words, so also index each row by its whole sequence of words.
        self._in_order: dict[int, tuple[int | None, int]] = {}
        for number, row in enumerate(self._rows):
            for word in chain.from_iterable(row):
                self._rows_with[word].add(number)
            for start in (0, 1):  # The first column is often an identifier that gets dropped.
                key = hash(tuple(chain.from_iterable(row[start:])))
                self._in_order[key] = (None if key in self._in_order else number, start)
        self._identifiers = {
            word for word, rows in self._rows_with.items() if len(rows) == 1 and len(word) >= IDENTIFIER_LETTERS
        }

    def count_repeated(self, lines: Iterable[str]) -> int:
        """Return a lower bound on the rows that the lines repeat, or 0 if they may be aggregates or chance matches."""
        by_columns: dict[tuple[int, ...], list[_Match]] = defaultdict(list)
        seen: Counter[str] = Counter()
        trials = 0
        matches = 0
        for number, line in enumerate(lines):
            written = _split_line(line)
            if trials > THOROUGH_LINES and number % LINE_STRIDE and self._identifiers.isdisjoint(written):
                continue
            words = tuple(filter(None, map(_normalize, written)))
            known = self._rows_with.keys() & words
            if len(known) < 2 or _STATISTIC.match(line):
                continue
            trials += 1
            seen.update(known)
            if match := self._match_in_order(words) or self._match_any_order(known, len(words)):
                by_columns[match.columns].append(match)
                if (matches := matches + 1) >= MATCHES_MAX:
                    break
        scores = {
            columns: {match.row: self._score_match(match, seen, trials) for match in group if match.row is not None}
            for columns, group in by_columns.items()
            if not _are_groups(group)
        }
        if all(self._sum_bits(bits.values(), len(columns), trials) < EVIDENCE_BITS for columns, bits in scores.items()):
            return 0
        return len({row for by_row in scores.values() for row, bits in by_row.items() if bits >= 1})

    def _match_in_order(self, words: Cell) -> _Match | None:
        """Return the match with the row that has exactly these words, ignoring an added first or last column."""
        for part in (words, words[1:], words[:-1]):
            number, start = self._in_order.get(hash(part), (None, 0))
            if number is not None:
                cells = [(at, cell) for at, cell in enumerate(self._rows[number]) if cell and at >= start]
                if len(cells) >= _ORDERED_CELLS_MIN:
                    shares = [("", self._cell_counts[one] / len(self._rows)) for one in cells]
                    return _Match(number, tuple(at for at, _ in cells), shares)
        return None

    def _match_any_order(self, words: set[str], line_width: int) -> _Match | None:
        """Return the best match among rows with one of the rarest words. The rarest may be in an added column."""
        ranked = [self._rows_with[word] for word in sorted(words, key=lambda word: (self._count_rows(word), word))]
        numbers = []
        for at, rows in enumerate(ranked[:_ANCHORS]):
            if len(rows) > _ANCHOR_ROWS_MAX:
                break
            for others in ranked[at + 1 :]:
                if len(rows) == 1:
                    break
                rows = rows & others or rows
            numbers.append(min(rows))
        matches = filter(None, (self._compare(number, words, line_width) for number in dict.fromkeys(numbers)))
        return max(matches, key=lambda match: len(match.columns), default=None)

    def _compare(self, number: int, words: set[str], line_width: int) -> _Match | None:
        row = self._rows[number]
        # Cells with the same rarest word count once, because one word of the line would match them all.
        found = {min(cell, key=self._count_rows): at for at, cell in enumerate(row) if cell and words.issuperset(cell)}
        if len(found) < 2:
            return None
        holders = sorted((self._rows_with[word] for word in found), key=len)
        columns = tuple(sorted(found.values()))
        if len(holders[0]) > _ANCHOR_ROWS_MAX or len(set.intersection(*holders)) > 1:
            return _Match(None, columns, ())
        # A line that is much longer than a row has more chances for each cell.
        excess = max(1, line_width / (sum(map(len, row)) + 2))
        return _Match(number, columns, [(word, excess * self._count_rows(word) / len(self._rows)) for word in found])

    def _count_rows(self, word: str) -> int:
        return len(self._rows_with[word])

    def _score_match(self, match: _Match, seen: Counter[str], trials: int) -> float:
        """Return the score of a match: how unlikely it is, in bits, that a line has such cells of any row by chance.

        `trials` is the number of row-like lines, and `seen` counts those that contain each word.
        """
        # A word such as a small number may be rare in the table but common in the file, so use the higher frequency.
        # `_FEW_LINES` damps the estimate for a short file.
        bits = -sum(math.log2(max(share, (seen[word] - 1) / (trials + _FEW_LINES))) for word, share in match.shares)
        # The identifier bonus shrinks with the number of lines, because a long file may consist of shuffled cells.
        is_identified = len(match.shares) > 2 and any(word in self._identifiers for word, _ in match.shares)
        return bits - math.log2(len(self._rows)) + is_identified * IDENTIFIER_BITS / trials

    def _sum_bits(self, row_bits: Iterable[float], column_count: int, trials: int) -> float:
        """Sum the scores of the best matches in the same columns, less the bits for choosing lines and columns."""
        total = -math.log2(math.comb(self._width, column_count))
        best = 0.0
        for taken, bits in enumerate(sorted((bits for bits in row_bits if bits >= 1), reverse=True)):
            total += bits - math.log2((trials - taken) / (taken + 1))
            best = max(best, total)
        return best


def _are_groups(matches: Sequence[_Match]) -> bool:
    """Return whether at least half of the lines match several rows, as the group labels of counts and means do."""
    return 2 * sum(match.row is None for match in matches) >= len(matches)


def index_tables(content: bytes, public: Iterable[bytes]) -> Iterator[RowIndex]:
    """Yield an index for each table in a withheld file. Raises BadTable if its format cannot be read.

    A large table is sampled. Rows whose key appears near the start of a `public` file are added to the sample.
    """
    naming: set[str] = set()
    for text in read_texts(content):
        if not (table := split_table(text.lower())):
            continue
        top = list(islice(table.rows, EDGE_ROWS - len(table.header)))
        width = max(map(len, top), default=1)
        stride = 1 + text.count("\n") * width // SAMPLED_CELLS
        if stride > 1 and not naming:
            naming.update(islice(_list_first_words(public), _NAMING_WORDS_MAX))
        yield RowIndex(_sample(top, table.rows, stride, naming))


class SplitTable(NamedTuple):
    """A table's data `rows`, and the `header` rows above them, such as titles, column names and units."""

    header: list[list[str]]
    rows: Iterator[list[str]]


def split_table(text: str) -> SplitTable | None:
    """Split a text into cells, or return None if it is not a table."""
    lines = split_lines(text)
    first = [line for line in islice(lines, EDGE_ROWS) if line.strip()]
    if not (separator := _find_separator(first)):
        return None
    rows = _split_rows(chain(first, lines), separator)
    top = list(islice(rows, EDGE_ROWS))
    header = top[: _count_header_rows(top)]
    # Concatenated files repeat their header.
    return SplitTable(header, (row for row in chain(top, rows) if row not in header)) if header else None


def _list_first_words(contents: Iterable[bytes]) -> Iterator[str]:
    """Yield the words at the beginning of each file."""
    for content in contents:
        with suppress(BadTable):
            for text in read_texts(content):
                yield from set(_WORD.findall(text[:MIB].lower()))


def _sample(top: list[list[str]], rows: Iterable[list[str]], stride: int, naming: set[str]) -> Iterator[list[str]]:
    yield from top
    keys = [at for at, cells in enumerate(zip(*top, strict=False)) if len(set(cells)) == len(cells)][:_ANCHORS]
    room = dict.fromkeys(keys, SAMPLED_CELLS // max(1, len(keys)))
    last: deque[list[str]] = deque(maxlen=EDGE_ROWS)
    for number, row in enumerate(rows):
        if number % stride == 0:
            yield row
            continue
        for at in keys:
            if at < len(row) and row[at] in naming and room[at] > 0:
                room[at] -= len(row)
                yield row
                break
        else:
            last.append(row)
    yield from last


def _find_separator(lines: Sequence[str]) -> str:
    """Return the separator that gives most lines the same number of cells, or "" if the lines are not a table."""
    for separator in "\t;|, ":
        widths = Counter(map(len, _split_rows(lines, separator)))
        if any(width > 1 and 2 * count > widths.total() for width, count in widths.items()):
            return separator
    return next((separator for separator in "\t;|," if 2 * sum(separator in line for line in lines) > len(lines)), "")


def _split_rows(lines: Iterable[str], separator: str) -> Iterator[list[str]]:
    if separator == " ":
        lines = (line.strip().replace("\t", " ") for line in lines)
    reader = csv.reader(lines, delimiter=separator, skipinitialspace=True)
    while True:
        with suppress(csv.Error):  # Resume after a cell that is too long.
            yield from filter(None, reader)
            return


def _count_header_rows(rows: Sequence[Sequence[str]]) -> int:
    """Count the first full row, the titles above it, and rows without numbers, such as units, directly below it."""
    filled = [sum(map(bool, row)) for row in rows]
    usual = max(filled, key=filled.count, default=0)
    first = next((at for at, count in enumerate(filled) if count >= max(2, usual - 1)), 0)
    below = enumerate(rows[first + 1 : first + 4], first + 1)
    return next((at for at, row in below if any(_NUMBER.match(cell) for cell in row)), first + 1)


def _split_line(line: str) -> list[str]:
    if "," in line and _HAS_DECIMAL_COMMA.search(line):
        line = re.sub(r'"(-?[0-9]++),([0-9]++)"', r"\1.\2", line)
        if any(sign in line for sign in ";\t|") and not re.search(r"[0-9],[0-9.]++,|[^0-9],\S", line):
            line = _DECIMAL_COMMA.sub(".", line)
    return _WORD.findall(line)


def _split_cell(cell: str) -> Cell:
    return tuple(filter(None, map(_normalize, _WORD.findall(_DECIMAL_COMMA.sub(".", cell) if "," in cell else cell))))


@lru_cache(maxsize=1 << 16)
def _normalize(word: str) -> str:
    """Return a word's normal form, or "" for a missing value. Fractions are rounded, because printed ones are."""
    if len(word) > 40 or not _NUMBER.fullmatch(word):
        return "" if word in _GAPS else word
    if word.isdigit():
        return word.lstrip("0") or "0"
    number = float(word)
    return f"{number:.4g}" if abs(number) < 100 else f"{number:.2f}".rstrip("0").removesuffix(".")
