"""Finds the oldest protocol in which a value can be encoded."""

from __future__ import annotations

from functools import cache

import msgspec
from msgspec import inspect

from quorate.model.protocols import OLDEST
from quorate.model.serialization.cbor_layout import described, later_fields


def protocol_of(item: object) -> int:
    """Return the oldest protocol that has `item`. Values nested as bytes are checked when they are decoded."""
    if isinstance(item, tuple):
        return max(map(protocol_of, item), default=OLDEST)
    if not isinstance(item, msgspec.Struct):
        return OLDEST
    needed: int = getattr(item, "first_protocol", OLDEST)
    for name, default, since in _versioned_fields(type(item)):
        if (content := getattr(item, name)) != default:
            needed = max(needed, since, protocol_of(content))
    return needed


@cache
def _versioned_fields(kind: type[msgspec.Struct]) -> tuple[tuple[str, object, int], ...]:
    """Return (name, default, protocol) for each field that a later protocol added, or that can contain such fields."""
    later = later_fields(kind)
    fields = (field for field in described(kind).fields if field.name in later or _can_be_newer(field.type))
    return tuple((field.name, field.default, later.get(field.name, OLDEST)) for field in fields)


def _can_be_newer(info: inspect.Type) -> bool:
    match info:
        case inspect.StructType():  # `first_protocol` is a number, or a property if it depends on the content
            return getattr(info.cls, "first_protocol", OLDEST) != OLDEST or bool(_versioned_fields(info.cls))
        case inspect.VarTupleType():
            return _can_be_newer(info.item_type)
        case inspect.TupleType():
            return any(map(_can_be_newer, info.item_types))
        case inspect.UnionType():
            return any(map(_can_be_newer, info.types))
    return False
