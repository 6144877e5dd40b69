"""The JSON form of values and views (docs/spec/values.md). It is never hashed or signed.

Bytes are hexadecimal. An integer whose type may exceed 2^53 is a decimal string, because many JSON parsers would round
it. This module converts only those two kinds of field; msgspec does the rest.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cache, partial
from typing import Any, TypeAlias

import msgspec
from msgspec import inspect

from quorate.errors import InvalidField, MalformedBytes
from quorate.model.serialization.cbor_layout import bounds_of, optional_part
from quorate.model.serialization.codec import DEPTH_MAX, ITEMS_MAX, Value, build_validation_error, encode
from quorate.model.units import AMOUNT_MAX

EXACT_MAX = 2**53 - 1
"""The largest integer that every JSON parser represents exactly."""
DECIMAL = re.compile(r"0|-?[1-9][0-9]{0,19}")

_Converter: TypeAlias = Callable[[Any], Any]


def is_wide(least: int, most: int) -> bool:
    """Return whether integers with these bounds are strings in JSON."""
    return least < -EXACT_MAX or most > EXACT_MAX


def to_json(item: Any, kind: Any = None) -> bytes:
    """Encode `item` as JSON. For a list, pass its `kind`, such as `list[MemberView]`."""
    return msgspec.json.encode(to_plain(item, kind or type(item)))


def to_plain(item: Any, kind: Any) -> Any:
    """Return the JSON form as dicts and lists."""
    return _converter_for(kind, False)(msgspec.to_builtins(item, builtin_types=(bytes,)))


def from_json(data: bytes, kind: Any) -> Any:
    """Decode JSON into `kind`, or raise MalformedBytes, whose `field` is the path of the wrong field."""
    return from_plain(parsed(data), kind)


def parsed(data: bytes) -> Any:
    """Parse any JSON into dicts and lists, or raise MalformedBytes."""
    if len(data) > ITEMS_MAX and sum(map(data.count, b",[{")) > ITEMS_MAX:
        raise MalformedBytes(
            "the JSON has too many items", field="body", limit=f"{ITEMS_MAX} items", fix="send it in parts"
        )
    try:
        return msgspec.json.decode(data)
    except RecursionError:
        limit = f"the depth of its type, at most {DEPTH_MAX}"
        raise MalformedBytes(
            "the JSON is nested too deeply", field="body", limit=limit, fix="see /docs for the expected format"
        ) from None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise MalformedBytes(
            f"the body is not valid JSON: {error}",
            field="body",
            limit="JSON in UTF-8",
            fix="see /docs for the expected format",
        ) from None


def from_plain(plain: Any, kind: Any) -> Any:
    try:
        item = msgspec.convert(_converter_for(kind, True)(plain), kind, builtin_types=(bytes,))
    except (msgspec.ValidationError, InvalidField) as cause:
        error = build_validation_error(cause, kind.__name__, "body")
        error.fix = "see /docs for the expected format"
        raise error from None
    if isinstance(item, Value):
        encode(item)  # refuses a value that would be too large as CBOR
    return item


def prepare(kind: Any) -> None:
    """Build the decoder of `kind` now, instead of on first use."""
    msgspec.json.Decoder(kind)
    _converter_for(kind, True)


@cache
def _converter_for(kind: Any, reads: bool) -> _Converter:
    return _build_converter(inspect.type_info(kind), "", reads) or _same


def _build_converter(info: inspect.Type, path: str, reads: bool) -> _Converter | None:
    """Return a field's converter (from JSON if `reads`, else to JSON), or None if its type needs none."""
    match info:
        case inspect.Metadata():
            return _build_converter(info.type, path, reads)
        case inspect.BytesType():
            return partial(_bytes, path) if reads else bytes.hex
        case inspect.IntType() if is_wide(*bounds_of(info)):
            return partial(_integer, path, *bounds_of(info)) if reads else str
        case inspect.UnionType():
            inner = _build_converter(optional_part(info), path, reads)
            return inner and partial(_optional, inner)
        case inspect.VarTupleType() | inspect.ListType():
            inner = _build_converter(info.item_type, path, reads)
            return inner and partial(_list, inner)
        case inspect.DictType():
            inner = _build_converter(info.value_type, path, reads)
            return inner and partial(_table, inner)
        case inspect.TupleType():
            return partial(_tuple, [_build_converter(item, path, reads) or _same for item in info.item_types])
        case inspect.StructType():
            fields = {
                one.name: _build_converter(one.type, f"{path}.{one.name}".lstrip("."), reads) for one in info.fields
            }
            return partial(_map, [(name, change) for name, change in fields.items() if change])
    return None


def _same(plain: Any) -> Any:
    return plain


def _optional(change: _Converter, plain: Any) -> Any:
    return None if plain is None else change(plain)


def _list(change: _Converter, plain: Any) -> Any:
    return list(map(change, plain)) if isinstance(plain, (list, tuple)) else plain


def _table(change: _Converter, plain: Any) -> Any:
    return {key: change(item) for key, item in plain.items()} if isinstance(plain, dict) else plain


def _tuple(changes: list[_Converter], plain: Any) -> Any:
    if not isinstance(plain, (list, tuple)) or len(plain) != len(changes):
        return plain
    return [change(item) for change, item in zip(changes, plain, strict=True)]


def _map(changes: list[tuple[str, _Converter]], plain: Any) -> Any:
    if not isinstance(plain, dict):
        return plain
    return plain | {name: change(plain[name]) for name, change in changes if name in plain}


def _bytes(path: str, text: Any) -> bytes:
    try:
        data = bytes.fromhex(text)
        if data.hex() == text:
            return data
    except (TypeError, ValueError):
        pass
    raise MalformedBytes(
        "the value is not bytes in hexadecimal",
        field=path,
        limit="pairs of 0-9a-f",
        fix="write them in lower-case hexadecimal",
    )


def _integer(path: str, low: int, high: int, given: Any) -> int:
    is_exact = DECIMAL.fullmatch(given) if type(given) is str else type(given) is int and abs(given) <= EXACT_MAX
    if not is_exact:
        limit = "a decimal string, or an integer below 2^53"
        raise MalformedBytes(
            "the value is not an exact integer", field=path, limit=limit, fix=f'write it like "{AMOUNT_MAX}"'
        )
    if not low <= (number := int(given)) <= high:
        raise MalformedBytes(
            f"the integer {number} is out of range",
            field=path,
            limit=f"{low} to {high}",
            fix="choose a number in this range",
        )
    return number
