"""Parses how a single cell spells a number or a missing value, which the code calls a gap."""

from __future__ import annotations

import re
from enum import Enum
from typing import NamedTuple

STORED = "\x1f"
"""A suffix for a workbook cell that is stored as a number, so its decimal point is certain. `str.strip` removes it."""
LETTERS_MAX = 100  # a longer cell is neither a number nor a gap
TRUTHS = {"true": 1, "false": 0}
NA_MARKERS = frozenset(
    ("", "NA", "N/A", "n/a", "<NA>", "#NA", "#N/A", "#N/A N/A", "NULL", "null", "None", "NaN", "nan", "-NaN", "-nan")
) | {"1.#IND", "-1.#IND", "1.#QNAN", "-1.#QNAN"}
"""The cells of a file that pandas reads as missing. Most other gaps, such as F or unknown, are values among texts."""
_MINUS = "-−–‐‑－"
_CURRENCY = (
    r"(?:[A-Z]{0,2}\$|[£¥￥元円\u20a0-\u20bf]|S?Fr\.|kr\.?|Rs\.?|zł|Kč|Ft|lei|руб\.?|[Ee]uros?"
    r"|EUR|USD|GBP|CHF|JPY|CNY|CAD|AUD|NZD|SEK|NOK|DKK|PLN|CZK|HUF|BRL|MXN|INR|ZAR)"
)
# Flags that statistics offices append to numbers, without the letters that also mean a factor, a sign or a unit.
_FLAG = (
    r"(?:(?P<letters>\s+(?!bn|cr|dr|db|ns|us|sec)[bcdefinprsuv]{1,3}|\s+[EPR]|\s*\([a-jn-su-zEPR]\))"
    r"|\s*\[(?![kmKM]\])[\w ,]{1,12}\]|\s*(?:[*†‡]{1,3}|\(\*+\)|⁽?[¹²³⁴-⁹][⁾)]|[ᵃᵇᶜᵈᵉᵖʳᴱ])|\s+\(?\d\))"
)
# Further marks that the option `footnotes` ignores. A factor or a sign, as in `3 k` or `3 CR`, is no footnote.
_FOOTNOTE = (
    r"(?:,?\s*(?:\([^()]{1,20}\)|\[[^\[\]]{1,20}\]|[*†‡§#⁽⁾⁰¹²³⁴-⁹ᵃ-ᶻʰ-ʸᴬ-ᵂ]|[^\W\d_](?![^\W\d_])\)?)"
    r"|\s+\d\d?[)/]){1,4}"
)
_FACTOR = re.compile(r"(?i)(?<![^\W\d_])(?:k|m|mm|mn|mio|mil|mln|mrd|bn|tn|tsd|cr|dr|[万億亿千百])(?![^\W\d_])")
_PLAIN = re.compile(r"-?[0-9]+(?:[.,][0-9]+)?")
_BARE = (
    rf"""\s*(?:'|=")?(?P<before>(?:[{_MINUS}+(]\s*)?(?:(?P<currency>{_CURRENCY})\s*)?[{_MINUS}+(]?)"""
    r"(?P<digits>[.,]?[0-9](?:[0-9.,]|['’ \xa0\u202f\u2009](?=[0-9]{3}))*)(?P<power>[eE][-+]?[0-9]{1,3})?"
    rf"(?:(?<=[.,])[-–]{{1,2}})?(?P<after>[-)]?(?:\s*(?P<unit>[%‰％]|{_CURRENCY}))?\)?)"
)
_NUMBER = re.compile(rf"""{_BARE}(?P<flag>{_FLAG})?(?:(?<=[0-9])")?\s*""")
_NUMBER_WITH_FOOTNOTE = re.compile(rf"{_BARE}(?P<flag>{_FOOTNOTE})\s*")
_DIGITS = {
    mark: re.compile(
        rf"(?:\d*|[1-9]\d{{0,2}}(?P<group>[{group}'’\s])(?:(?:\d{{3}}(?P=group))*{lakhs})\d{{3}})(?:[{mark}]\d*)?"
    )
    for mark, group, lakhs in ((".", ",", r"|(?<=,)(?:\d\d,)+"), (",", ".", ""))
}
_GAP = re.compile(
    r"[\W_]*(?:x+|[cfsuz]|n[./ ]*[acdeprs]|nan|nat|null|none|nil|missing|unknown|k\.? ?a|s[./]d|н/?д|х|no data"
    r"|not (?:available|applicable)|suppressed|confidential)[\W_]*|[\W_]*|:\s*@?[a-z]{1,3}|[\[(][a-z][\])]|\\n"
    r"|#(?:[a-z/0¡¿]+[!?]|nv)",
    re.IGNORECASE,
)


class Kind(Enum):
    EMPTY = "empty"
    GAP = "gap"
    NUMBER = "number"
    TEXT = "text"


class Spelling(NamedTuple):
    """How a cell spells a number. `marks` are its possible decimal marks, and `digits` begins at index `start`."""

    marks: str
    start: int
    digits: str
    is_negative: bool
    unit: str
    is_flagged: bool  # a flag or a footnote mark follows the number
    is_stored: bool  # a workbook stores the cell as a number
    has_letters: bool = False
    """Whether its flag could also be a unit, as in `85 p`."""

    def kept(self, mark: str) -> list[int]:
        """Return the positions of the characters that form the number, without its sign."""
        signs = "0123456789eE+-" + ("." if self.is_stored else mark)
        return [at for at, letter in enumerate(self.digits, self.start) if letter in signs]

    @property
    def is_ambiguous(self) -> bool:
        return len(self.marks) == 2 and not self.is_stored and ("." in self.digits or "," in self.digits)


def spelling_of(cell: str, *, has_footnotes: bool = False) -> Spelling | None:
    """Return how the cell spells a number, or None for other text. With `has_footnotes`, any short mark may follow."""
    if len(cell) > LETTERS_MAX:
        return None
    found = _NUMBER.fullmatch(cell)
    if not found and has_footnotes:
        found = _NUMBER_WITH_FOOTNOTE.fullmatch(cell)
        found = None if found and _FACTOR.search(found["flag"]) else found
    if not found or cell.count('"') == 1 or (found["currency"] and found["unit"]):
        return None
    signs = re.sub(r"[^-+()]", "", re.sub(f"[{_MINUS}]", "-", found["before"] + found["after"]))
    digits = found["digits"]
    is_stored = cell.endswith(STORED)
    marks = "".join(mark for mark, pattern in _DIGITS.items() if is_stored or pattern.fullmatch(digits))
    if found["power"] and not is_stored:
        marks = "".join(mark for mark in marks if digits.replace(mark, "").isdigit())
    if not marks or signs not in ("", "+", "-", "()"):
        return None
    unit = found["currency"] or found["unit"] or ""
    digits += found["power"] or ""
    flag = bool(found["flag"])
    letters = bool(found.groupdict().get("letters"))
    return Spelling(marks, found.start("digits"), digits, signs in ("-", "()"), unit, flag, is_stored, letters)


def plain_number(cell: str, mark: str) -> str:
    """Return the cell's number in Python syntax, given its decimal `mark`."""
    spelling = spelling_of(cell, has_footnotes=True)
    if spelling is None:
        return str(TRUTHS[cell.strip().lower()])
    digits = "".join(cell[at] for at in spelling.kept(mark)).replace(",", ".")
    return f"-{digits}" if spelling.is_negative else digits


def is_gap(cell: str) -> bool:
    """Return whether a cell marks a missing value. A ditto mark and infinity do not, as they represent a value."""
    cell = cell.strip()
    return len(cell) <= LETTERS_MAX and bool(_GAP.fullmatch(cell)) and not re.search('["〃∞]', cell)


def kind_of(cell: str) -> Kind:
    cell = cell.strip()
    if not cell:
        return Kind.EMPTY
    if _PLAIN.fullmatch(cell) or spelling_of(cell):
        return Kind.NUMBER
    return Kind.GAP if is_gap(cell) else Kind.TEXT
