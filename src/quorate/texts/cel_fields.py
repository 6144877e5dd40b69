"""Finds the fields that a condition takes for numbers. A broken reading is then refused also where `||` or `&&` would
have passed over it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from quorate.texts.cel_functions import ARITHMETIC, ORDERS
from quorate.texts.cel_syntax import FieldPath, Term
from quorate.texts.cel_values import NUMBERS


class NumberField(NamedTuple):
    path: FieldPath
    words: str
    may_lack: bool

    def flaw(self, facts: Mapping[str, Any]) -> str:
        """Empty if the field is in order."""
        value: Any = facts
        for key in self.path:
            keys = range(len(value)) if isinstance(value, list) and type(key) is int else ()
            if key not in (value if isinstance(value, Mapping) else keys):
                return "" if self.may_lack else f"{self.words} is missing"
            value = value[key]
        return "" if type(value) in (int, float) else f"{self.words} is no number"


def number_fields(tree: Term) -> tuple[NumberField, ...]:
    """A field may lack if the text asks whether it is there. It is left out if the text asks what it is."""
    terms = list(tree.walk())
    any_kind = {path for term in terms for path in _asked_for_kind(term)}
    optional = any_kind | {_asked_for_presence(term) for term in terms}
    fields = {part.path: part.words for term in terms for part in _taken_for_numbers(term) if part.kind != "has"}
    return tuple(
        NumberField(path, words, any(path[: length + 1] in optional for length in range(len(path))))
        for path, words in fields.items()
        if path and path not in any_kind
    )


def _is_number(term: Term) -> bool:
    if term.kind != "call":
        return term.kind == "literal" and type(term.value) in NUMBERS
    if term.calls("+", "-"):
        return any(map(_is_number, term.parts))
    return term.calls("*", "/", "%", "int", "uint", "double", "size") or term.value.startswith("get")


def _taken_for_numbers(term: Term) -> Iterator[Term]:
    if term.calls("*", "/", "%") or (term.calls("==", "!=", *ORDERS, *ARITHMETIC) and any(map(_is_number, term.parts))):
        for part in term.parts:
            yield from _summands(part)
    elif (listed := _listed(term)) and all(map(_is_number, listed)):
        yield from _summands(term.parts[0])


def _summands(term: Term) -> list[Term]:
    return [each for part in term.parts for each in _summands(part)] if term.calls("+", "-") else [term]


def _listed(term: Term) -> tuple[Term, ...]:
    return term.parts[1].parts if term.calls("in") and term.parts[1].kind == "list" else ()


def _asked_for_kind(term: Term) -> list[FieldPath]:
    others = term.parts if term.calls("==", "!=") else _listed(term)
    if term.calls("type") or any(one.kind in ("literal", "list", "map") and not _is_number(one) for one in others):
        return [part.path for part in term.parts]
    return []


def _asked_for_presence(term: Term) -> FieldPath:
    if term.calls("in"):
        return Term("has", None, term.parts[::-1]).path
    if term.calls("size"):
        return term.parts[0].path
    return term.path if term.kind == "has" else ()
