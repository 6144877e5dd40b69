"""Conditions and amounts in CEL, through `cel-expr-python`.

The library returns a fault as a value, and that value is a text, which Python takes for true. So only a result of the
type BOOL is a yes or a no here. Everything else is a `Fault`, which refuses to be used as a condition.

The library limits nesting and iterations, but not memory. A text can only grow a value exponentially if it binds it to
a variable again and again. So `map`, loops inside loops and `+` inside loops are refused.

Nor does it limit time. One long pattern of `matches` takes minutes, so patterns are few, short and outside loops.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, NoReturn

from quorate.errors import BadText
from quorate.texts.strict_parsers import require_plain

CHARS_MAX = 2000
SUMS_MAX = 16
PATTERNS_MAX, PATTERN_CHARS_MAX = 4, 64
_LOOPS = frozenset(("all", "exists", "exists_one", "filter"))
_TOKEN = re.compile(
    r"""//[^\n]*|[bB]?[rR](?:'{3}.*?'{3}|"{3}.*?"{3}|'[^'\n]*'|"[^"\n]*")"""
    r"""|[bB]?(?:'{3}(?:\\.|[^\\])*?'{3}|"{3}(?:\\.|[^\\])*?"{3}|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*")"""
    r"|\w+|[<>=!]=|&&|\|\||\S",
    re.DOTALL,
)
Facts = Mapping[str, Any]


@dataclass(frozen=True)
class Fault:
    """An expression gave no answer. That is neither a yes nor a no."""

    reason: str

    def __bool__(self) -> NoReturn:
        raise TypeError("a fault is neither true nor false: compare the answer with `is True`")


class Expression:
    """A compiled text. `variables` are the names that it may use. Raises BadText, which names `field`."""

    result = "DYN"
    result_words = ""

    def __init__(self, text: str, variables: Sequence[str], field: str) -> None:
        self.text = text
        self.variables = tuple(variables)
        _require_bounded(text, field)
        try:
            self._program = _compiled(text, self.variables)
        except RuntimeError as fault:
            raise BadText(_said(fault), field=field, fix=f"write CEL over {', '.join(variables)}") from None
        given = self._program.return_type().name()
        if self.result != "DYN" and given not in (self.result, "DYN"):
            raise BadText(f"is no {self.result_words}: it gives {given.lower()}", field=field)

    def value(self, facts: Facts, *, is_plain: bool = False) -> Any:
        """The result, or a Fault. `is_plain` promises that `plain_facts` has made the facts, which saves time."""
        try:
            found = self._program.eval(data=facts if is_plain else plain_facts(facts))
            given = found.type().name()
            if given in ("ERROR", "UNKNOWN"):
                return Fault(_said(found.plain_value()))
            if self.result not in ("DYN", given):
                return Fault(f"the result is no {self.result_words}: it is {given.lower()}")
            return found.plain_value()
        except (RuntimeError, ValueError, TypeError, OverflowError) as fault:
            return Fault(_said(fault))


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
    """Asks many conditions in one call, which is eight times as fast. One fault spoils the whole list: then each
    condition is asked alone."""

    def __init__(self, conditions: Sequence[Condition]) -> None:
        self._conditions = tuple(conditions)
        variables = tuple(sorted({name for each in conditions for name in each.variables}))
        try:
            self._program = _compiled("[" + ",".join(f"({each.text}\n)" for each in conditions) + "]", variables)
        except RuntimeError:  # the list is two levels deeper than its deepest condition
            self._program = None

    def answers(self, facts: Facts, *, is_plain: bool = False) -> Sequence[bool | Fault]:
        try:
            found = self._program and self._program.eval(data=facts if is_plain else plain_facts(facts)).plain_value()
        except (RuntimeError, ValueError, TypeError, OverflowError):
            found = None
        if type(found) is list and set(map(type, found)) <= {bool}:
            return found
        return [each.answer(facts, is_plain=is_plain) for each in self._conditions]


class FirstYes:
    """Finds the first yes among `conditions` in one call, and asks none after it. Those from `all_from` on are all
    asked, so that a fault of any of them shows."""

    def __init__(self, conditions: Sequence[Condition], all_from: int) -> None:
        texts = [f"({each.text}\n)" for each in conditions]
        chain = "".join(f"{text} ? {place + 1} : " for place, text in enumerate(texts[:all_from]))
        bits = "".join(f" - ({text} ? {1 << place} : 0)" for place, text in enumerate(texts[all_from:]))
        self._all_from = all_from
        try:
            self._program = _compiled(f"{chain}0{bits}", tuple(sorted({v for c in conditions for v in c.variables})))
        except RuntimeError:  # each condition is one level deeper than the one before
            self._program = None

    def place(self, facts: Facts) -> int | None:
        """The index of the first yes, or -1 without any. None after a fault, or if there are too many conditions.
        `facts` must be plain."""
        try:
            found = self._program and self._program.eval(data=facts).plain_value()
        except (RuntimeError, ValueError, TypeError, OverflowError):
            return None
        if type(found) is not int:
            return None
        return found - 1 if found >= 0 else self._all_from + (found & -found).bit_length() - 1


def plain_facts(facts: Facts) -> dict[str, Any]:
    """The facts as dicts and lists, which the library wants. Raises ValueError for NaN, NUL and huge integers, and
    RecursionError for deep values."""
    require_plain(facts)
    return {name: _plain(value) for name, value in facts.items()}


def tokens_of(text: str) -> list[str]:
    """The words and signs of an expression, without its comments."""
    return [token for token in _TOKEN.findall(text) if not token.startswith("//")]


def _plain(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _plain(each) for key, each in value.items()}
    return [_plain(each) for each in value] if isinstance(value, list | tuple) else value


@lru_cache(maxsize=64)
def _environment(variables: tuple[str, ...]) -> Any:
    from cel_expr_python import cel

    return cel.NewEnv(variables=dict.fromkeys(variables, cel.Type.DYN))


@lru_cache(maxsize=1024)
def _compiled(text: str, variables: tuple[str, ...]) -> Any:
    return _environment(variables).compile(text)


def _require_bounded(text: str, field: str) -> None:
    fix = "let a step compute it"
    if len(text) > CHARS_MAX:
        raise BadText(f"has {len(text):,} characters", field=field, limit=f"{CHARS_MAX:,} characters", fix=fix)
    if re.search("[\0\r\ud800-\udfff]", text):
        raise BadText("has NUL, a carriage return or half a character", field=field)
    tokens, in_loop = tokens_of(text), [False]
    if tokens.count("+") > SUMS_MAX:
        raise BadText("has too many sums", field=field, limit=f"{SUMS_MAX} of +", fix=fix)
    for before, token in zip(["", *tokens], tokens, strict=False):
        if token == "(" and before == "map":
            raise BadText("uses map", field=field, limit="all, exists, exists_one and filter", fix=fix)
        opens_loop = token == "(" and before in _LOOPS
        if in_loop[-1] and (opens_loop or token == "+"):
            raise BadText("has a loop or a + inside a loop", field=field, fix=fix)
        if in_loop[-1] and (before, token) == ("matches", "("):
            raise BadText("uses matches inside a loop", field=field, fix=fix)
        if token == "(":
            in_loop.append(in_loop[-1] or opens_loop)
        elif token == ")" and len(in_loop) > 1:
            in_loop.pop()
    _require_short_patterns(tokens, field)


def _require_short_patterns(tokens: list[str], field: str) -> None:
    """A pattern from the facts would let a sender choose how long the answer takes."""
    calls = [tokens[at + 2 : at + 4] for at in range(len(tokens)) if tokens[at : at + 2] == ["matches", "("]]
    is_short = all(call[1:] == [")"] and call[0][-1] in "'\"" and len(call[0]) <= PATTERN_CHARS_MAX for call in calls)
    if len(calls) > PATTERNS_MAX or not is_short:
        limit = f"{PATTERNS_MAX} patterns in quotes, of {PATTERN_CHARS_MAX} characters each"
        raise BadText(
            "asks too much of matches", field=field, limit=limit, fix='write it like text.matches("^[A-Z]+$")'
        )


def _said(fault: object) -> str:
    line = (str(fault).splitlines() or ["is nested too deeply"])[0]
    return re.sub(r"^[A-Z_]+: (ERROR: <input>:)?| \[[A-Z_]+\]$| \(in container ''\)", "", line)[:200]
