"""Parses the path and query parameters of an endpoint, and validates them against its description."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from quorate.api.description import parameters_of
from quorate.api.endpoints import Endpoint
from quorate.errors import InvalidField
from quorate.model.serialization.json_form import DECIMAL

FIX = "see /docs for the parameters"


def read_parameters(endpoint: Endpoint[Any, Any], texts: Iterable[tuple[str, str]]) -> dict[str, Any]:
    """Parse (name, text) pairs. Raises InvalidField, even for an unknown name, so a misspelt filter is not ignored."""
    forms, found = parameters_of(endpoint), {}
    for name, text in texts:
        if name not in forms:
            known = ", ".join(name for name, form in forms.items() if form["in"] == "query") or "none"
            raise InvalidField(
                f"{name[:40]!a} is not a parameter of this endpoint", field="query", limit=known, fix=FIX
            )
        if name in found:
            raise InvalidField(f"the parameter {name} was given twice", field=name, limit="once", fix=FIX)
        found[name] = _read(name, forms[name], text)
    for name, form in forms.items():
        if name not in found and "default" not in form:
            raise InvalidField(f"the required parameter {name} is missing", field=name, fix=FIX)
    return found


def _read(name: str, form: dict[str, Any], text: str) -> Any:
    match form["form"]:
        case "optional":
            return _read(name, form["of"], text)
        case "integer":
            if DECIMAL.fullmatch(text) and int(form["least"]) <= int(text) <= int(form["most"]):
                return int(text)
            limit = f"{form['least']} to {form['most']}"
            raise InvalidField(
                f"{text[:24]!a} is not a valid value for the parameter {name}",
                field=name,
                limit=limit,
                fix="choose an integer in this range",
            )
        case "boolean":
            return _read(name, {"form": "word", "words": ("false", "true")}, text.lower()) == "true"
        case "word":
            fits, limit = text in form["words"], ", ".join(form["words"])
        case _ if not form["length_min"] <= len(text) <= (form["length_max"] or len(text)):
            fits, limit = False, f"{form['length_min']} to {form['length_max'] or 'any number of'} characters"
        case _:
            limit = form.get("pattern", "")
            fits = not limit or re.fullmatch(limit, text) is not None
    if not fits and text != form.get("default"):
        raise InvalidField(
            f"{text[:24]!a} is not a valid value for the parameter {name}",
            field=name,
            limit=limit,
            fix=f"correct the value. {form.get('about', '')}".strip(),
        )
    return text
