"""Generates the GraphQL schema text from the API description, with the same names and types as the REST API's JSON.

A read-only endpoint is a query, a stream is a subscription, and every other endpoint is a mutation. Endpoints that
carry raw bytes are available only through REST. The description calls endpoints `verbs`, and a type tag `noun`.
"""

from __future__ import annotations

import json
from typing import Any

from quorate.access.caller import Scope
from quorate.api.description import api_description
from quorate.model.serialization.json_form import is_wide

INPUT = "input"  # the name of the argument that holds an endpoint's request body
INT_MAX = 2**31 - 1
SCALARS = {
    "Hex": "Bytes in lower-case hexadecimal.",
    "Int64": "An integer that may exceed 2^53, as a decimal string.",
    "Int53": "An integer that may exceed 32 bits, as a number.",
    "Json": "A map or a tuple, as in the JSON of the REST API.",
}
PLAIN = {"boolean": "Boolean", "bytes": "Hex", "text": "String", "word": "String", "table": "Json", "tuple": "Json"}


def root_of(endpoint: dict[str, Any]) -> str | None:
    """Return the root type with this endpoint, or None if it is REST-only. `takes` and `gives` describe its bodies."""
    bodies = {body["as"] for body in (endpoint["takes"], endpoint["gives"]) if body}
    if "bytes" in bodies:
        return None
    if "events" in bodies:
        return "Subscription"
    return "Query" if endpoint["method"] in ("GET", "HEAD") or endpoint["scope"] == Scope.JOBS_READ else "Mutation"


def schema_text() -> str:
    described = api_description()
    writer = _Writer(described["types"] | described["views"])
    parts = [f"{json.dumps(about)}\nscalar {name}\n" for name, about in SCALARS.items()]
    for root in ("Query", "Mutation", "Subscription"):
        fields = [
            writer.endpoint(name, endpoint)
            for name, endpoint in described["verbs"].items()
            if root_of(endpoint) == root
        ]
        parts.append(f"type {root} {{\n{''.join(fields)}}}\n")
    return "\n".join([*parts, *(text for _, text in sorted(writer.met.items()))])


class _Writer:
    """Converts endpoints to GraphQL fields, and collects in `met` the definitions of the types that they refer to."""

    def __init__(self, types: dict[str, Any]) -> None:
        self._types = types
        self.met: dict[str, str] = {}

    def endpoint(self, name: str, endpoint: dict[str, Any]) -> str:
        forms = endpoint["parameters"] | ({INPUT: endpoint["takes"]["of"]} if endpoint["takes"] else {})
        arguments = ", ".join(self._field(key, form, is_input=True) for key, form in forms.items())
        gives = endpoint["gives"] or {"as": "status"}
        form = gives.get("of") or {"form": "text" if gives["as"] == "text" else "boolean"}
        about = json.dumps(f"{endpoint['about']} {Scope(endpoint['scope']).sentence}")
        # The field is nullable, so that a failing endpoint does not discard the other results of the query.
        return f"  {about}\n  {name}{arguments and f'({arguments})'}: {self._type(form, False).rstrip('!')}\n"

    def _field(self, name: str, form: dict[str, Any], is_input: bool) -> str:
        kind = self._type(form, is_input)
        if is_input and form["form"] == "optional":
            return f"{name}: {kind} = null"
        return f"{name}: {kind.rstrip('!') if is_input and 'default' in form else kind}"

    def _type(self, form: dict[str, Any], is_input: bool) -> str:
        match form["form"]:
            case "optional":
                return self._type(form["of"], is_input).rstrip("!")
            case "list":
                return f"[{self._type(form['of'], is_input)}]!"
            case "integer":
                minimum, maximum = int(form["least"]), int(form["most"])
                return (
                    "Int64!" if is_wide(minimum, maximum) else "Int!" if max(-minimum, maximum) <= INT_MAX else "Int53!"
                )
            case "map":
                name = form["type"] + ("Input" if is_input else "")
                entry = self._types[form["type"]]
                if name not in self.met:
                    fields = ["type: String" if is_input else "type: String!"] if "noun" in entry else []
                    fields += [self._field(key, inner, is_input) for key, inner in entry["fields"].items()]
                    first = f"{json.dumps(entry['about'])}\n{'input' if is_input else 'type'} {name} {{"
                    self.met[name] = "\n  ".join([first, *fields]) + "\n}\n"
                return f"{name}!"
        return f"{PLAIN[form['form']]}!"
