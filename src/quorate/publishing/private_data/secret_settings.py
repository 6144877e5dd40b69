"""Recognizes a secret by the name of its variable, option or field, before it is published or saved."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import pairwise

from quorate.bundle.format import NativeRuntime, Recipe
from quorate.errors import ContradictoryOptions, Fix, Options, PolicyRefused
from quorate.files.file_formatting import printable
from quorate.model.demands import SCRIPT_WORDS
from quorate.scripts.excluded_files import PRIVATE_KEY, has_password_in_address
from quorate.scripts.steps.job_step import split_command

SECRET_ARGUMENT = "secret-argument"
"""The name for `--allow`. It concerns only this machine, and never enters a job or a bundle."""
SECRET_NAME = re.compile(
    r"(?i)(.*(passw(or)?d|passphrase)|(.*_)?(token|secret|pass|pwd|pat|authorization|(api|access|private|secret)_?key))s?"
)
_HARMLESS = re.compile(
    r"(?is)(no_.*|(.+_tokens?|tokens)=-?\d[\d.e_]{0,7}k?|.+_token=(<.*>|\[.*\])|.*pass=\d"
    r"|\w*=(true|false|none|null|\$[a-z_{(].*))([\s,;&]+[-\w.]+=.*)?"
)
"""Matches NAME=VALUE for a negated switch, a count of tokens or passes, a tokenizer's mark, a constant, and a variable
of a shell. Further fields may follow, which are tested by themselves."""
_FIELD = re.compile(
    r"""(?ix)
    (?: (?<![-\w.]) (?P<assigned>[-\w.]+) (?: =(?!=) | [ ]*=[ ]*(?=["']) )  # a connection string, a query or code
      | (?:^|["'{,\n]) [ ]* (?P<labelled>[-\w.]+) (?:\\?["'][ ]*)? : [ ]* (?![{\[])  # JSON, YAML or a header
    )
    (?= (?:\\?["'])? (?:(?:bearer|basic|token)[ ]+)?
        (?![a-z_.]{1,80}[(\[])  # code that fetches the secret
        (?P<value>[^\s"'\\,;&)}]{1,256})
    )"""
)
"""Matches a name and its value inside a text. The value is not consumed, because it may have further fields."""


def require_no_secret_arguments(
    words: Sequence[str], allow: Collection[str], place: str, variables: Iterable[str] = ()
) -> None:
    """Raise PolicyRefused if the arguments of steps, which `place` would show, seem to contain a secret.

    The same holds for the values of `variables`, which are spelled as for `--env`.
    The error does not repeat the value. Raises ContradictoryOptions for any other name in `allow`.
    """
    if unknown := sorted(set(allow) - {SECRET_ARGUMENT, *SCRIPT_WORDS}):
        message = f"{unknown[0][:40]!r} is not something that a bundle or a saved command can allow"
        limit = ", ".join((SECRET_ARGUMENT, *SCRIPT_WORDS))
        raise ContradictoryOptions(message, field="allow", limit=limit, fix="correct the name, or omit it")
    if SECRET_ARGUMENT not in allow and (what := _find_secret(words) or _find_secret_in_variables(variables)):
        message = f"{what}, and {place} would show it to everyone who gets a copy"
        way = "let the script read it from a file, and withhold that; if it is no secret, add "
        raise PolicyRefused(message, field="arguments", fix=Fix(way, Options(allow=[SECRET_ARGUMENT])))


def list_typed_arguments(arguments: Sequence[str], then: Sequence[str]) -> list[str]:
    """Return the arguments of a command's first step and of its further steps, each of which is one text."""
    return [*arguments, *(word for step in then for word in ("--", *split_command(step)[1]))]


def list_arguments(recipe: Recipe) -> list[str]:
    steps = recipe.runtime.settings.steps if isinstance(recipe.runtime, NativeRuntime) else ()
    return [*recipe.arguments, *(word for step in steps for word in ("--", *step.arguments))]


def _find_secret(words: Sequence[str]) -> str:
    text = os.fsencode(" ".join(words))
    if has_password_in_address(text):
        return "an argument has a password in a URL"
    if re.search(PRIVATE_KEY, text):
        return "an argument has a private key"
    return _find_secret_setting(words)


def _find_secret_in_variables(variables: Iterable[str]) -> str:
    for name, equals, value in (entry.partition("=") for entry in variables):
        if what := _find_secret_setting([value if equals else os.environ.get(name, "")]):
            return f"in the variable {printable(name[:40])}, {what}"
    return ""


def _find_secret_setting(words: Sequence[str]) -> str:
    for option, value in _list_settings(words):
        name = re.sub(r"[-.]|(?<=[a-z])(?=[A-Z])", "_", option.lstrip("-+"))
        if (
            SECRET_NAME.fullmatch(name)
            and value
            and not (_HARMLESS.fullmatch(f"{name}={value}") or os.path.exists(value))
        ):
            return f"the value of {printable(option[:40])} seems to be a secret"
    return ""


def _list_settings(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield each name with its value, from `--name value`, `--name=value`, `name=value` and the fields in a word."""
    for word in words:
        if found := re.fullmatch(r"(?s)([-+\w.]+)=(.*)", word):
            yield found[1], found[2]
        for field in _FIELD.finditer(word):
            yield field["assigned"] or field["labelled"], field["value"]
    # One argument may be a whole command, as after `sh -c`.
    parts = [part.strip("'\"") for word in words for part in word.split() or [""]]
    for part, following in pairwise([*parts, ""]):
        option, equals, value = part.partition("=")
        if re.fullmatch(r"--?\w[-\w.]*", option) and (equals or not following.startswith("--")):
            yield option, value if equals else following
