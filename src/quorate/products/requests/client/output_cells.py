"""Splits an output into tables, and gives each cell the label of its row and the heading of its column."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple

CELL_CHARS_MAX = 200
SHARE = r"\( *+[<>]?[\d.,]++ *+%? *+\)"  # a percentage in parentheses
NUMBER = re.compile(r"[-+]?(\d[\d,]*+\.?\d*+|\.\d++)(e[-+]?\d++)?", re.I)
_MASK = r"[\[(</*]*+(?i:redact|suppress|mask|hidden|withh[eo]ld)\w*+[\])>/*]*+|(?:<=?|≤) ?\d\d?(?![\d.])|\[[cx]\]"
MASK = re.compile(rf"(?:{_MASK}|\*++|[xX]++|\[[A-Za-z ]++\])(?: *+\(.*\))?")
"""Matches a cell whose number the analyst has masked."""
GAP = re.compile(r"(?:<?na>?|nan|n/a|null|[-–—.]*+)(?: *+\(.*\))?", re.I)
"""Matches an empty or missing value, which may or may not hide a number."""
_QUARTILES = ["25%", "50%", "75%"]
_NUMERIC_HEADING = re.compile(r"(?:\d*[05]|1|99|2\.5|97\.5) ?%|(?:19|20)\d\d")
# A printed cell is a number with its percentage, or words with single spaces between them.
_PRINTED_NUMBER = rf"(?:[-+]?[\d.][\d.,/e+-]*+%?|\*++|NaN|nan|<?NA>?)(?: *+{SHARE}| \([^()]{{1,40}}\))?"
_PRINTED_CELL = re.compile(
    rf"{_PRINTED_NUMBER}(?=$|\s\s| [-+.\d]| Sum$| \*{{4}})|\S++(?: (?!{_PRINTED_NUMBER}(?:$|\s\s| [-+.\d]))\S++)*"
)
_INTERVAL = re.compile(r"\(-?[\d.]++, ?[\w.-]++\]|\[-?[\d.]++, ?[\w.-]++\)")
_PRINTED_RULES = re.compile(r"^ *+\[\d++,?\]|[|│\[\]{}]|,(?= )")


class Cell(NamedTuple):
    """A cell and its position. The cells of one column have the same `key`, and `label` is the text to their left."""

    row: int
    column: int
    text: str
    key: int | str
    label: str = ""
    heading: str = ""


Lines = list[list[Cell]]
"""The cells of one table, row by row."""


def split_grid(rows: Iterable[tuple[int, Sequence[str]]]) -> Iterator[Lines]:
    """Yield the tables in numbered rows of cell texts. A row of headings after a blank row starts a new table."""
    block: Lines = []
    for row, texts in rows:
        # Stata's esttab writes each cell as ="text".
        cells = [Cell(row, at, re.sub(r'^="(.*)"$', r"\1", text.strip()), at) for at, text in enumerate(texts, 1)]
        names = {
            cell.text for cell in cells[1:] if re.match(r"[^\W\d]|(\d\d)?%$", cell.text) and not is_hidden(cell.text)
        }
        if block and block[-1][0].row < row - 1 and 0 < len(names) == len(cells) - 1 and not _list_numbers(cells):
            yield _label_cells(block)
            block = []
        if any(cell.text for cell in cells):
            block.append(cells)
    yield _label_cells(block)


def unwrap_literals(line: str) -> str:
    """Return a line without the notation that R, Python and JSON print around strings, numbers and pairs."""
    if re.match(r' *+\[\d++\] ++"', line):
        return line.replace('"', " ")
    line = re.sub(r"\bnp\.\w++\(([^()]*+)\)", r"\1", line)
    if re.search(r"""[({](?:'[^']*+'|"[^"]*+")[:,]|\(\{""", line):
        return re.sub(r"""(?<=['"]):|,|(?<=[\d}\]])\)|\((?=['"])""", "  ", line)
    return re.sub(r"^\((\d++)(?=, ?\d*+\)$)", r"(\1 rows", line)  # This is the shape of a data frame.


def split_printed(lines: Iterable[tuple[int, str]]) -> Iterator[Lines]:
    """Yield the tables of printed text, in which the cells of a column end at the same position."""
    block: list[list[Cell]] = []
    had_numbers = False
    width = 0
    for row, line in lines:
        if line.startswith("Signif. codes:"):  # R prints this legend below every model.
            continue
        plain = _INTERVAL.sub(lambda interval: re.sub(r"\W", "_", interval[0]), line)
        plain = re.sub(rf"(?<= )(?:{_MASK})(?! [a-z])", lambda mask: "*" * len(mask[0]), plain)
        plain = _PRINTED_RULES.sub(lambda rule: " " * len(rule[0]), plain).rstrip()
        # R puts a single space after the number of a row, and gives all rows the same width.
        index = re.match(r" *+\d++(?= [^\W\d].* -?[\d.]++ *+$)", plain) if len(line) == width and block else None
        width = len(line)
        spans = (0, index.end(), len(plain)) if index else (0, len(plain))
        found = enumerate((cell for span in pairwise(spans) for cell in _PRINTED_CELL.finditer(plain, *span)), 1)
        cells = [Cell(row, at, cell[0], cell.end() if cell.start() else 0) for at, cell in found]
        numbers = _list_numbers(cells)
        if cells and not numbers:
            cells += [Cell(row, 0, word[0], word.end()) for word in re.finditer(r"(?<!\S)[^\s\d.+-]\S*+(?= \S)", plain)]
        is_heading = not numbers or (_are_codes(numbers) and had_numbers and numbers[-1].key != block[-1][-1].key)
        if had_numbers and not numbers and any(is_hidden(cell.text) for cell in cells if cell.column > 1):
            cells = [cell for cell in cells if cell.column]
            is_heading = False
        if line.startswith("Name: ") and "dtype: " in line:  # pandas prints the name of a series below it.
            block.append([Cell(row, 1, line, 0)])
            cells = []
        if not cells or (had_numbers and is_heading and re.search(r"\w", plain)):
            yield _label_cells(block)
            block, had_numbers = [], False
        block.append(cells)
        had_numbers = had_numbers or bool(numbers and not _are_codes(numbers))
    yield _label_cells(block)


def _label_cells(lines: Lines) -> Lines:
    """Give each cell the label of its row, and the heading that its column has above the first row of numbers."""
    headings: dict[int | str, str] = {}
    labelled: Lines = []
    in_body = False
    last = next((line for line in reversed(lines) if _list_numbers(line)), None)
    numeric = {cell.key for cell in _list_numbers(last or [])}
    for line in lines:
        texts = {cell.text for cell in line[1:] if cell.key in numeric and not GAP.fullmatch(cell.text)}
        # R also puts a row number in front of a second row of headings.
        is_numbered = len(texts) > 2 and line[0].text == "1" and not _list_numbers(line[1:])
        if not in_body and not is_numbered and (numbers := _list_numbers(line)):
            are_headings = not headings and all(_NUMERIC_HEADING.fullmatch(cell.text) for cell in numbers)
            in_body = line is last or not (are_headings or _are_codes(numbers)) or numbers[-1].key in headings
        elif not in_body:
            in_body = any(MASK.fullmatch(cell.text) for cell in line[1:] if cell.key in headings or cell is line[-1])
            in_body = in_body and (bool(headings) or line[-1].text.startswith(("*", "[")))
            # Below complete headings, a labelled row with one text instead of numbers is a masked row.
            if len(texts) == 1 and line[0].text and all(cell.key in headings for cell in line):
                in_body |= not re.search(r"(?i)%|^\(?(n|no\.|count|mean|median|min|max)\)?$", texts.pop())
            # A table of dates or ranges has no plain number at all.
            in_body |= last is None and any(cell.text[:1].isdigit() and cell.key in headings for cell in line[1:])
        label = ""
        labelled.append([])
        for cell in line:
            if not in_body and cell.text and not (is_numbered and cell is line[0]):
                headings[cell.key] = f"{headings.get(cell.key, '')} {cell.text}"[-CELL_CHARS_MAX:]
            if in_body or (cell.text and not is_numeric(cell.text)):
                labelled[-1].append(cell._replace(label=label, heading=headings.get(cell.key, "") if in_body else ""))
            if not (is_numeric(cell.text) or is_hidden(cell.text)) or (cell.column == 1 and cell.text.endswith("%")):
                label = cell.text[-CELL_CHARS_MAX:]
    return labelled


def is_hidden(text: str) -> bool:
    """Return whether a text is a mask or a missing value, in place of a number."""
    return bool(GAP.fullmatch(text) or MASK.fullmatch(text))


def _list_numbers(line: Sequence[Cell]) -> list[Cell]:
    """Return the numeric cells of a row, or none if they are just quartile headings such as 25%."""
    numbers = [cell for cell in line if is_numeric(cell.text)]
    return [] if [cell.text for cell in numbers if cell.text not in ("0%", "100%")] == _QUARTILES else numbers


def _are_codes(cells: Sequence[Cell]) -> bool:
    """Return whether the cells count up from 0 or 1, as the headings of a cross table may."""
    texts = [cell.text for cell in cells]
    if len(texts) > 3:
        texts.sort(key=lambda text: (len(text), text))
    return len(texts) > 1 and any(texts == [str(start + at) for at in range(len(texts))] for start in (0, 1))


def is_numeric(text: str) -> bool:
    """Return whether a text is a number, alone or with its percentage, spread or interval."""
    number = NUMBER.match(text)
    return bool(number and text[number.end() :].lstrip()[:1] in ("", "(", "[", "%", "*", "/", "±"))


@lru_cache(4096)
def split_words(name: str) -> str:
    """Return the words of a label in lower case, with single spaces between them."""
    return " ".join(re.findall(r"[^\W_]+|%", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()))
