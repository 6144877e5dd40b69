"""The editable TOML draft and the signed description of an owner's tables. A *mock* is a table of invented rows."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date, datetime
from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.bundle.format import Document, Sha256, decode_document, require_portable_paths
from quorate.bundle.signatures import parse_signer, resolve_key
from quorate.errors import BadBundle, BadText
from quorate.model.runs.workspace import FilePath
from quorate.model.units import MIB
from quorate.texts.signed import SIGNERS_MAX, SignedText, read_signed, require_signed
from quorate.texts.strict_parsers import read_toml, typed

DESCRIPTION_TYPE = "application/vnd.quorate.description+json"
DESCRIPTION_FILE = "description.json"
DRAFT_BYTES_MAX = MIB // 2
MOCK_CELLS_MAX = 5_000_000
GROUP_FORMATS = tuple(f"#{sign}###" for sign in ",.'’ \xa0\u202f\u2009")

Name: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"\A\w[\w-]{0,63}\Z")]
Positive: TypeAlias = Annotated[int, msgspec.Meta(ge=1)]
Value: TypeAlias = int | float | str
ColumnType: TypeAlias = Literal["integer", "number", "text", "boolean", "date"]


class Column(Document, frozen=True, omit_defaults=True):
    """One column. In a file without a header, the names are 1, 2 and so on."""

    name: str
    type: ColumnType
    range: tuple[Value, Value] | None = None
    places: Annotated[int, msgspec.Meta(ge=0, le=15)] | None = None  # decimal places
    categories: tuple[Value, ...] = ()
    format: str = ""
    """How a date is written, in the notation of strftime; or how digits are grouped, such as `#,###`."""
    missing: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)] = ("",)
    """The texts that stand for a missing value."""
    empty: Annotated[float, msgspec.Meta(ge=0, le=1)] = 0.0
    """The share of missing values in the mock."""
    unique: bool = False
    identifying: bool = False  # outputs are searched for its values, except numbers of up to 4 digits
    key: str = ""
    """`table.column`, if the values refer to the rows of another table."""
    stored: str = ""
    """The Arrow type in a Parquet file, or `text` for numbers and dates that a workbook holds as text."""
    pandas: str = ""
    """The pandas dtype that a Parquet file records for the column."""
    note: str = ""

    @property
    def group_sign(self) -> str:
        """The thousands separator, or an empty string."""
        return self.format[1] if self.type in ("integer", "number") and self.format in GROUP_FORMATS else ""


class Layout(Document, frozen=True, omit_defaults=True):
    """The format and dialect of a file. Quorate does not parse the format `other`, so the owner supplies its mock."""

    format: Literal["csv", "excel", "parquet", "other"]
    separator: Annotated[str, msgspec.Meta(pattern=r'\A[^\w"\r\n] ?\Z')] = ","
    encoding: str = "utf-8"
    decimal: Literal[".", ","] = "."
    line_end: Literal["\n", "\r\n", "\r"] = "\n"
    quotes: Literal["enclose", "text"] = "enclose"  # whether quotation marks enclose cells, or are ordinary text
    header: bool = True
    row_names: bool = False
    """Whether the header has no cell for the first column, as R writes it."""
    preamble: tuple[str, ...] = ()
    """The lines that the mock has above its header."""
    sheet: str = ""
    sheet_number: Annotated[int, msgspec.Meta(ge=1, le=1000)] = 1
    index: tuple[str, ...] = ()
    """The columns of a Parquet file that pandas makes its index, or the name of an index that only counts rows."""


class TableForm(Document, frozen=True, kw_only=True):
    """The fields of a table that a draft and a description share. `path` is where a script finds the table."""

    name: Name
    path: FilePath
    layout: Layout
    columns: tuple[Column, ...] = ()
    primary_key: tuple[str, ...] = ()
    """Columns whose values are unique in combination."""


class Table(TableForm, frozen=True, kw_only=True):
    """A published table. `real_sha256` is salted, like the digest of a bundle's withheld file."""

    mock_sha256: Sha256
    real_sha256: Sha256


class ReleaseRules(Document, frozen=True):
    """What the output checks flag. A count from 1 to `small_count_max` is small, and `types` are file suffixes."""

    rows_max: Positive = 5000
    bytes_max: Positive = 16_000_000
    small_count_max: Annotated[int, msgspec.Meta(ge=0)] = 7
    types: tuple[str, ...] = ("csv", "txt", "json", "png", "jpeg", "jpg", "ipynb")


class Description(Document, frozen=True):
    """A data owner's signed description. A release needs the signatures of `threshold` of the `checkers`."""

    owner: str
    name: Name
    version: Positive
    tables: Annotated[tuple[Table, ...], msgspec.Meta(min_length=1)]
    checkers: Annotated[tuple[str, ...], msgspec.Meta(min_length=1, max_length=SIGNERS_MAX)]
    threshold: Positive
    rules: ReleaseRules


class DraftTable(TableForm, frozen=True, kw_only=True):
    """A table in the owner's TOML file. The paths `file` and `mock` are relative to that file, and stay private."""

    file: str
    mock: str = ""
    mock_rows: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 1000


class Draft(Document, frozen=True):
    """The owner's TOML file. Without `checkers`, the owner is the only checker."""

    name: Name
    tables: Annotated[tuple[DraftTable, ...], msgspec.Meta(min_length=1)]
    checkers: Annotated[tuple[str, ...], msgspec.Meta(max_length=SIGNERS_MAX)] = ()
    threshold: Positive = 1
    rules: ReleaseRules = ReleaseRules()


def open_description(data: bytes, name: str = DESCRIPTION_FILE) -> tuple[Description, SignedText]:
    """Parse a signed description, and verify its owner's signature. The envelope's `digest` identifies it."""
    signed = read_signed(data, DESCRIPTION_TYPE, name, BadBundle)
    description = decode_document(signed.payload, Description, name)
    require_signed(signed, [description.owner], 1, resolve_key, name)
    _require_consistent(description.tables, description.checkers, description.threshold, name)
    return description, signed


def parse_draft(data: bytes, name: str) -> Draft:
    """Parse and validate the owner's TOML file. Raise a UserError that names the invalid key."""
    draft = typed(msgspec.to_builtins(read_toml(data, name, bytes_max=DRAFT_BYTES_MAX)), Draft, name)
    _require_consistent(draft.tables, draft.checkers, draft.threshold, name)
    for table in draft.tables:
        if not table.mock and (table.layout.format == "other" or not table.columns):
            fix = 'name a mock of your own with mock = "FILE"'
            raise BadText(f"no mock can be drawn for the table {table.name}", field=name, fix=fix)
        if table.mock_rows * len(table.columns) > MOCK_CELLS_MAX:
            message = f"the mock of {table.name} would be too large"
            raise BadText(message, field=name, limit=f"{MOCK_CELLS_MAX:,} cells", fix="lower mock_rows")
        for listed in set(table.primary_key) - {column.name for column in table.columns}:
            raise BadText(f"the table {table.name} has no column {listed!r}", field=name, fix="correct the name")
        for column in table.columns:
            if error := _find_error(column, table.layout, draft.tables):
                raise BadText(error, field=f"{name}: {table.name}.{column.name}", fix="correct the column")
    return draft


def find_parent(column: Column, tables: Sequence[TableForm]) -> tuple[TableForm, Column] | None:
    """Return the table and the column that the key of `column` names."""
    pairs = ((table, other) for table in tables for other in table.columns)
    return next(((table, other) for table, other in pairs if column.key == f"{table.name}.{other.name}"), None)


def parse_bound(column: Column, value: Value) -> float | datetime:
    """Return one end of a column's range as a number or a time. Raises ValueError if it has another type."""
    if column.type == "date" and isinstance(value, str):
        return datetime.fromisoformat(value if "-" in value else f"{date(1900, 1, 1)}T{value}").replace(tzinfo=None)
    if isinstance(value, str) or column.type not in ("number", "integer" if isinstance(value, int) else ""):
        raise ValueError(value)
    return value


def _require_consistent(tables: Sequence[TableForm], checkers: Sequence[str], threshold: int, name: str) -> None:
    require_portable_paths(sorted([DESCRIPTION_FILE, *(table.path for table in tables)]), name)
    if len({table.name for table in tables}) < len(tables):
        raise BadText("two tables have the same name", field=name, fix="rename one of them")
    if len(set(checkers)) < len(checkers) or any(parse_signer(checker) != checker for checker in checkers):
        raise BadText("a checker is listed twice, or with spaces", field=name, fix="list each did:key once")
    if threshold > max(len(checkers), 1):
        raise BadText("the threshold exceeds the number of checkers", field=name, fix="list more checkers")


def _find_error(column: Column, layout: Layout, tables: Sequence[TableForm]) -> str:
    """Describe a contradiction in a column's settings, or return an empty string."""
    try:
        ends = [parse_bound(column, end) for end in column.range or ()]
    except ValueError:
        return f"the range does not fit the type {column.type}"
    parent = find_parent(column, tables)
    allowed: dict[str, tuple[type, ...]] = {"integer": (int,), "number": (int, float), "date": ()}
    kinds = allowed.get(column.type, (int, str))
    errors = {
        "the range must begin with its lower end": ends != sorted(ends),
        "only one of range, categories and key can be given": sum(map(bool, (ends, column.categories, column.key))) > 1,
        "only a number has places": column.places is not None and column.type != "number",
        "the range is too wide": any(isinstance(end, int | float) and abs(end) > 10**18 for end in ends),
        "only a date has a format, or a number one like #,###": column.format
        and not (column.type == "date" or column.group_sign),
        "the format groups digits with the decimal mark": column.group_sign == layout.decimal,
        f"a category does not fit the type {column.type}": not all(isinstance(one, kinds) for one in column.categories),
        "a boolean has two categories, for false and true": column.type == "boolean"
        and len(column.categories) not in (0, 2),
        "a category is also listed as missing": set(map(str, column.categories)) & set(column.missing),
        "a category is listed twice": len(set(column.categories)) < len(column.categories),
        "categories are published, so an identifying column cannot have any": column.identifying and column.categories,
        f"the key {column.key!r} is not the table.column of a described column": column.key and not parent,
        "the key refers to a column of another type": parent and parent[1].type != column.type,
    }
    return next((error for error, applies in errors.items() if applies), "")
