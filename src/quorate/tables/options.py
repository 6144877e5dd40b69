"""The options with which a user overrides the guesses about how to read a table."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, TypedDict

from quorate.errors import InvalidField

SEPARATOR_NAMES = {"tab": "\t", "space": " ", "comma": ",", "semicolon": ";", "\\t": "\t"}
TEXT_OPTIONS = ("separator", "header_row", "encoding", "sheet", "quotes", "hidden", "uneven")
CHOICES = {
    "decimal": (".", ","),
    "quotes": ("enclose", "text"),
    "missing": ("drop", "drop-text", "zero"),
    "totals": ("keep", "drop"),
    "hidden": ("keep", "drop"),
    "footnotes": ("ignore",),
    "uneven": ("keep",),
}
RowNumbers = str | int | Iterable[int | str]


class RowRange(NamedTuple):
    """The rows from `first` to `last`, or to the end of the table if `last` is None."""

    first: int
    last: int | None

    def __str__(self) -> str:
        return str(self.first) if self.first == self.last else f"{self.first}-{'' if self.last is None else self.last}"


class LayoutKeywords(TypedDict, total=False):
    separator: str | None
    header_row: int | None
    encoding: str | None
    sheet: str | int | None
    quotes: str | None
    missing: str | None
    totals: str | None
    rows: RowNumbers | None
    skip_rows: RowNumbers | None
    where: str | Sequence[str] | None
    footnotes: str | None
    hidden: str | None
    uneven: str | None


class ReadingKeywords(LayoutKeywords, total=False):
    decimal: str | None


@dataclass(frozen=True)
class ReadingOptions:
    """The validated reading options of `table`. An option that is empty or None is guessed."""

    decimal: str = ""
    separator: str = ""
    header_row: int | None = None
    encoding: str = ""
    sheet: str = ""
    quotes: str = ""
    missing: str = ""
    totals: str = ""
    rows: tuple[RowRange, ...] = ()
    skip_rows: tuple[RowRange, ...] = ()
    where: tuple[str, ...] = ()
    footnotes: str = ""
    hidden: str = ""
    uneven: str = ""

    def refuse(self, kind: str, *names: str) -> None:
        """Raise InvalidField if one of the named options is set, because it does not apply to this kind of source."""
        for name in names:
            if getattr(self, name) not in ("", None, ()):
                raise InvalidField(
                    f"this option does not apply to {kind}", field=name.replace("_", "-"), fix="omit the option"
                )


def options_of(keywords: ReadingKeywords) -> ReadingOptions:
    for name in sorted(keywords.keys() - ReadingKeywords.__annotations__.keys()):
        raise TypeError(f"table() got an unexpected keyword argument {name!r}")
    given: dict[str, Any] = {name: str(value) for name, value in keywords.items() if value is not None and str(value)}
    if "rows" in given:
        given["rows"] = _parse_rows(keywords["rows"], "rows")
        if not given["rows"]:
            raise InvalidField("the list of rows is empty", field="rows", fix="name at least one row")
        # Closed ranges list exactly the data rows, so skip the search for totals. An open range may include a total.
        if all(rows.last is not None for rows in given["rows"]):
            given.setdefault("totals", "keep")
    if "skip_rows" in given:
        given["skip_rows"] = _parse_rows(keywords["skip_rows"], "skip-rows")
    if "where" in given:
        given["where"] = _parse_conditions(keywords["where"])
    for name, choices in CHOICES.items():
        if name in given and given[name] not in choices:
            raise InvalidField(
                f"{given[name]!r} is not a valid choice for {name}", field=name, fix=f"pass {' or '.join(choices)}"
            )
    if separator := given.get("separator"):
        given["separator"] = separator = SEPARATOR_NAMES.get(separator.lower(), separator)
        if len(separator) > 1 or not separator.isascii() or separator.isalnum() or separator in '"\r\n\0':
            raise InvalidField(
                f"{separator!r} cannot be used as a separator",
                field="separator",
                fix="pass one character such as ';', or the word tab or space",
            )
    if row := given.get("header_row"):
        if not row.isdecimal():
            raise InvalidField(
                f"{row!r} is not a row number",
                field="header-row",
                fix="count the rows from 1, or pass 0 if there is no header",
            )
        given["header_row"] = int(row)
    try:
        "a".encode(given.get("encoding", "utf-8"))
    except (LookupError, ValueError):
        fix = "pass an encoding such as utf-8, windows-1250 or shift-jis"
        raise InvalidField(f"the encoding {given['encoding']!r} is unknown", field="encoding", fix=fix) from None
    return ReadingOptions(**given)


def _parse_rows(stated: object, option: str) -> tuple[RowRange, ...]:
    """Parse row numbers and ranges, such as `2-40,45,50-`."""
    entries = stated if isinstance(stated, Iterable) and not isinstance(stated, str) else [stated]
    ranges = []
    for part in (part.strip() for entry in entries for part in str(entry).split(",")):
        found = re.fullmatch(r"([0-9]{1,12})(?: *(-) *([0-9]{1,12})?)?", part)
        if not found or (found[3] and int(found[3]) < int(found[1])):
            fix = "pass row numbers and ascending ranges, such as 2-40,45 or 5- for row 5 and all below it"
            raise InvalidField(f"{part[:40]!r} is not a row or a range of rows", field=option, fix=fix)
        last = found[3] if found[2] else found[1]
        ranges.append(RowRange(int(found[1]), int(last) if last else None))
    return tuple(ranges)


def _parse_conditions(stated: object) -> tuple[str, ...]:
    """Validate the form of the conditions. They are split later, because a column name may contain `=` too."""
    conditions = tuple(stated) if isinstance(stated, list | tuple) else (stated,)
    for condition in conditions:
        if not isinstance(condition, str) or "=" not in condition:
            fix = "pass COLUMN=VALUE or COLUMN!=VALUE"
            raise InvalidField(f"{condition!r} is not a condition", field="where", fix=fix)
    return conditions
