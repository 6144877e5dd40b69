"""The HTTP API as lines, from its OpenAPI document and its GraphQL schema."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

SCHEMAS = "#/components/schemas/"


def lines(document: dict[str, Any], *, unfolded: int = 0) -> Iterator[str]:
    """A named type is listed once, under its name, which the SDKs export. Release 0.1.0 wrote its types out at each
    route. To compare with it, types are `unfolded` there too, so many names deep."""
    schemas = document.get("components", {}).get("schemas", {})
    sent: set[str] = set()
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield from _operation(f"route {method.upper()} {path}", operation, schemas, unfolded)
            _gather(operation.get("requestBody", {}), schemas, sent)
    for name, schema in schemas.items():
        yield from _fields(f"type {name} ", schema, schemas, 0, is_sent=name in sent)


def _operation(route: str, operation: dict[str, Any], schemas: dict[str, Any], unfolded: int) -> Iterator[str]:
    yield route
    parameters = [one for one in operation.get("parameters", []) if one["in"] != "path"]
    for one in parameters:
        yield from _fields(f"{route} takes {one['in']} {one['name']}", one["schema"], schemas, 0, is_sent=True)
    needed = [one["name"] for one in parameters if one.get("required")] + ["body"] * ("requestBody" in operation)
    yield f"{route} needs [{' '.join(needed)}]"
    yield from (f"{route} has scope {scope}" for way in operation.get("security", []) for scope in way["bearer"])
    bodies = [("takes", operation.get("requestBody", {}))]
    for status, answer in operation["responses"].items():
        if status.startswith("2"):
            yield f"{route} answers {status}"
            bodies.append(("gives", answer))
    for verb, body in bodies:
        for media, form in body.get("content", {}).items():
            yield f"{route} {verb} {media}"
            if schema := form.get("x-event-data") or (media == "application/json" and form["schema"]):
                yield from _fields(f"{route} {verb} ", schema, schemas, unfolded, is_sent=verb == "takes")


def _gather(part: Any, schemas: dict[str, Any], names: set[str]) -> None:
    """Adds the names of all types that `part` holds."""
    for name in set(re.findall(rf"{SCHEMAS}(\w+)", str(part))) - names:
        names.add(name)
        _gather(schemas[name], schemas, names)


def _fields(at: str, schema: dict[str, Any], schemas: dict[str, Any], unfolded: int, *, is_sent: bool) -> Iterator[str]:
    """Only what a program sends can need too much."""
    yield f"{at}: {_kind(schema)}"
    if "$ref" in schema and unfolded:
        yield from _fields(at, schemas[_kind(schema)], schemas, unfolded - 1, is_sent=is_sent)
    yield from (f"{at} knows {word}" for word in schema.get("enum", ()))
    if is_sent and "properties" in schema:
        yield f"{at.rstrip()} needs [{' '.join(schema.get('required', ()))}]"
    inner = {f".{name}": field for name, field in schema.get("properties", {}).items()}
    inner |= {f"[{place}]": item for place, item in enumerate(schema.get("prefixItems", ()))}
    inner |= {"[]": schema.get("items"), ".*": schema.get("additionalProperties")}
    inner |= {"?": next((one for one in schema.get("anyOf", ()) if one.get("type") != "null"), None)}
    for step, part in inner.items():
        if isinstance(part, dict):
            yield from _fields(at + step, part, schemas, unfolded, is_sent=is_sent)


def _kind(schema: dict[str, Any]) -> str:
    if "$ref" in schema:
        return str(schema["$ref"].removeprefix(SCHEMAS))
    return "optional" if "anyOf" in schema else str(schema.get("type", "any"))


def graphql_lines(text: str) -> Iterator[str]:
    """The fields of each type with their arguments, from the schema as it is printed: one field on a line."""
    text = re.sub(r'(?s)""".*?"""|"[^"\n]*"', "", text)
    for name, body in re.findall(r"(?ms)^(?:type|input|enum) (\w+) \{$(.*?)^\}", text):
        for field, arguments, kind in re.findall(r"(?m)^  (\w+)(?:\(([^)]*)\))?(?:: (\S+))?", body):
            yield f"graphql {name}.{field}: {kind or 'word'}"
            given = re.findall(r"(\w+): ([\w\[\]!]+)( =)?", arguments)
            yield from (f"graphql {name}.{field} takes {one}: {of.removesuffix('!')}" for one, of, _ in given)
            needed = [one for one, of, default in given if of.endswith("!") and not default]
            yield from [f"graphql {name}.{field} needs [{' '.join(needed)}]"] if name == "Query" else []
