"""Row validation for every Store. The implementations are in submodules, which this package does not import."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.errors import InvalidField, TooLarge
from quorate.ports import Row

KIND_CHARS_MAX = 64
KEY_BYTES_MAX = 1024
VALUE_BYTES_MAX = 16 << 20
_ROW_BYTES = 64
"""The approximate size of a row without its key and value."""


def check_rows(rows: Sequence[Row]) -> int:
    """Validate rows before a transaction, and return their approximate size. Raises InvalidField or TooLarge."""
    size = 0
    for kind, key, value in rows:
        if not isinstance(kind, str) or not 0 < len(kind) <= KIND_CHARS_MAX or not kind.isascii() or "\0" in kind:
            raise InvalidField(
                f"{kind!r:.80} is not a valid kind of row (a table name) for the node's database",
                field="kind",
                limit=f"1 to {KIND_CHARS_MAX} ASCII characters",
            )
        if type(key) is not bytes or not 0 < len(key) <= KEY_BYTES_MAX:
            raise InvalidField(
                "the database row's key is not a byte string of a valid length",
                field="key",
                limit=f"1 to {KEY_BYTES_MAX} bytes",
            )
        size += _ROW_BYTES + len(key)
        if value is None:
            continue
        if type(value) is not bytes:
            raise InvalidField(
                f"the database row's value is a {type(value).__name__}, not bytes",
                field="value",
                limit="bytes, or None to delete",
            )
        if len(value) > VALUE_BYTES_MAX:
            raise TooLarge(
                f"the database row's value is too large ({len(value)} bytes)",
                field="value",
                limit=f"{VALUE_BYTES_MAX} bytes",
                fix="store it as a blob",
            )
        size += len(value)
    return size
