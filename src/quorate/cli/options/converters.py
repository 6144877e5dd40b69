"""Gives the options of all commands the same spellings of numbers, sizes, spans, times and paths.

An option declares nothing for this. Its type decides (`int`, `float`, `Path`), and its name says the unit
(`client/user_text/typed_numbers.py`). A time or a path of the type `str` has one of the names below.

`respell` is the `config` of the root command: cyclopts calls it after it has assigned the words, and before it converts
them. A `converter` would not do, because it is not told the name of a positional argument.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import get_args

from cyclopts import App, Argument, ArgumentCollection

from quorate.cli.options.usage_errors import WrongUsage
from quorate.cli.terminal import render
from quorate.client.user_text.typed_numbers import real_number, whole_number
from quorate.errors import InvalidField
from quorate.files.local_paths import is_url, require_local
from quorate.files.tilde import expanded

TIMES = ("--at", "--since", "--from", "--until")
"""A command gets them as in RFC 3339. `--from` stands before `--until`, which may count from it."""
NAMED_PATHS = ("--file", "--dir", "--withhold", "--disclose")
"""PATH or NAME=PATH."""
PATHS = (
    *("--clause", "--container", "--door-certificate", "--door-key", "--of", "--secrets", "--signer", "--study"),
    *("CASE", "CREDENTIAL", "INVITATION", "PATH", "REQUEST", "RUN", "SUBJECT", "TARGET"),
)
CEILINGS = ("budget", "credits", "fuel", "jobs-open", "price", "rate", "spend-day", "streams", "upload-day")
"""To cyclopts, the word none leaves an option out. Here a person would mean: no limit."""


def respell(_: App, command: tuple[str, ...], arguments: ArgumentCollection) -> None:
    """Rewrite each value in the form that cyclopts reads exactly. Raise WrongUsage or InvalidField."""
    given = {argument.name: argument for argument in arguments if argument.tokens}
    for name, argument in given.items():
        kinds = (argument.hint, *get_args(argument.hint))
        if int in kinds or float in kinds:
            _rewrite(argument, partial(_number, name, kinds, " ".join(command)))
        elif Path in kinds:
            _rewrite(argument, partial(local_path, name.lstrip("-").lower()))
        elif name in PATHS:
            _rewrite(argument, typed_path)
        elif name in NAMED_PATHS:
            _rewrite(argument, _named_path)
        elif name == "PROGRAM" and not given.keys() & {"--container", "--wasm"}:
            _rewrite(argument, typed_path, 1)  # the other words are the program's own
    if times := [given[name] for name in TIMES if name in given and given[name].hint in (str, str | None)]:
        _rewrite_times(times, is_booking=any(argument.name == "--from" for argument in arguments))


def typed_path(text: str) -> str:
    """Expand `~` where the shell does not: in quotes, and in --out=~/results. `./~` is a folder of that name."""
    if text.startswith("./~"):
        return os.path.abspath(text)  # `Path` would drop the dot, and a reader would expand the rest
    return expanded(text)


def local_path(field: str, text: str) -> str:
    """Return `typed_path(text)`, or raise InvalidField for a URL."""
    require_local(text, field)
    if is_url(Path(text)):
        return os.path.abspath(text)  # `Path` would drop the dot of ./s3:/run, and a later check would see a URL
    return typed_path(text)


def _named_path(text: str) -> str:
    name, equals, path = text.partition("=")
    return f"{name}={typed_path(path)}" if equals and not os.path.lexists(typed_path(text)) else typed_path(text)


def _number(option: str, kinds: tuple[object, ...], command: str, text: str) -> str:
    name = option.lstrip("-").lower()
    if _is_left_out(text, kinds) and name not in CEILINGS:
        return text
    try:
        return repr(real_number(text, name) if float in kinds else whole_number(text, name, render.note))
    except InvalidField as fault:
        raise WrongUsage(f"{option}: {fault.message}; {fault.fix}", command) from None


def _is_left_out(text: str, kinds: tuple[object, ...]) -> bool:
    return type(None) in kinds and text.lower() in ("none", "null")


def _rewrite(argument: Argument, spelling: Callable[[str], str], count: int | None = None) -> None:
    argument.tokens[:count] = [token.evolve(value=spelling(token.value)) for token in argument.tokens[:count]]


def _rewrite_times(arguments: list[Argument], is_booking: bool) -> None:
    from datetime import UTC, datetime

    from quorate.cli.options.typed_times import typed_time

    now = last = datetime.now(UTC)
    earliest = datetime.fromtimestamp(0.001, UTC)  # to the API, 0 is no time
    for argument in arguments:
        token = argument.tokens[0]
        if token.value and not _is_left_out(token.value, get_args(argument.hint)):
            last = typed_time(token.value, argument.name.lstrip("-"), now, last if is_booking else None)
            exact = max(last.astimezone(UTC), earliest).isoformat(timespec="milliseconds")
            argument.tokens[0] = token.evolve(value=exact)
