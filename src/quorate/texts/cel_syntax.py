"""Compiles CEL with `cel-expr-python`, and decodes the library's syntax tree.

The library provides the tree only as a serialized `cel.expr.ParsedExpr` protobuf, without classes for it. The field
numbers used here come from `syntax.proto` in the CEL specification.
"""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, Literal, NamedTuple

from quorate.texts.cel_values import NoAnswer, exact

DEPTH_MAX = 64
_TYPE_NAMES = ("bool", "bytes", "double", "int", "list", "map", "null_type", "string", "type", "uint")
_TIME_TYPES = {("google", "protobuf", "Timestamp"): "timestamp", ("google", "protobuf", "Duration"): "duration"}
FieldPath = tuple[str | int, ...]


class Term(NamedTuple):
    """A node of the syntax tree. `value` is a literal's value, or the name of a variable, function or loop. An `item`
    is a loop variable, and `a.b` is an `index` with the parts `a` and "b". A method's first part is its target. A
    loop's parts are its range and body, and a map's parts alternate between keys and values."""

    kind: Literal["literal", "variable", "item", "index", "has", "call", "list", "map", "loop"]
    value: Any = None
    parts: tuple[Term, ...] = ()

    def walk(self) -> Iterator[Term]:
        yield self
        for part in self.parts:
            yield from part.walk()

    def calls(self, *functions: str) -> bool:
        return self.kind == "call" and self.value in functions

    @property
    def path(self) -> FieldPath:
        """The variable and keys of a field access whose keys are all literals. It is empty for any other term."""
        if self.kind == "variable":
            return (self.value,)
        if self.kind in ("index", "has") and self.parts[1].kind == "literal" and (above := self.parts[0].path):
            return (*above, self.parts[1].value)
        return ()

    @property
    def words(self) -> str:
        """The term's name in error messages. It quotes only the expression, because the facts may be private."""
        if self.kind in ("variable", "item"):
            return str(self.value)
        if self.kind != "index":
            return repr(self.value) if type(self.value) in (int, str) and self.kind == "literal" else "a value"
        above, key = self.parts
        is_name = key.kind == "literal" and type(key.value) is str and key.value.isidentifier()
        return f"{above.words}.{key.value}" if is_name else f"{above.words}[{key.words}]"


@lru_cache(maxsize=1024)
def compiled(text: str, variables: tuple[str, ...]) -> Any:
    """Compile and type-check an expression with the library. Raises RuntimeError."""
    return _environment(variables).compile(text)


@lru_cache(maxsize=1024)
def parsed(text: str) -> Term:
    """Parse an expression that has no `map` call or nested loop, without type checks. Raises RuntimeError or
    NoAnswer."""
    wrapped = _environment(()).compile(text, disable_check=True).serialize()
    return _term(_fields(_fields(wrapped)[2][0])[2][0], "", 0)


@lru_cache(maxsize=64)
def _environment(variables: tuple[str, ...]) -> Any:
    from cel_expr_python import cel

    return cel.NewEnv(variables=dict.fromkeys(variables, cel.Type.DYN))


def _fields(message: bytes) -> dict[int, list[Any]]:
    from google.protobuf.empty_pb2 import Empty
    from google.protobuf.unknown_fields import UnknownFieldSet

    found = defaultdict(list)
    for field in UnknownFieldSet(Empty.FromString(message)):
        found[field.field_number].append(field.data)
    return found


def _term(message: bytes, item: str, depth: int) -> Term:
    def terms(messages: list[bytes]) -> tuple[Term, ...]:
        return tuple(_term(each, item, depth + 1) for each in messages)

    if depth > DEPTH_MAX:
        raise NoAnswer("is nested too deeply")
    number, (content,) = max(_fields(message).items())
    fields = _fields(content)
    match number:
        case 3:
            return Term("literal", _constant(fields))
        case 4:
            return _named(fields[1][0].decode(), item)
        case 5:
            key = Term("literal", fields[2][0].decode())
            term = Term("has" if fields[3] else "index", None, (*terms(fields[1]), key))
            return Term("literal", frozenset([_TIME_TYPES[term.path]])) if term.path in _TIME_TYPES else term
        case 6:
            return _call(fields[2][0].decode().strip("._@"), terms(fields[1] + fields[3]))
        case 7:
            return Term("list", None, terms(fields[1]))
        case 8 if not fields[1]:
            return Term("map", None, terms([part for entry in map(_fields, fields[2]) for part in entry[3] + entry[4]]))
        case 9:
            items, start = terms(fields[2] + fields[4])
            return _loop(items, start, _term(fields[6][0], fields[1][0].decode(), depth))
    raise NoAnswer("makes a protobuf message; write its plain value")


def _constant(fields: dict[int, list[Any]]) -> Any:
    ((number, (data,)),) = fields.items()
    match number:
        case 1:
            return None
        case 2:
            return bool(data)
        case 3:
            return struct.unpack("<q", struct.pack("<Q", data))[0]
        case 5:
            return exact(struct.unpack("<d", struct.pack("<Q", data))[0])
        case 6:
            return data.decode()
    return data


def _named(name: str, item: str) -> Term:
    if name == item:
        return Term("item", name)
    name = name.removeprefix(".")
    return Term("literal", frozenset([name])) if name in _TYPE_NAMES else Term("variable", name)


def _call(function: str, parts: tuple[Term, ...]) -> Term:
    if function == "dyn" and len(parts) == 1:
        return parts[0]
    return Term("index", None, parts) if function == "[_]" else Term("call", function, parts)


def _loop(items: Term, start: Term, step: Term) -> Term:
    """Recover a loop's kind from the initial value and step of the fold to which the parser expanded it."""
    if step.calls("&&", "||"):
        return Term("loop", "all" if start.value else "exists", (items, step.parts[1]))
    return Term("loop", "filter" if start.kind == "list" else "exists_one", (items, step.parts[0]))
