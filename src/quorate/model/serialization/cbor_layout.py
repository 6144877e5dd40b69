"""The canonical CBOR layout of a type, shared by `encoding.py` and `decoding.py`: item heads (RFC 8949, section 3), the
order of map entries, and the allowed field types. A *later* field is one that a later protocol added (`Since`)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache
from struct import Struct
from typing import Any, NamedTuple, get_type_hints

import msgspec
from msgspec import inspect

from quorate.model.protocols import Since

UNSIGNED, NEGATIVE, BYTES, TEXT, ARRAY, MAP = 0x00, 0x20, 0x40, 0x60, 0x80, 0xA0
FALSE, TRUE, NULL = b"\xf4", b"\xf5", b"\xf6"
WORD_BYTES_MAX = 23
"""The maximum length of a string in a Literal or enum field, so that its head is one byte."""
_pack_1, pack_2, pack_4, _pack_8 = (Struct(form).pack for form in (">BB", ">BH", ">BI", ">BQ"))


def head(major: int, size: int) -> bytes:
    """Return the shortest head for an item of this major type and size (RFC 8949, section 3)."""
    if size < 24:
        return bytes((major | size,))
    if size < 1 << 8:
        return _pack_1(major | 24, size)
    if size < 1 << 16:
        return pack_2(major | 25, size)
    if size < 1 << 32:
        return pack_4(major | 26, size)
    if size < 1 << 64:
        return _pack_8(major | 27, size)
    raise OverflowError(f"{size} does not fit into 64 bits")


def write_text(value: str) -> bytes:
    data = value.encode()
    return head(TEXT, len(data)) + data


def exact_size(info: inspect.Type) -> int | None:
    """Return the length of a fixed-length bytes type, or None for any other type."""
    if isinstance(info, inspect.BytesType) and info.min_length == info.max_length:
        return info.min_length
    return None


def bounds_of(info: inspect.IntType) -> tuple[int, int]:
    """Return the minimum and maximum of an integer type. A missing bound is that of a signed 64-bit integer."""
    low = info.ge if info.gt is None else info.gt + 1
    high = info.le if info.lt is None else info.lt - 1
    return -(2**63) if low is None else low, 2**63 - 1 if high is None else high


def optional_part(info: inspect.UnionType) -> inspect.Type:
    """Return X for the type `X | None`. Raise TypeError for any other union, which values may not use."""
    parts = [part for part in info.types if not isinstance(part, inspect.NoneType)]
    if len(parts) != 1 or len(info.types) != 2:
        raise TypeError("values have no unions but with None")
    return parts[0]


def words_of(info: inspect.Type) -> list[str]:
    """Return the allowed strings of a Literal or enum type. Raise TypeError for any other type."""
    words: list[Any] = []
    if isinstance(info, inspect.EnumType):
        words = list(info.cls)
    elif isinstance(info, inspect.LiteralType):
        words = list(info.values)
    if not words or not all(isinstance(word, str) and len(word.encode()) <= WORD_BYTES_MAX for word in words):
        raise TypeError(f"values have no fields of type {info}")
    return words


class MapEntry(NamedTuple):
    """One entry of a map. `constant` is the encoded key of `field`, or the whole entry if `field` is None."""

    constant: bytes
    field: inspect.Field | None

    @property
    def is_later(self) -> bool:
        """Whether the entry is omitted when its field has the default value."""
        return self.field is not None and not self.field.required


_DEFERRED: list[Callable[[], object]] = []  # the builders behind the stubs of `defer`


def defer(scope: dict[str, Any], name: str, make: Callable[[], Callable[..., Any]]) -> str:
    """Put a stub into the `scope` of generated code under `name`, and return `name`. The stub calls `make` to build the
    real function on first use, because generating code is slow and a short command never needs most of it."""

    def made() -> Callable[..., Any]:
        function = scope[name] = make()
        return function

    scope[name] = lambda *arguments: made()(*arguments)
    _DEFERRED.append(made)
    return name


def make_deferred() -> None:
    while _DEFERRED:
        _DEFERRED.pop()()


_DESCRIBED: dict[type, inspect.StructType] = {}


def described(kind: type[msgspec.Struct]) -> inspect.StructType:
    if kind not in _DESCRIBED:
        _cache_description(inspect.type_info(kind))
    return _DESCRIBED[kind]


def _cache_description(info: inspect.Type) -> None:
    """Cache the description of a type and of all types nested in it, because `inspect.type_info` is slow."""
    parts: tuple[inspect.Type, ...] = ()
    if isinstance(info, inspect.StructType) and info.cls not in _DESCRIBED:
        _DESCRIBED[info.cls], parts = info, tuple(field.type for field in info.fields)
    elif isinstance(info, inspect.UnionType):
        parts = info.types
    elif isinstance(info, inspect.VarTupleType):
        parts = (info.item_type,)
    for part in parts:
        _cache_description(part)


@cache
def later_fields(kind: type[msgspec.Struct]) -> Mapping[str, int]:
    """Map each field with a default to the protocol that added it. Raise TypeError if such a field is invalid."""
    found: dict[str, int] = {}
    for field in described(kind).fields:
        if field.required:
            continue
        hint = get_type_hints(kind, include_extras=True)[field.name]
        marks = [mark for mark in getattr(hint, "__metadata__", ()) if isinstance(mark, Since)]
        # msgspec compares by identity when it omits a default, so the default must be an interned object.
        is_interned = field.default in (None, b"", "", ()) or field.default in range(256)
        if not marks or not is_interned:
            raise TypeError(f"{kind.__name__}.{field.name} needs Since, and an empty or small default")
        found[field.name] = marks[0].protocol
    return found


def entries_of(info: inspect.StructType, extra: dict[str, int]) -> list[MapEntry]:
    """Return a struct's map entries: its fields, its `type` tag if it has one, and `extra`. They are sorted bytewise by
    encoded key, which for text keys means shortest first."""
    found = {key: MapEntry(write_text(key) + head(UNSIGNED, number), None) for key, number in extra.items()}
    if info.tag is not None:
        found[str(info.tag_field)] = MapEntry(write_text(str(info.tag_field)) + write_text(str(info.tag)), None)
    found |= {field.name: MapEntry(write_text(field.name), field) for field in info.fields}
    return [found[key] for key in sorted(found, key=lambda key: (len(key.encode()), key.encode()))]
