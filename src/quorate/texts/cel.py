"""Conditions and amounts in CEL, through `cel-expr-python`.

A signed text selects an edition with the key `conditions`. The library evaluates edition 1, the default.
`cel_evaluator.py` evaluates edition 2 on the library's syntax tree. The results of an edition never change.

The library returns an error as a string value, which is truthy in Python. So only a result of the type BOOL counts as
true or false here. Everything else becomes a `Fault`, which raises if it is used as a boolean.

The library limits nesting and iterations, but not memory. An expression can grow a value exponentially only by
repeatedly binding it to a variable, so `map`, nested loops and `+` inside loops are refused. The library does not limit
time either. One long `matches` pattern takes minutes, so patterns must be few, short and outside loops.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from functools import cached_property
from typing import Any, Final, Literal, NamedTuple, NoReturn

from quorate.errors import BadText
from quorate.texts.cel_evaluator import evaluated
from quorate.texts.cel_functions import ARITHMETIC, ORDERS, applied, pattern_cost, zone_offset
from quorate.texts.cel_syntax import FieldPath, Term, compiled, parsed
from quorate.texts.cel_values import NUMBERS, Abort, Meter, NoAnswer, exact, fits_64_bits, kind_of, spelled_number
from quorate.texts.strict_parsers import require_plain

Edition = Literal[1, 2]
NEWEST_EDITION: Final = 2
CHARS_MAX = 2000
SUMS_MAX = 16  # the most + operators in an expression
PATTERNS_MAX, PATTERN_CHARS_MAX = 4, 64
_TRIED_PATTERN_COST_MAX = 5000
_LOOPS = frozenset(("all", "exists", "exists_one", "filter"))
_TOKEN = re.compile(
    r"""//[^\n]*|[bB]?[rR](?:'{3}.*?'{3}|"{3}.*?"{3}|'[^'\n]*'|"[^"\n]*")"""
    r"""|[bB]?(?:'{3}(?:\\.|[^\\])*?'{3}|"{3}(?:\\.|[^\\])*?"{3}|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*")"""
    r"|`(?=[\w./ -]*//)[\w./ -]*+`"  # no comment begins inside a quoted field name
    r"|\w+|[<>=!]=|&&|\|\||\S",
    re.DOTALL,
)
_NUMBER_OR_TOKEN = re.compile(
    rf"(?P<number>0[xX]\w+|\d+[uU]|(?P<decimal>(?:\d*\.)?\d+(?:[eE][+-]?\d+)?))|`[^`]*`|{_TOKEN.pattern}", re.DOTALL
)
Facts = Mapping[str, Any]  # the values of an expression's variables, by name


@dataclass(frozen=True)
class Fault:
    """The result of an evaluation that failed. It is neither true nor false."""

    reason: str

    def __bool__(self) -> NoReturn:
        raise TypeError("a fault is neither true nor false: compare the answer with `is True`")


class Expression:
    """A compiled CEL expression that may use the given `variables`. Invalid text raises BadText for `field`. `tree` is
    the syntax tree in edition 2, and None in edition 1."""

    result = "DYN"
    result_words = ""

    def __init__(self, text: str, variables: Sequence[str], field: str, edition: Edition = 1) -> None:
        self.text = text
        self.variables = tuple(variables)
        _require_bounded(text, field)
        try:
            self.tree = None if edition == 1 else parsed(text)
            self._program = compiled(_with_one_number_type(text) if self.tree else text, self.variables)
            if self.tree:
                _check_literals(text, self.tree)
        except (NoAnswer, Abort) as error:
            reason, _, fix = str(error).rpartition("; ")
            raise BadText((reason or fix)[:200], field=field, fix=fix if reason else "") from None
        except RuntimeError as error:
            raise BadText(_reason(error), field=field, fix=f"write CEL over {', '.join(variables)}") from None
        given = self._program.return_type().name()
        if self.result != "DYN" and given not in (self.result, "DYN"):
            raise BadText(f"the expression must give a {self.result_words}, but it gives {given.lower()}", field=field)
        if self.tree and self.tree.kind == "literal" and isinstance(constant := self.value({}), Fault):
            raise BadText(constant.reason, field=field)

    def calls(self, *functions: str) -> bool:
        return self.tree is not None and any(term.calls(*functions) for term in self.tree.walk())

    @cached_property
    def number_fields(self) -> tuple[NumberField, ...]:
        return number_fields(self.tree) if self.tree else ()

    def value(self, facts: Facts, *, is_plain: bool = False) -> Any:
        """Return the result, or a Fault. Pass `is_plain` to skip converting facts that came from `plain_facts`."""
        try:
            facts = facts if is_plain else plain_facts(facts)
            if self.tree:
                return self._result(evaluated(self.tree, facts))
            found = self._program.eval(data=facts)
            given = found.type().name()
            if given in ("ERROR", "UNKNOWN"):
                return Fault(_reason(found.plain_value()))
            if self.result not in ("DYN", given):
                return Fault(f"the result is no {self.result_words}: it is {given.lower()}")
            return found.plain_value()
        except (NoAnswer, Abort) as error:
            return Fault(str(error)[:200])
        except (RuntimeError, ValueError, TypeError, OverflowError) as error:
            return Fault(_reason(error))

    def _result(self, value: Any) -> Any:
        """Check the type of an edition 2 result. A fraction is truncated if the expression multiplies or divides, as
        for a share of an amount. Otherwise it is an error, because the source may have used another unit."""
        if type(value) is Fraction and self.result != "BOOL":
            if not self.calls("*", "/"):
                return Fault("the result is no whole number; int(...) drops its fraction")
            value = int(value)
        if self.result not in ("DYN", type(value).__name__.upper()):
            return Fault(f"the result is no {self.result_words}: it is {kind_of(value)}")
        return Fault("the result has more than 64 bits") if type(value) is int and not fits_64_bits(value) else value


class Condition(Expression):
    result = "BOOL"
    result_words = "yes or no"

    def answer(self, facts: Facts, *, is_plain: bool = False) -> bool | Fault:
        found: bool | Fault = self.value(facts, is_plain=is_plain)
        return found


class WholeNumber(Expression):
    result = "INT"
    result_words = "whole number"

    def number(self, facts: Facts) -> int | Fault:
        found: int | Fault = self.value(facts)
        return found


class ConditionList:
    """Evaluates many edition 1 conditions in one library call, which is eight times as fast. An error in any condition
    fails that call, and the conditions are then evaluated one by one."""

    def __init__(self, conditions: Sequence[Condition]) -> None:
        self._conditions = tuple(conditions)
        self._program = _joint_program("[" + ",".join(f"({each.text}\n)" for each in conditions) + "]", conditions)

    def answers(self, facts: Facts, *, is_plain: bool = False) -> Sequence[bool | Fault]:
        try:
            found = self._program and self._program.eval(data=facts if is_plain else plain_facts(facts)).plain_value()
        except (RuntimeError, ValueError, TypeError, OverflowError):
            found = None
        if type(found) is list and set(map(type, found)) <= {bool}:
            return found
        return [each.answer(facts, is_plain=is_plain) for each in self._conditions]


class FirstYes:
    """Finds the first true condition, and skips the rest. If none before the index `all_from` is true, all from that
    index on are evaluated, so that an error in any of them is detected."""

    def __init__(self, conditions: Sequence[Condition], all_from: int) -> None:
        texts = [f"({each.text}\n)" for each in conditions]
        chain = "".join(f"{text} ? {place + 1} : " for place, text in enumerate(texts[:all_from]))
        bits = "".join(f" - ({text} ? {1 << place} : 0)" for place, text in enumerate(texts[all_from:]))
        self._all_from = all_from
        self._conditions = tuple(conditions)
        self._program = _joint_program(f"{chain}0{bits}", conditions)

    def place(self, facts: Facts) -> int | None:
        """Return the first true condition's index, -1 if none, or None on an error. `facts` is from `plain_facts`."""
        if self._program is None:
            return self._place_one_by_one(facts)
        try:
            found = self._program.eval(data=facts).plain_value()
        except (RuntimeError, ValueError, TypeError, OverflowError):
            return None
        if type(found) is not int:
            return None
        return found - 1 if found >= 0 else self._all_from + (found & -found).bit_length() - 1

    def _place_one_by_one(self, facts: Facts) -> int | None:
        answers = []
        for place, condition in enumerate(self._conditions):
            answers.append(answer := condition.answer(facts, is_plain=True))
            if isinstance(answer, Fault):
                return None
            if answer and place < self._all_from:
                break
        return answers.index(True) if True in answers else -1


def _joint_program(text: str, conditions: Sequence[Condition]) -> Any:
    """Compile `text`, which combines `conditions`. Return None for edition 2, or if it is nested too deeply."""
    if any(each.tree for each in conditions):
        return None
    try:
        return compiled(text, tuple(sorted({name for each in conditions for name in each.variables})))
    except RuntimeError:
        return None


def plain_facts(facts: Facts) -> dict[str, Any]:
    """Validate the facts, and convert them to the dicts and lists that the library needs. Raises ValueError for NaN,
    NUL and huge integers, and RecursionError for deeply nested values."""
    require_plain(facts)
    return {name: _plain(value) for name, value in facts.items()}


def tokens_of(text: str) -> list[str]:
    """Return the tokens of an expression, without its comments."""
    return [token for token in _TOKEN.findall(text) if not token.startswith("//")]


def _plain(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _plain(each) for key, each in value.items()}
    return [_plain(each) for each in value] if isinstance(value, list | tuple) else value


def _with_one_number_type(text: str) -> str:
    """Turn all numbers into ints, keeping columns, so that the library's type check accepts `size(a) / 2 > 0.5`."""

    def as_int(found: re.Match[str]) -> str:
        token = found[0]
        if found["number"] and not token.isdigit():
            return "0" * len(token)
        return "int".ljust(len(token)) if token in ("double", "uint") else token

    return _NUMBER_OR_TOKEN.sub(as_int, text)


def _check_literals(text: str, tree: Term) -> None:
    """Raise NoAnswer or Abort for a literal that would fail or lose precision, whatever the facts are."""
    for found in _NUMBER_OR_TOKEN.finditer(text):
        if found["decimal"] and not found[0].isdigit():
            meant = spelled_number(found[0])
            if type(meant) is int and meant != exact(float(meant)):
                raise NoAnswer(f"{found[0][:40]} would lose its last digits; write {meant}")
    meter = Meter()
    for call in (term for term in tree.walk() if term.kind == "call" and term.parts[-1].kind == "literal"):
        last = call.parts[-1].value
        if call.value.startswith("get") and len(call.parts) == 2:
            zone_offset(last)
        elif call.calls("timestamp", "duration"):
            try:
                applied(call, [last], meter)
            except NoAnswer as error:
                raise NoAnswer(f'{error}; write it like timestamp("2030-06-01T06:00:00Z") or duration("48h")') from None
        elif call.calls("matches"):
            _require_pattern(call, last, meter)


def _require_pattern(call: Term, pattern: str, meter: Meter) -> None:
    """Charge for a pattern and check its syntax. The check skips costly patterns, so that parsing stays fast."""
    meter.charge(cost := pattern_cost(pattern, 0))
    try:
        if cost <= _TRIED_PATTERN_COST_MAX:
            applied(call, ["", pattern], Meter())
    except NoAnswer:
        raise NoAnswer(f"{pattern!r} is no pattern; write it in the syntax of RE2") from None


def _require_bounded(text: str, field: str) -> None:
    fix = "let a step compute it"
    if len(text) > CHARS_MAX:
        raise BadText(
            f"the expression has {len(text):,} characters, which is too long",
            field=field,
            limit=f"{CHARS_MAX:,} characters",
            fix=fix,
        )
    if re.search("[\0\r\ud800-\udfff]", text):
        raise BadText("the expression contains NUL, a carriage return or an unpaired surrogate", field=field)
    tokens, in_loop = tokens_of(text), [False]
    if tokens.count("+") > SUMS_MAX:
        raise BadText(
            "the CEL expression has too many sums (uses of the + operator)",
            field=field,
            limit=f"{SUMS_MAX} of +",
            fix=fix,
        )
    for before, token in zip(["", *tokens], tokens, strict=False):
        if token == "(" and before == "map":
            raise BadText(
                "the expression uses map, which is not supported",
                field=field,
                limit="all, exists, exists_one and filter",
                fix=fix,
            )
        opens_loop = token == "(" and before in _LOOPS
        if in_loop[-1] and (opens_loop or token == "+"):
            raise BadText("the expression has a loop or a + inside a loop, which is not allowed", field=field, fix=fix)
        if in_loop[-1] and (before, token) == ("matches", "("):
            raise BadText("the expression uses matches inside a loop, which is not allowed", field=field, fix=fix)
        if token == "(":
            in_loop.append(in_loop[-1] or opens_loop)
        elif token == ")" and len(in_loop) > 1:
            in_loop.pop()
    _require_short_patterns(tokens, field)


def _require_short_patterns(tokens: list[str], field: str) -> None:
    """Allow only a few short literal patterns. A pattern from the facts would let a sender control the running time."""
    calls = [tokens[at + 2 : at + 4] for at in range(len(tokens)) if tokens[at : at + 2] == ["matches", "("]]
    is_short = all(call[1:] == [")"] and call[0][-1] in "'\"" and len(call[0]) <= PATTERN_CHARS_MAX for call in calls)
    if len(calls) > PATTERNS_MAX or not is_short:
        limit = f"{PATTERNS_MAX} patterns in quotes, of {PATTERN_CHARS_MAX} characters each"
        raise BadText(
            "in the CEL expression, the patterns of matches are too many, too long or not literals",
            field=field,
            limit=limit,
            fix='write it like text.matches("^[A-Z]+$")',
        )


def _reason(error: object) -> str:
    line = (str(error).splitlines() or ["is nested too deeply"])[0]
    return re.sub(r"^[A-Z_]+: (ERROR: <input>:)?| \[[A-Z_]+\]$| \(in container ''\)", "", line)[:200]


def edition_warning(text_id: str) -> str:
    return (
        f"{text_id} names no edition, so its conditions follow edition 1, where 3 / 4 is 0, 143 and 143.0 differ, "
        f"maps have no order and cost has no bound; publish a higher version with `conditions = {NEWEST_EDITION}`"
    )


class NumberField(NamedTuple):
    path: FieldPath
    words: str  # the field's name in messages
    may_lack: bool  # the field may be missing

    def flaw(self, facts: Mapping[str, Any]) -> str:
        """Return an error message if the field is wrongly missing or is not a number, and otherwise ""."""
        value: Any = facts
        for key in self.path:
            keys = range(len(value)) if isinstance(value, list) and type(key) is int else ()
            if key not in (value if isinstance(value, Mapping) else keys):
                return "" if self.may_lack else f"{self.words} is missing"
            value = value[key]
        return "" if type(value) in (int, float) else f"{self.words} is no number"


def number_fields(tree: Term) -> tuple[NumberField, ...]:
    """Return the fields that a condition uses as numbers, so that a bad value is caught even if `||` or `&&` skips it.

    A field may be missing if the condition tests for its presence. It is omitted if the condition tests its type.
    """
    terms = list(tree.walk())
    any_kind = {path for term in terms for path in _type_tested(term)}
    optional = any_kind | {_presence_tested(term) for term in terms}
    fields = {part.path: part.words for term in terms for part in _used_as_numbers(term) if part.kind != "has"}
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


def _used_as_numbers(term: Term) -> Iterator[Term]:
    if term.calls("*", "/", "%") or (term.calls("==", "!=", *ORDERS, *ARITHMETIC) and any(map(_is_number, term.parts))):
        for part in term.parts:
            yield from _summands(part)
    elif (listed := _listed(term)) and all(map(_is_number, listed)):
        yield from _summands(term.parts[0])


def _summands(term: Term) -> list[Term]:
    return [each for part in term.parts for each in _summands(part)] if term.calls("+", "-") else [term]


def _listed(term: Term) -> tuple[Term, ...]:
    return term.parts[1].parts if term.calls("in") and term.parts[1].kind == "list" else ()


def _type_tested(term: Term) -> list[FieldPath]:
    others = term.parts if term.calls("==", "!=") else _listed(term)
    if term.calls("type") or any(one.kind in ("literal", "list", "map") and not _is_number(one) for one in others):
        return [part.path for part in term.parts]
    return []


def _presence_tested(term: Term) -> FieldPath:
    if term.calls("in"):
        return Term("has", None, term.parts[::-1]).path
    if term.calls("size"):
        return term.parts[0].path
    return term.path if term.kind == "has" else ()
