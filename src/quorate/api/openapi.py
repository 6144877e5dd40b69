"""The OpenAPI 3.1 document of the HTTP API, generated from `description`. There, `verbs` are the endpoints, `views` are
types that exist only as JSON, and `noun` is the type tag of a value."""

from __future__ import annotations

import re
from functools import cache
from http import HTTPStatus
from typing import Any

from quorate.access.caller import Scope
from quorate.api import error_codes, idempotency, runs_description
from quorate.api.description import api_description
from quorate.api.http_forms import BYTES, CBOR, EVENTS, JSON, TEXT
from quorate.model.serialization.json_form import is_wide, to_plain
from quorate.model.serialization.schema import Describer

INFO = {
    "title": "Quorate",
    "version": "1",
    "summary": "Submit jobs to this node, follow them, fetch their sealed results and receipts.",
    "description": (
        "In JSON, bytes are hexadecimal, and an integer whose type may exceed 2^53 is a decimal string. A value is "
        "sent as canonical CBOR, unless `Content-Type` or `Accept` is `application/json`. A view is always JSON."
    ),
}
BEARER = {
    "type": "http",
    "scheme": "bearer",
    "description": "A token or a session. The Unix socket needs none. `quorate api` accepts the key that it prints.",
}
LAST_EVENT = {
    "name": "Last-Event-ID",
    "in": "header",
    "description": "The id of the last event that you have read. The stream resumes after it.",
    "schema": {"type": "string"},
}
CHANGING = ("POST", "DELETE")
"""The methods that are not idempotent. PUT is, because it stores content under its digest."""
IDEMPOTENCY_KEY = {
    "name": idempotency.HEADER,
    "in": "header",
    "description": (
        f"Repeating a request with this key returns the first response, for {idempotency.KEPT_S} s or until a restart."
    ),
    "schema": {"type": "string", "pattern": idempotency.KEY.pattern},
}
BINARY = {"type": "string", "format": "binary"}
DECIMAL = {"type": "string", "format": "int64", "pattern": "^(0|[1-9][0-9]{0,18})$"}
SIGNED_DECIMAL = DECIMAL | {"pattern": "^(0|-?[1-9][0-9]{0,18})$"}


@cache
def document() -> dict[str, Any]:
    described = api_description()
    refusals = _refusals(described["problems"])
    describer = Describer()
    paths: dict[str, Any] = {
        route.path: {route.method.lower(): _run_operation(name, route, describer)}
        for name, route in runs_description.ROUTES.items()
    }
    for name, endpoint in described["verbs"].items():
        paths.setdefault(endpoint["path"], {})[endpoint["method"].lower()] = _operation(name, endpoint, list(refusals))
    schemas = {name: _map(entry) | {"additionalProperties": False} for name, entry in described["types"].items()}
    schemas |= {name: _map(entry) for name, entry in (described["views"] | describer.description()["views"]).items()}
    components = {"schemas": schemas, "responses": refusals, "securitySchemes": {"bearer": BEARER}}
    return {"openapi": "3.1.0", "info": INFO, "paths": paths, "components": components}


def _problem() -> dict[str, Any]:
    return {error_codes.MEDIA_TYPE: {"schema": _field({"form": "map", "type": "Problem"})}}


def _refusals(errors: dict[str, Any]) -> dict[str, Any]:
    """Return an OpenAPI response for each HTTP status that an error can have."""
    found: dict[str, Any] = {}
    for status in sorted({row["status"] for row in errors.values()}):
        titles = ", ".join(title for title, row in errors.items() if row["status"] == status)
        found[str(status)] = {"description": titles, "content": _problem()}
        if status == HTTPStatus.TOO_MANY_REQUESTS:
            found[str(status)]["headers"] = {"Retry-After": {"required": True, "schema": {"type": "integer"}}}
    return found


def _operation(name: str, endpoint: dict[str, Any], refusals: list[str]) -> dict[str, Any]:
    takes, gives = endpoint["takes"], endpoint["gives"]
    parameters = [_parameter(*item) for item in endpoint["parameters"].items()]
    if gives and gives["as"] == "events":
        parameters.append(LAST_EVENT)
    if endpoint["method"] in CHANGING and endpoint["scope"] != Scope.PUBLIC:
        parameters.append(IDEMPOTENCY_KEY)
    responses: dict[str, Any] = {str(endpoint["status"]): {"description": "Done."}}
    if gives and gives["as"] == "status":
        responses |= {status: {"description": "No." if status == "404" else "Refused."} for status in refusals}
    else:
        responses[str(endpoint["status"])] |= {"content": _content(gives)} if gives else {}
        responses |= {status: {"$ref": f"#/components/responses/{status}"} for status in refusals}
    return {
        "operationId": name,
        "summary": endpoint["about"],
        "description": Scope(endpoint["scope"]).sentence,
        "security": [] if endpoint["scope"] == Scope.PUBLIC else [{"bearer": [endpoint["scope"]]}],
        "parameters": parameters,
        **({"requestBody": {"required": True, "content": _content(takes)}} if takes else {}),
        "responses": responses,
    }


def _run_operation(name: str, route: runs_description.RunRoute, describer: Describer) -> dict[str, Any]:
    text = {"type": "string"}
    content: dict[str, Any] = {"schema": {"type": "object"}}
    if isinstance(route.example, str):
        content = {"schema": BINARY, "example": route.example}
    elif route.example is not None:
        kind = type(route.example)
        content = {"schema": _field(describer.form(kind)), "example": to_plain(route.example, kind)}
    in_path = re.findall(r"{(\w+)}", route.path)
    operation: dict[str, Any] = {
        "operationId": name,
        "summary": route.about,
        "description": f"{runs_description.SERVED_BY}\n\n    {route.curl}",
        "servers": [{"url": runs_description.ADDRESS}],
        "security": [{"bearer": []}],
        "parameters": [{"name": one, "in": "path", "required": True, "schema": text} for one in in_path],
        "responses": {
            str(route.status): {"description": "Done.", "content": {route.media: content}},
            "default": {"description": "Refused.", "content": _problem()},
        },
    }
    if name in ("run_result", "run_output", "run_file"):
        operation["parameters"].append({"name": "skip-missing", "in": "query", "schema": {**text, "enum": ["yes"]}})
        losses = {**text, "enum": ["no-network", "simulated-clock"]}
        operation["parameters"].append({"name": "allow", "in": "query", "schema": losses})
    if name == "start_run":
        operation["parameters"].append({"name": idempotency.HEADER, "in": "header", "schema": text})
        operation["requestBody"] = {"required": True, "content": {"multipart/form-data": _run_form()}}
    elif name == "run_result":
        operation["parameters"].append({"name": "wait", "in": "query", "schema": {"type": "integer", "minimum": 0}})
        operation["responses"]["202"] = {
            "description": "The job is still running.",
            "content": {JSON: {"schema": content["schema"]}},
        }
    return operation


def _run_form() -> dict[str, Any]:
    properties = {}
    for name, about in runs_description.FIELDS.items():
        one: dict[str, Any] = BINARY if name in runs_description.UPLOADS else {"type": "string"}
        shape = {"type": "array", "items": one} if name in runs_description.REPEATED else one
        properties[name] = shape | {"description": about}
    schema = {"type": "object", "properties": properties, "required": ["program"], "additionalProperties": False}
    return {"schema": schema, "example": runs_description.FORM_EXAMPLE}


def _parameter(name: str, form: dict[str, Any]) -> dict[str, Any]:
    schema = _field(form["of"] if form["form"] == "optional" else form)
    return {"name": name, "in": form["in"], "required": "default" not in form, "schema": schema}


def _content(body: dict[str, Any]) -> dict[str, Any]:
    match body["as"]:
        case "bytes":
            return {BYTES: {"schema": BINARY}}
        case "text":
            return {TEXT: {"schema": {"type": "string"}}}
        case "events":
            return {EVENTS: {"x-event-data": _field(body["of"])}}
        case "value":
            about = f"The canonical bytes of {body['of']['type']}: see docs/spec/values.md."
            return {JSON: {"schema": _field(body["of"])}, CBOR: {"schema": BINARY | {"description": about}}}
    return {JSON: {"schema": _field(body["of"])}}


def _map(entry: dict[str, Any]) -> dict[str, Any]:
    type_tag = {"type": {"type": "string", "const": entry["noun"]}} if "noun" in entry else {}
    return {
        "type": "object",
        "description": f"{entry['about']} {entry.get('rules', '')}".strip(),
        "properties": type_tag | {name: _field(form) for name, form in entry["fields"].items()},
        "required": [name for name, form in entry["fields"].items() if "default" not in form],
    }


def _field(form: dict[str, Any]) -> dict[str, Any]:
    words = {"about": "description", "default": "default", "pattern": "pattern"}
    return _shape(form) | {word: form[key] for key, word in words.items() if key in form}


def _shape(form: dict[str, Any]) -> dict[str, Any]:
    match form["form"]:
        case "map":
            return {"$ref": f"#/components/schemas/{form['type']}"}
        case "boolean":
            return {"type": "boolean"}
        case "integer":
            low, high = int(form["least"]), int(form["most"])
            if is_wide(low, high):
                return SIGNED_DECIMAL if low < 0 else DECIMAL
            return {"type": "integer", "minimum": low, "maximum": high}
        case "bytes":
            digits = {key: 2 * size for key, size in _lengths(form, "minLength", "maxLength").items()}
            return {"type": "string", "contentEncoding": "base16", "pattern": "^([0-9a-f]{2})*$", **digits}
        case "text":
            return {"type": "string", **_lengths(form, "minLength", "maxLength")}
        case "list":
            return {"type": "array", "items": _field(form["of"]), **_lengths(form, "minItems", "maxItems")}
        case "table":
            return {"type": "object", "additionalProperties": _field(form["of"])}
        case "tuple":
            items = [_field(item) for item in form["items"]]
            return {"type": "array", "prefixItems": items, "minItems": len(items), "maxItems": len(items)}
        case "optional":
            return {"anyOf": [_field(form["of"]), {"type": "null"}]}
    return {"type": "string", "enum": form["words"]}


def _lengths(form: dict[str, Any], low: str, high: str) -> dict[str, int]:
    found = {low: form["length_min"] or None, high: form["length_max"]}
    return {key: size for key, size in found.items() if size is not None}
