"""Evaluates a CEL syntax tree under edition 2 (docs/spec/clauses.md): field access, logic, equality and loops. The
library's own evaluator lacks exact numbers, a defined order of map keys, and cost metering."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorate.texts.cel_functions import applied
from quorate.texts.cel_syntax import Term
from quorate.texts.cel_values import NUMBERS, Abort, BoolKey, Meter, NoAnswer, kind_of

_CAUGHT_ERROR_COST = 40
"""The cost charged for formatting and raising an error that is then caught."""


def evaluated(term: Term, facts: Mapping[str, Any]) -> Any:
    """Evaluate `term` on the variables in `facts`, which `plain_facts` has converted. Raises NoAnswer or Abort."""
    return _Evaluation(facts).value(term)


class _Evaluation(Meter):
    def __init__(self, facts: Mapping[str, Any]) -> None:
        super().__init__()
        self._facts = facts
        self._item: Any = None

    def value(self, term: Term) -> Any:
        self.charge(1)
        kind, value, parts = term
        match kind:
            case "literal":
                return self.number(value) if type(value) in NUMBERS else value
            case "item":
                return self.read(self._item)
            case "index":
                return self._index(term, self.value(parts[0]), self.value(parts[1]))
            case "call":
                return self._call(term)
            case "variable" if value in self._facts:
                return self.read(self._facts[value])
            case "has" if type(found := self.value(parts[0])) is dict:
                return parts[1].value in found
            case "has":
                raise NoAnswer(f"{parts[0].words} has no fields")
            case "list":
                return [self.value(part) for part in parts]
            case "map":
                return self._map(parts)
            case "loop":
                return self._loop(value, *parts)
        raise NoAnswer(f"{value} is not known")

    def _index(self, term: Term, within: Any, key: Any) -> Any:
        if type(within) is dict and (key := self._key(key)) in within:
            return self.read(within[key])
        if type(within) is list and type(key) is int and 0 <= key < len(within):
            return self.read(within[key])
        if type(within) is list and type(key) not in (int, str):
            raise NoAnswer(f"the index of {term.parts[0].words} is no whole number; int(...) makes one")
        raise NoAnswer(f"{term.words} is missing")

    def _key(self, value: Any) -> Any:
        if type(value) is str:
            self.charge(len(value) // 256)
        elif type(value) not in (bool, *NUMBERS):
            raise NoAnswer(f"a {kind_of(value)} is no key")
        return BoolKey(value) if type(value) is bool else value

    def _map(self, parts: tuple[Term, ...]) -> dict[Any, Any]:
        values = [self.value(part) for part in parts]
        found = dict(zip(map(self._key, values[::2]), values[1::2], strict=True))
        if 2 * len(found) != len(values):
            raise NoAnswer("a map has a key twice")
        return found

    def _items(self, values: Any, term: Term) -> list[Any]:
        """Return the items of a list, or the keys of a map in ascending order."""
        if type(values) is list:
            return values
        if type(values) is not dict:
            raise NoAnswer(f"{term.words} is no list and no map")
        self.charge(3 * len(values))
        return sorted(values, key=lambda key: (kind_of(key), key))

    def _call(self, call: Term) -> Any:
        _, name, parts = call
        if name in ("&&", "||"):
            decisive = name == "||"
            first = self._attempt(parts[0])
            return first if first is decisive else _joined([first, self._attempt(parts[1])], decisive)
        if name == "!":
            return not self._truth(parts[0])
        if name == "?_:":
            return self.value(parts[1] if self._truth(parts[0]) else parts[2])
        values = [self.value(part) for part in parts]
        if name in ("==", "!="):
            return self._equal(values[0], values[1], parts) is (name == "==")
        return self._is_in(values[0], values[1], parts) if name == "in" else applied(call, values, self)

    def _truth(self, term: Term) -> bool:
        if type(value := self.value(term)) is not bool:
            raise NoAnswer(f"{term.words} is no yes or no")
        return value

    def _attempt(self, term: Term) -> bool | str:
        """Return the term's truth value, or its error message, which is ignored if another operand decides."""
        try:
            return self._truth(term)
        except NoAnswer as error:
            self.charge(_CAUGHT_ERROR_COST + len(str(error)) // 2)
            return str(error)

    def _loop(self, name: str, source: Term, body: Term) -> Any:
        """Evaluate a loop without short-circuiting, so that a string among numbers is detected at any position."""
        items, answers = self._items(self.value(source), source), []
        for item in items:
            self._item = item
            try:
                answers.append(self._attempt(body) if name in ("all", "exists") else self._truth(body))
            except Abort as error:
                raise Abort(f"in the loop over {source.words}, {error}") from None
        if name == "filter":
            return [item for item, answer in zip(items, answers, strict=True) if answer]
        return answers.count(True) == 1 if name == "exists_one" else _joined(answers, name == "exists")

    def _equal(self, left: Any, right: Any, sides: tuple[Term, ...]) -> bool:
        """Return whether two values are equal. Plain CEL finds `"0" != 0` true; here, comparing a number with another
        type raises Abort, unless the other value is a literal, as in `!= null`."""
        self.charge(1)
        if (type(left) in NUMBERS) != (type(right) in NUMBERS):
            other = sides[1 if type(left) in NUMBERS else 0]
            if not self._is_literal(other):
                raise Abort(f"{other.words} is no number, or holds what is none")
        if type(left) is not type(right):
            return False
        if type(left) is dict:
            keys = self._items(left, sides[0])
            if len(left) != len(right) or not all(self._key(self.read(key)) in right for key in keys):
                return False
            left, right = [left[key] for key in keys], [right[key] for key in keys]
        if type(left) is list:
            pairs = zip(map(self.read, left), map(self.read, right), strict=True)
            return len(left) == len(right) and False not in [self._equal(*pair, sides) for pair in pairs]
        if type(left) in (str, bytes):
            self.charge(len(left) // 256)
        return bool(left & right if type(left) is frozenset else left == right)

    def _is_in(self, value: Any, within: Any, sides: tuple[Term, ...]) -> bool:
        if type(within) is dict and type(value) is str and sides[1].kind in ("variable", "item", "index"):
            return self._key(value) in within
        items = [self.read(item) for item in self._items(within, sides[1])]
        if self._is_literal(sides[1]):  # a literal list such as [0, "none"] mixes types on purpose
            items = [item for item in items if kind_of(item) == kind_of(value)] or items
        return True in [self._equal(value, item, sides) for item in items]

    def _is_literal(self, term: Term) -> bool:
        """Return whether the term consists only of literals."""
        self.charge(1)
        return term.kind == "literal" or (term.kind in ("list", "map") and all(map(self._is_literal, term.parts)))


def _joined(answers: list[bool | str], decisive: bool) -> bool:
    if decisive in answers:
        return decisive
    for answer in answers:
        if isinstance(answer, str):
            raise NoAnswer(answer)
    return not decisive
