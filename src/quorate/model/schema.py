"""Describes values as plain data, from their types. `make vectors` publishes the description as
`docs/spec/values.json`; `docs/spec/values.md` says how to read it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from msgspec import inspect

from quorate.model.codec import ITEMS_MAX, VERSION, Value, noun
from quorate.model.layout import described, optional_part, words_of


def description(kinds: Iterable[type[Value]]) -> dict[str, Any]:
    """These values, and every type in them. Raises TypeError for a field that it cannot describe completely."""
    types: dict[str, Any] = {}
    for kind in kinds:
        _form(described(kind), types)
    return {"version": VERSION, "items_max": ITEMS_MAX, "types": dict(sorted(types.items()))}


def _form(info: inspect.Type, types: dict[str, Any]) -> dict[str, Any]:
    """What a field of this type holds. Adds the maps that it meets to `types`."""
    match info:
        case inspect.StructType():
            if info.cls.__name__ not in types:
                types[info.cls.__name__] = _map(info, types)
            return {"form": "map", "type": info.cls.__name__}
        case inspect.BoolType():
            return {"form": "boolean"}
        case inspect.IntType(multiple_of=None):
            least = info.ge if info.gt is None else info.gt + 1
            most = info.le if info.lt is None else info.lt - 1
            if least is None or most is None:
                raise TypeError("an integer of a value needs both bounds: use a type of model/units.py")
            # As text, because many readers of JSON round numbers above 2^53.
            return {"form": "integer", "least": str(least), "most": str(most)}
        case inspect.BytesType():
            return {"form": "bytes", **_lengths(info)}
        case inspect.StrType(pattern=None):
            return {"form": "text", **_lengths(info)}
        case inspect.VarTupleType():
            return {"form": "list", **_lengths(info), "of": _form(info.item_type, types)}
        case inspect.TupleType():
            return {"form": "tuple", "items": [_form(item, types) for item in info.item_types]}
        case inspect.UnionType():
            return {"form": "optional", "of": _form(optional_part(info), types)}
    return {"form": "word", "words": sorted(map(str, words_of(info)))}


def _lengths(info: inspect.BytesType | inspect.StrType | inspect.VarTupleType) -> dict[str, int | None]:
    return {"length_min": info.min_length or 0, "length_max": info.max_length}


def _map(info: inspect.StructType, types: dict[str, Any]) -> dict[str, Any]:
    kind = info.cls
    found: dict[str, Any] = {"noun": noun(kind), "size_max": kind.size_max} if issubclass(kind, Value) else {}
    found["about"] = _sentences(kind)
    if check := getattr(kind, "__post_init__", None):
        if not check.__doc__:
            raise TypeError(f"{kind.__name__}.__post_init__ needs a docstring that states its rules")
        found["rules"] = _sentences(check)
    return found | {"fields": {field.name: _form(field.type, types) for field in info.fields}}


def _sentences(documented: object) -> str:
    return " ".join((documented.__doc__ or "").split())
