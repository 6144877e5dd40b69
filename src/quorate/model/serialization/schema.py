"""Describes values and views as plain data, from their types. `make vectors` publishes the description as
`docs/spec/values.json`; `docs/spec/values.md` says how to read it."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import inspect

from quorate.model.protocols import OLDEST
from quorate.model.serialization.cbor_layout import bounds_of, later_fields, optional_part, words_of
from quorate.model.serialization.codec import ITEMS_MAX, VERSION, Part, Value, type_tag
from quorate.model.serialization.json_form import to_plain


class Describer:
    """Collects descriptions of all values and views that it visits. Raises TypeError for an unsupported field."""

    def __init__(self) -> None:
        self._kinds: dict[str, type] = {}
        self._types: dict[str, Any] = {}
        self._views: dict[str, Any] = {}

    def description(self) -> dict[str, Any]:
        types, views = dict(sorted(self._types.items())), dict(sorted(self._views.items()))
        return {"version": VERSION, "items_max": ITEMS_MAX, "types": types, "views": views}

    def form(self, kind: Any) -> dict[str, Any]:
        return self._form(inspect.type_info(kind), in_value=False)

    def field(self, field: msgspec.structs.FieldInfo) -> dict[str, Any]:
        """Describe a field of a view, which may have a default."""
        if field.required:
            return self.form(field.type)
        default = field.default_factory() if field.default is msgspec.NODEFAULT else field.default
        return self.form(field.type) | {"default": to_plain(default, field.type)}

    def _form(self, info: inspect.Type, in_value: bool) -> dict[str, Any]:
        match info:
            case inspect.Metadata(extra_json_schema={"description": about}):
                return self._form(info.type, in_value) | {"about": about}
            case inspect.StructType():
                self._add_struct(info, in_value or issubclass(info.cls, (Value, Part)))
                return {"form": "map", "type": info.cls.__name__}
            case inspect.BoolType():
                return {"form": "boolean"}
            case inspect.IntType(multiple_of=None):
                if in_value and (None, None) in ((info.ge, info.gt), (info.le, info.lt)):
                    raise TypeError("an integer of a value needs both bounds: use a type of model/units.py")
                # The bounds are strings, because many JSON parsers round numbers above 2^53.
                least, most = map(str, bounds_of(info))
                return {"form": "integer", "least": least, "most": most}
            case inspect.BytesType():
                return {"form": "bytes", **_lengths(info)}
            case inspect.StrType(pattern=None):
                return {"form": "text", **_lengths(info)}
            case inspect.StrType() if not in_value:
                return {"form": "text", **_lengths(info), "pattern": info.pattern}
            case inspect.VarTupleType() | inspect.ListType():
                return {"form": "list", **_lengths(info), "of": self._form(info.item_type, in_value)}
            case inspect.DictType(key_type=inspect.StrType()) if not in_value:
                return {"form": "table", "of": self._form(info.value_type, in_value)}
            case inspect.TupleType():
                return {"form": "tuple", "items": [self._form(item, in_value) for item in info.item_types]}
            case inspect.UnionType():
                return {"form": "optional", "of": self._form(optional_part(info), in_value)}
        return {"form": "word", "words": sorted(map(str, words_of(info)))}

    def _add_struct(self, info: inspect.StructType, in_value: bool) -> None:
        kind, name = info.cls, info.cls.__name__
        if self._kinds.setdefault(name, kind) is not kind:
            raise TypeError(f"two values or views are named {name}")
        if name in self._types or name in self._views:
            return
        found: dict[str, Any] = {"noun": type_tag(kind), "size_max": kind.size_max} if issubclass(kind, Value) else {}
        if issubclass(kind, Value) and kind.first_protocol > OLDEST:
            found["since"] = kind.first_protocol
        found["about"] = _docstring_of(kind)
        if check := getattr(kind, "__post_init__", None):
            if not check.__doc__:
                raise TypeError(f"{name}.__post_init__ needs a docstring that states its rules")
            found["rules"] = _docstring_of(check)
        if in_value:
            fields = {one.name: self._form(one.type, in_value) for one in info.fields}
            for one in msgspec.structs.fields(kind):
                if since := later_fields(kind).get(one.name):
                    fields[one.name] |= {"since": since, "default": to_plain(one.default, one.type)}
            self._types[name] = found | {"fields": fields}
        else:
            self._views[name] = found | {"fields": {one.name: self.field(one) for one in msgspec.structs.fields(kind)}}


def _lengths(info: inspect.BytesType | inspect.StrType | inspect.CollectionType) -> dict[str, int | None]:
    return {"length_min": info.min_length or 0, "length_max": info.max_length}


def _docstring_of(documented: object) -> str:
    return " ".join((documented.__doc__ or "").split())
