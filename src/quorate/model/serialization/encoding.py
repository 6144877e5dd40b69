"""Generates a fast encoder to deterministic CBOR (RFC 8949, section 4.2.1) for each type of value.

A type's keys and their order are fixed, so its encoder is one expression, in which the constant bytes between two
fields are one literal. The source is generated on first use, in about 1.7 ms, and never contains received data. This is
the encoder of a `DeliveryAck`, where PREFIX stands for the constant bytes up to the key `round`:

    def write(value):
        f0 = value.round
        f1 = value.network
        f2 = value.agreement
        f3 = value.result_digest
        if not len(f1) == len(f2) == len(f3) == 32:
            return write_any(value)
        return join((
            PREFIX, INTEGERS[f0] if 0 <= f0 < 1024 else integer(f0),
            b'gnetworkX ', f1, b'iagreementX ', f2, b'mresult_digestX ', f3))

`write_any` is a slow fallback for invalid values, in which a fixed-size field has the wrong length. Recursive types are
not supported. The canonical mode of `cbor2` writes the same bytes, as the tests check, but takes about six times as
long. `decoding.py` generates readers in the same way.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache, lru_cache, partial
from itertools import count, groupby
from typing import Any, TypeAlias

import msgspec
from msgspec import inspect

from quorate.model.serialization.cbor_layout import (
    ARRAY,
    BYTES,
    FALSE,
    MAP,
    NEGATIVE,
    NULL,
    TEXT,
    TRUE,
    UNSIGNED,
    MapEntry,
    defer,
    described,
    entries_of,
    exact_size,
    head,
    optional_part,
    pack_2,
    pack_4,
    words_of,
    write_text,
)

Write: TypeAlias = Callable[[Any], bytes]

_EMPTY = b"\x80"  # an empty CBOR array
_SHORT = 64
"""Lists with fewer digests than this are written with a single `join`."""
WORD_CHARS_MAX = 128
"""List items whose type allows at most this length are names that recur often, so their encodings are cached."""


def _heads(major: int, count: int) -> list[bytes]:
    return [head(major, size) for size in range(count)]


_INTEGERS, _BYTES_HEADS = _heads(UNSIGNED, 1024), _heads(BYTES, 4096)
_TEXT_HEADS, _ARRAY_HEADS = _heads(TEXT, 256), _heads(ARRAY, 256)
"""Precomputed heads for common sizes. Keys and signatures are byte strings of up to 3,500 bytes."""


def _write_integer(value: int) -> bytes:
    if 1 << 8 <= value < 1 << 16:
        return pack_2(25, value)
    if 1 << 16 <= value < 1 << 32:
        return pack_4(26, value)
    return head(UNSIGNED, value) if value >= 0 else head(NEGATIVE, -1 - value)


def _write_bytes(value: bytes) -> bytes:
    return head(BYTES, len(value)) + value


_write_word = lru_cache(maxsize=1024)(write_text)


def _write_bool(value: bool) -> bytes:
    return TRUE if value else FALSE


def _optional(write: Write) -> Write:
    return lambda value: NULL if value is None else write(value)


def _array_head(entries: Sequence[Any]) -> bytes:
    count = len(entries)
    return _ARRAY_HEADS[count] if count < len(_ARRAY_HEADS) else head(ARRAY, count)


def _sequence(write: Write) -> Write:
    return lambda entries: b"".join((_array_head(entries), *map(write, entries)))


def _sequence_of_size(size: int) -> Write:
    """Return an encoder for a list of fixed-size byte strings, such as digests, which all have the same head."""
    before, write_any = head(BYTES, size), _sequence(_write_bytes)
    starts = [(_ARRAY_HEADS[count], [size] * count) for count in range(_SHORT)]

    def write(entries: Sequence[bytes]) -> bytes:
        count = len(entries)
        if count >= _SHORT:
            return write_any(entries)
        start, sizes = starts[count]
        if [*map(len, entries)] != sizes:
            return write_any(entries)
        return before.join((start, *entries))

    return write


def _fixed_sequence(writes: list[Write]) -> Write:
    def write(entries: Sequence[Any]) -> bytes:
        pairs = zip(writes, entries, strict=True)
        return b"".join((_array_head(entries), *(write(entry) for write, entry in pairs)))

    return write


def _write_for(info: inspect.Type) -> Write:
    """Return the encoder for an item of this type."""
    match info:
        case inspect.IntType():
            return _write_integer
        case inspect.BoolType():
            return _write_bool
        case inspect.BytesType():
            return _write_bytes
        case inspect.UnionType():
            return _optional(_write_for(optional_part(info)))
        case inspect.VarTupleType():
            size = exact_size(info.item_type)
            return _sequence(_write_for_each(info.item_type)) if size is None else _sequence_of_size(size)
        case inspect.TupleType():
            return _fixed_sequence([_write_for(item) for item in info.item_types])
        case inspect.StructType():
            return _part_encoder(info.cls)
        case inspect.StrType():
            return write_text
    words_of(info)
    return write_text


def _write_for_each(info: inspect.Type) -> Write:
    """Return the encoder for the items of a list."""
    short = isinstance(info, inspect.StrType) and (info.max_length or WORD_CHARS_MAX + 1) <= WORD_CHARS_MAX
    return _write_word if short else _write_for(info)


def map_encoder(kind: type[msgspec.Struct], extra: dict[str, int]) -> Write:
    """Generate the encoder of `kind` as a map: its fields, its `type` tag if any, and the constants in `extra`."""
    entries = entries_of(described(kind), extra)
    source = _Source()
    source.add_map(entries, "value")
    defer(source.scope, "write_any", lambda: _entry_by_entry(entries))
    # The source contains only names and numbers from our own types, and never received data.
    exec(compile(source.text(), f"<encoder of {kind.__name__}>", "exec"), source.scope)
    write: Write = source.scope["write"]
    return write


_part_encoder = cache(lambda kind: map_encoder(kind, {}))


def _entry_by_entry(entries: list[MapEntry]) -> Write:
    writes = [_entry_writer(entry) for entry in entries]

    def write(value: Any) -> bytes:
        pieces = [piece for write_entry in writes if (piece := write_entry(value))]
        return b"".join((head(MAP, len(pieces)), *pieces))

    return write


def _entry_writer(entry: MapEntry) -> Write:
    """Return a function that encodes this entry of a value, or returns no bytes for an omitted default."""
    key, field = entry
    if field is None:
        return lambda value: key
    write = _write_for(field.type)

    def write_entry(value: Any) -> bytes:
        item = getattr(value, field.name)
        return key + write(item) if field.required or item != field.default else b""

    return write_entry


_SCOPE: dict[str, Any] = {
    "INTEGERS": _INTEGERS,
    "BYTES": _BYTES_HEADS,
    "TEXT": _TEXT_HEADS,
    "TRUE": TRUE,
    "FALSE": FALSE,
    "NULL": NULL,
    "EMPTY": _EMPTY,
    "head": head,
    "integer": _write_integer,
    "text": write_text,
    "join": b"".join,
}
"""The names that every generated encoder may use."""


class _Source:
    """Builds the source code of one encoder. `scope` holds the objects that the code refers to."""

    def __init__(self) -> None:
        self.scope = dict(_SCOPE)
        self._lines: list[str] = []
        self._pieces: list[str] = []
        self._named_of_size: dict[int, list[str]] = {}
        self._names = (f"f{number}" for number in count())

    def text(self) -> str:
        sizes = [
            f"    if not {' == '.join(f'len({name})' for name in names)} == {size}:\n        return write_any(value)"
            for size, names in self._named_of_size.items()
        ]
        pieces = groupby(self._pieces, key=lambda piece: piece.startswith(("b'", 'b"')))
        merged = ["".join(group) if literal else ", ".join(group) for literal, group in pieces]
        return "\n".join(["def write(value):", *self._lines, *sizes, f"    return join(({', '.join(merged)},))"])

    def add_map(self, entries: list[MapEntry], value: str) -> None:
        later = {entry.constant: self._later_entry(entry, value) for entry in entries if entry.is_later}
        size = " + ".join([str(len(entries) - len(later)), *(f"bool({name})" for name in later.values())])
        self._pieces.append(f"head({MAP}, {size})" if later else repr(head(MAP, len(entries))))
        for key, field in entries:
            self._pieces.append(later.get(key, repr(key)))
            if field is not None and key not in later:
                self._add_field(field.type, f"{value}.{field.name}")

    def _later_entry(self, entry: MapEntry, value: str) -> str:
        """Add code that encodes an optional entry, one that a later protocol added. Return its variable's name."""
        name = next(self._names)
        self.scope[f"write_{name}"] = _entry_writer(entry)
        assert entry.field is not None
        self.scope[f"default_{name}"] = entry.field.default
        is_default = f"{value}.{entry.field.name} == default_{name}"
        self._lines.append(f"    {name} = b'' if {is_default} else write_{name}({value})")
        return name

    def _add_field(self, info: inspect.Type, value: str) -> None:
        name = next(self._names)
        encoded = isinstance(info, inspect.StrType | inspect.EnumType)
        self._lines.append(f"    {name} = {value}" + (".encode()" if encoded else ""))
        if isinstance(info, inspect.StructType):
            self.add_map(entries_of(info, {}), name)
        else:
            self._pieces += self._pieces_of(info, name)

    def _pieces_of(self, info: inspect.Type, name: str) -> list[str]:
        """Return the expressions whose concatenated bytes encode the field in the variable `name`."""
        size = exact_size(info)
        if size is not None:
            self._named_of_size.setdefault(size, []).append(name)
            return [repr(head(BYTES, size)), name]
        match info:
            case inspect.IntType():
                return [f"INTEGERS[{name}] if 0 <= {name} < {len(_INTEGERS)} else integer({name})"]
            case inspect.BoolType():
                return [f"TRUE if {name} else FALSE"]
            case inspect.BytesType():
                return [
                    f"BYTES[len({name})] if len({name}) < {len(_BYTES_HEADS)} else head({BYTES}, len({name}))",
                    name,
                ]
            case inspect.StrType() | inspect.EnumType():
                return [f"TEXT[len({name})] if len({name}) < {len(_TEXT_HEADS)} else head({TEXT}, len({name}))", name]
            case inspect.LiteralType():
                self.scope[f"words_{name}"] = {word: write_text(word) for word in words_of(info)}
                return [f"words_{name}.get({name}) or text({name})"]
            case inspect.UnionType():
                defer(self.scope, f"write_{name}", partial(_write_for, optional_part(info)))
                return [f"NULL if {name} is None else write_{name}({name})"]
            case inspect.VarTupleType():
                defer(self.scope, f"write_{name}", partial(_write_for, info))
                return [f"write_{name}({name}) if {name} else EMPTY"]
        self.scope[f"write_{name}"] = _write_for(info)
        return [f"write_{name}({name})"]
