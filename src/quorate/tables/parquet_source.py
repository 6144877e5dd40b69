"""Reads a Parquet file, decompressing only the used columns and the columns of row labels."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet

from quorate.errors import BadTable, TooLarge
from quorate.model.units import MIB
from quorate.tables.limits import SMALLER, require_within
from quorate.tables.source import LABEL_COLUMNS_MAX, Source
from quorate.tables.text_column import TextColumn, arrow_of, column_with, numpy_of
from quorate.tables.total_labels import may_name_totals

LABEL_LETTERS_MAX = 80
PROSE_BYTES = 300
"""A large text column with more bytes per row than this is taken for prose, and is not searched for labels."""
SMALL_COLUMN_BYTES = 4 * MIB
_NULLABLE_TYPE = re.compile(r"(U?Int|Float)\d+|boolean|string|.*\[pyarrow\]")
"""The names under which pandas saves the types that have `pd.NA`."""


class ParquetSource(Source):
    """The cells of a Parquet file. Rows count from 0, as in pandas."""

    form = "Parquet"

    def __init__(self, content: bytes | str, name: str) -> None:
        """Open the file and read its metadata. `content` may be the path of a file, which then stays open."""
        super().__init__()
        self._name = name
        self._cells: dict[int, Any] = {}
        with self._translate_errors():
            self._stream = pa.BufferReader(content) if isinstance(content, bytes) else pa.OSFile(content)
            self._opened_version = self._version()
            found = pyarrow.parquet.ParquetFile(self._stream)
            self._groups = [found.metadata.row_group(at) for at in range(found.num_row_groups)]
            self.schema = found.schema_arrow
            self.rows = range(found.metadata.num_rows)
            self.names = self.schema.names
            require_within(name, rows=len(self.rows), columns=len(self.names))
            self._require_rows(sum(group.num_rows for group in self._groups), len(self.rows))
            self._paths = [found.schema.column(at).path for at in range(found.metadata.num_columns)]
            # Read columns as dictionaries, so that a long string that many rows repeat is stored only once.
            self._file = pyarrow.parquet.ParquetFile(
                self._stream, metadata=found.metadata, read_dictionary=self._paths, page_checksum_verification=True
            )

    def cells(self, index: int) -> Any:
        if index not in self._cells:
            with self._translate_errors():
                parts = list(map(_array_of, self._chunks(index)))
            self._cells[index] = np.ma.concatenate(parts) if any(map(np.ma.is_masked, parts)) else np.concatenate(parts)
        return self._cells[index]

    def is_boolean(self, index: int) -> bool:
        return pa.types.is_boolean(self.schema.types[index]) and (
            self.is_nullable(index) or not self.nulls(index).any()
        )

    def is_nullable(self, index: int) -> bool:
        try:
            saved = {column["field_name"]: column["numpy_type"] for column in self.schema.pandas_metadata["columns"]}
            return _NULLABLE_TYPE.fullmatch(saved[self.names[index]]) is not None
        except (KeyError, TypeError, ValueError):  # Another program than pandas has written the file.
            return False

    def find_categories(self, index: int) -> tuple[list[Any], Any] | None:
        if not pa.types.is_dictionary(self.schema.types[index]):
            return None
        with self._translate_errors():
            listed = dict.fromkeys(one for chunk in self._chunks(index) for one in _array_of(chunk.dictionary))
        codes = {one: code for code, one in enumerate(listed)}
        return list(listed), np.array([codes.get(cell, -1) for cell in self.cells(index)])

    def _label_columns(self) -> dict[int, TextColumn]:
        texts = [at for at, kind in enumerate(self.schema.types) if _is_text(kind)][:LABEL_COLUMNS_MAX]
        columns: dict[int, TextColumn] = {}
        try:
            with self._translate_errors():
                for at in texts:
                    if labels := self._labels(at, sum(one.data.size + one.offsets.nbytes for one in columns.values())):
                        columns[at] = labels
        except TooLarge:
            fix = "use every row with --totals keep, or name the rows with --rows"
            raise TooLarge(
                "the table has too much text to search for rows with totals", field=self._name, fix=fix
            ) from None
        return columns

    def _labels(self, index: int, held_bytes: int) -> TextColumn | None:
        """Return the start of each cell of a text column, or None if the column is not searched for totals.

        A large column is expanded only if its dictionary contains a word that may label a total.
        """
        if self._unpacked_size(index) > max(SMALL_COLUMN_BYTES, PROSE_BYTES * len(self.rows)):
            return None
        chunks = [_shortened(chunk) for chunk in self._chunks(index)]
        size = sum(int(np.diff(names.offsets)[codes].sum()) + codes.nbytes for names, codes in chunks)
        if size > SMALL_COLUMN_BYTES and not any(may_name_totals(names) for names, _ in chunks):
            return None
        require_within(self._name, bytes=held_bytes + size)
        return TextColumn(pa.concat_arrays([names.array.take(arrow_of(codes)) for names, codes in chunks]))

    def _unpacked_size(self, index: int) -> int:
        title = self.names[index]
        kind = self.schema.types[index]
        if pa.types.is_nested(kind) or title not in self._paths:
            raise BadTable(
                f"column {title} has the unsupported type {kind}",
                field=self._name,
                fix="choose a column of numbers or text",
            )
        self._require_sound_statistics(title)
        size = 0
        at = self._paths.index(title)
        for group in self._groups:
            self._require_rows(group.column(at).num_values if at < group.num_columns else 0, group.num_rows)
            size += group.column(at).total_uncompressed_size
        return kind.byte_width * len(self.rows) if pa.types.is_fixed_size_binary(kind) else size

    def _chunks(self, index: int) -> list[Any]:
        require_within(self._name, bytes=self._unpacked_size(index), cells=(len(self._cells) + 1) * len(self.rows))
        parts = list(self._file.read([self.names[index]], use_threads=False)[0].chunks)
        if self._version() != self._opened_version:
            raise BadTable("the file has changed since it was opened", field=self._name, fix="open the table again")
        self._require_rows(sum(map(len, parts)), len(self.rows))
        return parts

    def _require_sound_statistics(self, title: str) -> None:
        """Raise if the statistics of a column are damaged, because `group.column` would then abort the process.

        Reading a row group raises a normal exception for the same damage, and is cheap on an empty buffer.
        """
        hollow = pyarrow.parquet.ParquetFile(pa.BufferReader(b""), metadata=self._file.metadata)
        for group in range(len(self._groups)):
            try:
                hollow.read_row_group(group, [title], use_threads=False)
            except (pa.ArrowException, OSError) as error:
                if "histogram" in str(error) or "Unencoded" in str(error):
                    raise

    def _version(self) -> int:
        return os.fstat(self._stream.fileno()).st_mtime_ns if isinstance(self._stream, pa.OSFile) else 0

    def _require_rows(self, found: int, stated: int) -> None:
        """Raise BadTable if two row counts of the file differ. pyarrow would silently stop at the lower one."""
        if found != stated:
            raise self._damaged(f"it reports both {stated:,} and {found:,} rows")

    def _damaged(self, cause: str) -> BadTable:
        return BadTable(f"the Parquet file is damaged: {cause}", field=self._name, fix="export the file again")

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except MemoryError:
            raise TooLarge("the table does not fit into memory", field=self._name, fix=SMALLER) from None
        except (pa.ArrowException, OSError, UnicodeError) as error:
            raise self._damaged(" ".join(str(error).split())[:100]) from None


def _is_text(kind: Any) -> bool:
    plain = kind.value_type if pa.types.is_dictionary(kind) else kind
    return plain in (pa.string(), pa.large_string(), pa.string_view())


def _shortened(chunk: Any) -> tuple[TextColumn, Any]:
    """Return the start of each distinct string, and each row's index among them. A null becomes an empty string."""
    chunk.validate(full=True)
    coded = chunk.dictionary_encode()
    names = pc.utf8_slice_codeunits(coded.dictionary.cast(pa.string()), 0, LABEL_LETTERS_MAX)
    codes = np.where(numpy_of(coded.is_null(), bool), len(names), numpy_of(coded.indices.cast(pa.int32()), np.int32))
    return TextColumn(pa.concat_arrays([names, column_with([""]).array])), codes


def _array_of(chunk: Any) -> Any:
    chunk.validate(full=True)
    kind = chunk.type
    nulls = numpy_of(chunk.is_null(), bool)
    if pa.types.is_dictionary(kind):
        listed = np.array([*_array_of(chunk.dictionary), None], object)
        return listed[np.where(nulls, -1, numpy_of(chunk.indices.cast(pa.int64()), np.int64))]
    if pa.types.is_integer(kind) or pa.types.is_floating(kind):
        values = numpy_of(chunk, f"float{kind.bit_width}" if pa.types.is_floating(kind) else str(kind))
    elif pa.types.is_timestamp(kind):  # Python's datetime has no nanoseconds, and ends at the year 9999
        values = numpy_of(chunk, np.int64).view(f"datetime64[{kind.unit}]")
    else:
        return np.array((chunk.cast(pa.string()) if pa.types.is_temporal(kind) else chunk).to_pylist(), object)
    return np.ma.array(values, mask=nulls) if chunk.null_count else values
