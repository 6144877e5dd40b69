"""Turns the patterns of bash, glob(3) and R into those of Python. A result may match more names, but never fewer."""

import re

from .lookups import escaped

ALTERNATIVES_MAX = 32
_PLAIN_GROUP = re.compile(r"(?<!\\)\(((?:\\.|[^\\()\[\]]|\[\.\])*)\)(?![*+?{])")
_REGEX_TOKEN = re.compile(r"(\\.|\[\^?\]?(?:\[:\w+:\]|[^\]])*\]|.)((?:[*+?]|\{[\d,]*\})*)", re.DOTALL)


def from_shell(pattern: str) -> str:
    """A backslash quotes the next character. Bracket expressions and bash's groups stand for any name."""
    return "/".join(map(_component_from_shell, pattern.replace("\\/", "/").split("/")))


def _component_from_shell(component: str) -> str:
    tokens = re.findall(r"\\.|.", component, re.DOTALL)
    if "[" in tokens or "(" in tokens:
        return "*"
    return "".join(escaped(token[1]) if len(token) == 2 else token for token in tokens)


def from_regex(regex: str, ignores_case: bool) -> "list[str]":
    """Return patterns for the file names in which the extended regular expression finds a match."""
    expanded = [regex]
    finished: list[str] = []
    while expanded:
        text = expanded.pop()
        group = _PLAIN_GROUP.search(text)
        if "(?" in text or "\\|" in text or len(expanded) + len(finished) > ALTERNATIVES_MAX:
            return ["*"]
        if group:
            expanded += [text[: group.start()] + choice + text[group.end() :] for choice in group[1].split("|")]
        elif "(" in text or ("|" in text and "[" in text.replace("[.]", "")):
            return ["*"]
        else:
            finished += text.split("|")
    return sorted({_from_sequence(text, ignores_case) for text in finished})


def _from_sequence(regex: str, ignores_case: bool) -> str:
    tokens = _REGEX_TOKEN.findall(regex)
    start = "" if tokens[:1] == [("^", "")] else "*"
    end = "" if tokens[-1:] == [("$", "")] else "*"
    inner = tokens[not start : len(tokens) - (not end)]
    if any(token in ("\\x", "\\Q") for token, _ in inner):  # these change the meaning of what follows
        return "*"
    middle = "".join("*" if repeats else _from_token(token, ignores_case) for token, repeats in inner)
    return re.sub(r"\*+", "*", start + middle + end)


def _from_token(token: str, ignores_case: bool) -> str:
    if token in ("\\.", "[.]"):
        return "."
    if len(token) > 1 or not token.isascii() or token in ".*+?^$[{}/":
        return "*"
    return f"[{token.lower()}{token.upper()}]" if ignores_case and token.isalpha() else token
