"""Reads an xlsx sheet's formulas, hidden rows and currencies. It runs only in the subprocess `workbook_process.py`."""

from __future__ import annotations

import re
import zipfile
from functools import lru_cache
from typing import Any
from xml.etree.ElementTree import fromstring
from xml.parsers.expat import ParserCreate

CELL = r"(\$?)([A-Z]{1,3})(\$?)(\d{1,7})"
REFERENCE = re.compile(rf"(?<![\w.!:$]){CELL}(?::{CELL})?(?![\w(!])")
WHOLE_COLUMN = re.compile(r"(?<![\w.!:$])(\$?)([A-Z]{1,3}):\$?\2(?![\w(!$])")
CALL = r"(?:SUM|SUBTOTAL|AGGREGATE|MINA?|MAXA?|COUNTA?|STDEV[.PS]*|VAR[.PS]*)\((?:\d+,){0,2}@[@,+]*\)"
AGGREGATE = re.compile(rf"\+?(?:ROUND\(|\()?(?:{CALL}|@)(?:\+(?:{CALL}|@))*(?:(?:,\d+)?\))?")
TABLE_TOTAL = re.compile(r"(?:SUBTOTAL\(\d+,|SUM\()[\w.]*\[[^\[\]@]+\]\)")
CURRENCY = re.compile(
    r'\[\$([^\]-]+)|\[[^\]]*\]|[_*].|([A-Z]{0,2}\$|[£¥￥元円\u20a0-\u20bf]|zł|Kč|kr)|"\s?([A-Z]{3})\s?"'
)
SIGNS = {"EUR": "€", "GBP": "£", "USD": "$", "US$": "$", "JPY": "¥", "￥": "¥"}  # currency symbols
LOCAL_CURRENCY_FORMATS = ("5", "6", "7", "8", "42", "44")


def read_facts(archive: zipfile.ZipFile, name: str) -> dict[str, Any]:
    """Return a sheet's hidden rows, and by column its rows with aggregate formulas or currencies. Rows count from 1."""
    sheets = fromstring(archive.read("xl/workbook.xml")).iterfind(".//{*}sheet")
    ids = [value for one in sheets if one.get("name") == name for key, value in one.items() if key.endswith("}id")]
    links = {one.get("Id"): one.get("Target", "") for one in fromstring(archive.read("xl/_rels/workbook.xml.rels"))}
    data = archive.read("xl/" + links[ids[0]].removeprefix("/").removeprefix("xl/"))
    scan = _Scan(_read_currencies(archive))
    if scan.styles or re.search(rb"""[:/]f>|hidden=["'][1t]|\bht=["']0["']""", data):
        scan.parser.Parse(data, True)
    return scan.facts


def _read_currencies(archive: zipfile.ZipFile) -> dict[str, str]:
    """Return the currency of each style that has one, unless the workbook has only one currency."""
    if "xl/styles.xml" not in archive.namelist():
        return {}
    root = fromstring(archive.read("xl/styles.xml"))
    signs = dict.fromkeys(LOCAL_CURRENCY_FORMATS, "$")
    for one in root.iterfind("{*}numFmts/*"):
        found = CURRENCY.findall(one.get("formatCode", "").replace("\\", ""))
        sign = next(filter(None, map("".join, found)), "").strip()
        signs[one.get("numFmtId", "")] = SIGNS.get(sign, sign)
    styles = enumerate(root.iterfind("{*}cellXfs/*"))
    used = {str(at): shown for at, one in styles if (shown := signs.get(one.get("numFmtId", "")))}
    return used if len(set(used.values())) > 1 else {}


@lru_cache(20_000)
def _count_columns(letters: str) -> int:
    number = 0
    for letter in letters:
        number = 26 * number + ord(letter) - ord("A") + 1
    return number - 1


def classify_formula(text: str, row: int, column: int, origin: tuple[int, int]) -> str:
    """Return "sure" if a formula only aggregates its own column, "doubtful" if it partly does, and otherwise "".

    Excel stores a filled-down formula once, as written for the cell `origin`. Its relative references move with a cell.
    """
    text = re.sub(r'"[^"]*"|\s|_xlfn\.', "", text).upper()
    whole = {_count_columns(name) + (0 if fixed else column - origin[1]) for fixed, name in WHOLE_COLUMN.findall(text)}
    if column in whole:
        return "doubtful"
    own = []
    others = []
    for found in REFERENCE.findall(text):
        corners = (found[:4], found[4:] if found[5] else found[:4])
        columns = {_count_columns(one[1]) + (0 if one[0] else column - origin[1]) for one in corners}
        rows = sorted(int(one[3]) + (0 if one[2] else row - origin[0]) for one in corners)
        if columns == {column}:
            own.append(rows)
        else:
            others.append(rows)
    if sum(last - first + 1 for first, last in own) < 2 or [row, row] in others:
        return "doubtful" if TABLE_TOTAL.fullmatch(text) else ""
    # A mean, or a plain addition of cells, may also estimate a value that belongs to the data.
    shape = REFERENCE.sub("@", text)
    return "sure" if AGGREGATE.fullmatch(shape) and re.search(CALL, shape) and not others else "doubtful"


class _Scan:
    def __init__(self, styles: dict[str, str]) -> None:
        self.styles = styles
        self.facts: dict[str, Any] = {"hidden": [], "sure": {}, "doubtful": {}, "currencies": {}}
        self.parser = ParserCreate()
        self.parser.StartElementHandler = self._start
        self._row = self._column = 0
        self._shared: dict[str, tuple[str, tuple[int, int]]] = {}

    def _start(self, tag: str, attributes: dict[str, str]) -> None:
        tag = tag.rpartition(":")[2]
        if tag == "c":
            letters = attributes.get("r", "").rstrip("0123456789")
            self._column = _count_columns(letters) if letters else self._column + 1
            if sign := self.styles.get(attributes.get("s", "0")):
                self.facts["currencies"].setdefault(self._column, {}).setdefault(sign, []).append(self._row)
        elif tag == "row":
            self._row = int(attributes.get("r", self._row + 1))
            self._column = -1
            if attributes.get("hidden") in ("1", "true") or attributes.get("ht") == "0":
                self.facts["hidden"].append(self._row)
        elif tag == "f" and self._column >= 0:
            pieces: list[str] = []
            self.parser.CharacterDataHandler = pieces.append
            self.parser.EndElementHandler = lambda _: self._end_formula("".join(pieces), attributes.get("si", ""))
        elif tag == "extLst":  # its formulas belong to no cell
            self._column = -1

    def _end_formula(self, text: str, shared: str) -> None:
        self.parser.CharacterDataHandler = self.parser.EndElementHandler = None
        origin = (self._row, self._column)
        if shared:
            text, origin = self._shared.setdefault(shared, (text, origin))
        if kind := classify_formula(text, self._row, self._column, origin):
            self.facts[kind].setdefault(self._column, []).append(self._row)
