"""Describes the API as plain data (docs/spec/values.md), from which OpenAPI, /docs, GraphQL and SDK types are built.
`verbs` are the endpoints. `takes` is the type of a request, and `gives` that of its response."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from types import NoneType
from typing import Any

import msgspec

from quorate.api import error_codes
from quorate.api.endpoints import Endpoint
from quorate.api.http_forms import BODY, JobChanges, Parameters, is_value
from quorate.api.products import ENDPOINTS
from quorate.model.responses.views import JobView
from quorate.model.serialization.codec import Value
from quorate.model.serialization.schema import Describer

PLAIN_BODIES = {bytes: "bytes", str: "text", bool: "status"}


def whole_description(values: Iterable[type[Value]]) -> dict[str, Any]:
    """Return the description of the API, including the types in `values` even if no endpoint uses them."""
    describer = Describer()
    for kind in (*values, error_codes.Problem):
        describer.form(kind)
    endpoints = {
        endpoint.name: _endpoint(endpoint, describer)
        for endpoint in sorted(ENDPOINTS, key=lambda endpoint: (endpoint.path, endpoint.method))
    }
    errors = {row.title: {"status": row.status, "exit_code": row.exit_code} for row in error_codes.listing()}
    return describer.description() | {"verbs": endpoints, "problems": errors}


@cache
def api_description() -> dict[str, Any]:
    return whole_description(())


@cache
def parameters_of(endpoint: Endpoint[Any, Any]) -> dict[str, Any]:
    """Return the description of each path and query parameter of an endpoint."""
    fields = msgspec.structs.fields(endpoint.takes) if issubclass(endpoint.takes, Parameters) else ()
    return {
        field.name: Describer().field(field) | {"in": "path" if f"{{{field.name}}}" in endpoint.path else "query"}
        for field in fields
        if field.name != BODY
    }


def _endpoint(endpoint: Endpoint[Any, Any], describer: Describer) -> dict[str, Any]:
    takes = endpoint.takes
    if issubclass(takes, Parameters):
        takes = bytes if BODY in takes.__struct_fields__ else NoneType
    return {
        "about": endpoint.summary,
        "method": endpoint.method,
        "path": endpoint.path,
        "status": endpoint.status,
        "scope": endpoint.scope.value,
        "role": endpoint.role.name,
        "parameters": parameters_of(endpoint),
        "takes": _body(takes, describer),
        "gives": _body(endpoint.gives, describer),
    }


def _body(kind: Any, describer: Describer) -> dict[str, Any] | None:
    if kind is NoneType:
        return None
    if kind in PLAIN_BODIES:
        return {"as": PLAIN_BODIES[kind]}
    if kind == JobChanges:
        return {"as": "events", "of": describer.form(JobView)}
    return {"as": "value" if is_value(kind) else "json", "of": describer.form(kind)}
