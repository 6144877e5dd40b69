"""Splits R code into statements and calls.

The parser only distinguishes code from comments and strings, and unconditional code from conditional code. It accepts
any text, because R itself reports syntax errors when the job runs.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

_TOKEN = re.compile(
    r"""(?P<comment>\#[^\n]*)
    | [rR](?P<quote>["'])(?P<dashes>-{0,16})[(\[{](?P<raw>.*?)(?:[)\]}](?P=dashes)(?P=quote)|\Z)
    | "(?P<double>(?:[^"\\]|\\.)*+)"? | '(?P<single>(?:[^'\\]|\\.)*+)'?
    | `(?P<quoted>[^`\n]*)` | (?P<name>[\w.]+)
    | (?P<sign>%[^%\n]{0,40}%|:::?|<<?-|->>?|&&|\|\||[=!<>]=|\n|\S)""",
    re.VERBOSE | re.DOTALL,
)
_KINDS = {"raw": "string", "double": "string", "single": "string", "quoted": "name", "name": "name", "sign": "sign"}
_HEADERS = frozenset({"if", "function", "\\", "while", "for"})
_CONDITIONS = frozenset({"if", "else", "while", "switch", "ifelse", "try", "tryCatch", "&&", "||"})
_GUARDS = _CONDITIONS | {"function", "\\", "~", "quote", "bquote", "substitute", "expression"}
"""After one of these tokens, the rest of a statement may never be evaluated, or may fail without harm."""


class Token(NamedTuple):
    """A token of R code.

    `kind` is `name`, `string` or `sign`. `is_sure` is true if it is evaluated whenever its statement is reached.
    """

    kind: str
    text: str
    line: int
    is_sure: bool = True

    def is_sign(self, *signs: str) -> bool:
        return self.kind == "sign" and self.text in signs


@dataclass
class Call:
    """A call of an R function.

    `arguments` holds each argument's name, or "", and its tokens. A nested call contributes only its name and brackets.
    """

    function: Token
    arguments: list[tuple[str, list[Token]]] = field(default_factory=lambda: [("", [])])

    def value_of(self, name: str) -> list[Token]:
        return next((tokens for key, tokens in self.arguments if key == name), [])

    @property
    def positional(self) -> list[list[Token]]:
        return [tokens for key, tokens in self.arguments if tokens and not key]


@dataclass
class Statement:
    """A top-level statement, including all nested code."""

    tokens: list[Token] = field(default_factory=list)
    calls: list[Call] = field(default_factory=list)

    @property
    def target(self) -> str:
        """The variable that the statement assigns to, if any."""
        first = self.tokens[:2]
        last = self.tokens[-2:]
        if first[-1].is_sign("<-", "<<-", "="):
            return first[0].text
        return last[-1].text if last[0].is_sign("->", "->>") else ""


@dataclass
class _Bracket:
    """An open bracket. `is_guarded` is true from a token of `_GUARDS` to the end of its statement or argument."""

    sign: str
    is_sure: bool
    call: Call | None = None
    is_header: bool = False  # it follows a keyword of `_HEADERS`, so a body comes after it
    is_guarded: bool = False

    def add(self, token: Token) -> None:
        self.is_guarded |= token.kind != "string" and token.text in _GUARDS
        if token.is_sign(","):
            self.is_guarded = False
        if not self.call:
            return
        key, tokens = self.call.arguments[-1]
        if token.is_sign(","):
            self.call.arguments.append(("", []))
        elif token.is_sign("=") and len(tokens) == 1 and not key:
            self.call.arguments[-1] = (tokens[0].text, [])
        else:
            tokens.append(token)


def parse_statements(code: str, first_line: int = 1, is_sure: bool = True) -> list[Statement]:
    """Split R code into its top-level statements. `is_sure` is false if the whole code runs only on a condition."""
    statements = [Statement()]
    brackets = [_Bracket("{", is_sure)]
    is_complete = False
    for token in _tokenise(code, first_line):
        inner = brackets[-1]
        statement = statements[-1]
        if token.is_sign("\n", ";"):
            if is_complete and inner.sign == "{":
                inner.is_guarded = False
                statements += [Statement()] if len(brackets) == 1 and statement.tokens else []
            continue
        token = token._replace(is_sure=inner.is_sure and not inner.is_guarded)
        is_complete = token.kind == "string" or (token.kind == "name" and token.text not in ("else", "repeat"))
        if token.is_sign(")", "]", "}") and len(brackets) > 1:
            is_complete = not brackets.pop().is_header
        brackets[-1].add(token)
        if token.is_sign("(", "[", "{"):
            brackets.append(_open_bracket(token, statement))
        statement.tokens.append(token)
    return [statement for statement in statements if statement.tokens]


def _open_bracket(token: Token, statement: Statement) -> _Bracket:
    bracket = _Bracket(token.text, token.is_sure)
    if token.text == "(" and statement.tokens:
        function = statement.tokens[-1]
        is_member = len(statement.tokens) > 1 and statement.tokens[-2].is_sign("$", "@")
        bracket.is_header = function.text in _HEADERS
        if function.kind == "name" and not bracket.is_header and not is_member:
            bracket.call = Call(function)
            statement.calls.append(bracket.call)
    return bracket


def _tokenise(code: str, line: int) -> Iterator[Token]:
    for found in _TOKEN.finditer(code):
        if kind := _KINDS.get(found.lastgroup or ""):
            yield Token(kind, found[found.lastgroup or 0], line)
        line += found[0].count("\n")
