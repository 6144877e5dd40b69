"""The API document of the HTTP door (OpenAPI 3.1), made from the verbs and from the description of values."""

from __future__ import annotations

from functools import cache
from types import NoneType
from typing import Any

import msgspec

from quorate.doors import problems
from quorate.doors.forms import BODY, BYTES, CBOR, EVENTS, JSON, JobChanges, Parameters, form_of
from quorate.doors.verbs import EVERY_NODE, VERBS, Verb
from quorate.doors.verbs.table import PURSE
from quorate.model.codec import VERSION
from quorate.model.schema import description
from quorate.model.views import JobView

PLACE = "#/components/schemas/{name}"
INFO = {
    "title": "Quorate",
    "version": "1",
    "summary": "Submit jobs to this node, follow them, fetch their sealed results and receipts.",
    "description": "A CBOR body is one value in its canonical form: see docs/spec/values.md. In its schema, a string "
    "of format `binary` is a CBOR byte string, and its length counts bytes.",
}
LAST_EVENT = {
    "name": "Last-Event-ID",
    "in": "header",
    "description": "The id of the last event that you have read. That state is not sent again.",
    "schema": {"type": "string"},
}


@cache
def document() -> dict[str, Any]:
    """The whole document. Each function below puts the types that it names into `schemas`."""
    paths: dict[str, Any] = {}
    schemas: dict[str, Any] = {}
    for verb in VERBS:
        paths.setdefault(verb.path, {})[verb.method.lower()] = _operation(verb, schemas)
    return {"openapi": "3.1.0", "info": INFO, "paths": paths, "components": {"schemas": dict(sorted(schemas.items()))}}


def _operation(verb: Verb[Any, Any], schemas: dict[str, Any]) -> dict[str, Any]:
    body, parameters = verb.takes, [LAST_EVENT] if verb.gives == JobChanges else []
    if issubclass(verb.takes, Parameters):
        parameters += [_parameter(verb, field) for field in msgspec.structs.fields(verb.takes) if field.name != BODY]
        body = bytes if BODY in verb.takes.__struct_fields__ else NoneType
    return {
        "operationId": verb.name,
        "summary": verb.summary,
        "description": verb.scope.sentence
        + ("" if verb.role in (EVERY_NODE, PURSE) else f" The node needs the role {verb.role}."),
        "parameters": parameters,
        **({} if body is NoneType else {"requestBody": {"required": True, "content": _content(body, schemas)}}),
        "responses": _responses(verb, schemas),
    }


def _parameter(verb: Verb[Any, Any], field: msgspec.structs.FieldInfo) -> dict[str, Any]:
    return {
        "name": field.name,
        "in": "path" if f"{{{field.name}}}" in verb.path else "query",
        "required": field.required,
        "schema": msgspec.json.schema(field.type) | ({} if field.required else {"default": field.default}),
    }


def _responses(verb: Verb[Any, Any], schemas: dict[str, Any]) -> dict[str, Any]:
    failed = {"description": "An error. /v1/problems has the status of each."}
    if verb.gives is bool:
        return {str(verb.status): {"description": "Yes."}, "404": {"description": "No."}, "default": failed}
    answer = {} if verb.gives is NoneType else {"content": _content(verb.gives, schemas)}
    return {
        str(verb.status): {"description": "Done.", **answer},
        "default": {**failed, "content": {problems.MEDIA_TYPE: {"schema": _view(problems.Problem, schemas)}}},
    }


def _content(kind: Any, schemas: dict[str, Any]) -> dict[str, Any]:
    if kind == JobChanges:
        stream = {"type": "string", "description": "Events named `state`. The data of each is a JobView in JSON."}
        return {EVENTS: {"schema": stream, "x-event-data": _view(JobView, schemas)}}
    if kind is bytes:
        return {BYTES: {"schema": {"type": "string", "format": "binary"}}}
    if form_of(kind).media == JSON:
        return {JSON: {"schema": _view(kind, schemas)}}
    schemas |= {name: _map(entry) for name, entry in description([kind])["types"].items()}
    # Only the outermost map has the version.
    inner = schemas[kind.__name__]
    fields = {"v": {"type": "integer", "const": VERSION}, **inner["properties"]}
    return {CBOR: {"schema": inner | {"title": kind.__name__, "properties": fields, "required": list(fields)}}}


def _view(kind: Any, schemas: dict[str, Any]) -> dict[str, Any]:
    (schema,), parts = msgspec.json.schema_components((kind,), ref_template=PLACE)
    schemas |= parts
    return schema


def _map(entry: dict[str, Any]) -> dict[str, Any]:
    """The JSON schema of one type of the description."""
    fields = {"type": {"type": "string", "const": entry["noun"]}} if "noun" in entry else {}
    fields |= {name: _field(form) for name, form in entry["fields"].items()}
    return {
        "type": "object",
        "description": f"{entry['about']} {entry.get('rules', '')}".strip(),
        "properties": fields,
        "required": list(fields),
        "additionalProperties": False,
    }


def _field(form: dict[str, Any]) -> dict[str, Any]:
    match form["form"]:
        case "map":
            return {"$ref": PLACE.format(name=form["type"])}
        case "boolean":
            return {"type": "boolean"}
        case "integer":
            return {"type": "integer", "format": "int64", "minimum": int(form["least"]), "maximum": int(form["most"])}
        case "bytes":
            return {"type": "string", "format": "binary", **_lengths(form, "minLength", "maxLength")}
        case "text":
            return {"type": "string", **_lengths(form, "minLength", "maxLength")}
        case "list":
            return {"type": "array", "items": _field(form["of"]), **_lengths(form, "minItems", "maxItems")}
        case "tuple":
            items = [_field(item) for item in form["items"]]
            return {"type": "array", "prefixItems": items, "minItems": len(items), "maxItems": len(items)}
        case "optional":
            return {"anyOf": [_field(form["of"]), {"type": "null"}]}
    return {"type": "string", "enum": form["words"]}


def _lengths(form: dict[str, Any], least: str, most: str) -> dict[str, int]:
    return {least: form["length_min"]} | ({} if form["length_max"] is None else {most: form["length_max"]})
