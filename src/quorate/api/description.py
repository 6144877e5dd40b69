"""Describes the verbs, with their values, views and errors, as plain data (docs/spec/values.md).

OpenAPI, the page /docs, the GraphQL schema and the types of the SDKs are all made from this description.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from types import NoneType
from typing import Any

import msgspec

from quorate.api import error_codes
from quorate.api.body_formats import BODY, JobChanges, Parameters, is_value
from quorate.api.endpoints import VERBS, Verb
from quorate.model.codec import Value
from quorate.model.schema import Describer
from quorate.model.views import JobView

PLAIN_BODIES = {bytes: "bytes", str: "text", bool: "status"}


def whole_description(values: Iterable[type[Value]]) -> dict[str, Any]:
    """`values` are described also if no verb takes or gives them."""
    describer = Describer()
    for kind in (*values, error_codes.Problem):
        describer.form(kind)
    verbs = {verb.name: _verb(verb, describer) for verb in sorted(VERBS, key=lambda verb: (verb.path, verb.method))}
    errors = {row.title: {"status": row.status, "exit_code": row.exit_code} for row in error_codes.listing()}
    return describer.description() | {"verbs": verbs, "problems": errors}


@cache
def door_description() -> dict[str, Any]:
    return whole_description(())


@cache
def parameters_of(verb: Verb[Any, Any]) -> dict[str, Any]:
    """The form of each part of the path and of the query."""
    fields = msgspec.structs.fields(verb.takes) if issubclass(verb.takes, Parameters) else ()
    return {
        field.name: Describer().field(field) | {"in": "path" if f"{{{field.name}}}" in verb.path else "query"}
        for field in fields
        if field.name != BODY
    }


def _verb(verb: Verb[Any, Any], describer: Describer) -> dict[str, Any]:
    takes = verb.takes
    if issubclass(takes, Parameters):
        takes = bytes if BODY in takes.__struct_fields__ else NoneType
    return {
        "about": verb.summary,
        "method": verb.method,
        "path": verb.path,
        "status": verb.status,
        "scope": verb.scope.value,
        "role": verb.role,
        "parameters": parameters_of(verb),
        "takes": _body(takes, describer),
        "gives": _body(verb.gives, describer),
    }


def _body(kind: Any, describer: Describer) -> dict[str, Any] | None:
    if kind is NoneType:
        return None
    if kind in PLAIN_BODIES:
        return {"as": PLAIN_BODIES[kind]}
    if kind == JobChanges:
        return {"as": "events", "of": describer.form(JobView)}
    return {"as": "value" if is_value(kind) else "json", "of": describer.form(kind)}
