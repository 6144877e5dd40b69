"""Parses the arguments of a proved function. No error here shows a value, because it may be a secret."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import TypeAlias

from quorate.errors import WrongArguments
from quorate.language.arguments import check_arguments
from quorate.language.host import Argument

NamedValues: TypeAlias = Mapping[str, int | bytes | str]
"""Arguments by name. A string is parsed as on the command line: as a number, as 0xHEX, or as the bytes of the text."""
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,31}")
_NUMBER = re.compile(r"-?[0-9]{1,19}")
_HEX = re.compile(r"0x(?:[0-9a-fA-F]{2})*")
TRUTH_VALUES = {"true": "1", "false": "0"}
"""The digits for each `bool` value, by its name in lower case."""


def named_texts(words: Iterable[str], option: str) -> dict[str, str]:
    """Parse NAME=VALUE words into a dict, without reading any files. Raises WrongArguments."""
    texts: dict[str, str] = {}
    for place, word in enumerate(words, 1):
        name, equals, text = word.partition("=")
        if not equals or not _NAME.fullmatch(name):
            raise WrongArguments(
                f"entry {place} does not have the form NAME=VALUE", field=option, fix="write it like years=9"
            )
        if name in texts:
            raise WrongArguments(f"the argument {name} is passed twice", field=option, fix="pass each name once")
        texts[name] = text
    return texts


def value_for(name: str, given: int | bytes | str, *, takes_bytes: bool) -> Argument:
    """Convert `given` to bytes or to an integer, as its parameter requires. Raises WrongArguments."""
    if isinstance(given, str) and takes_bytes:
        given = bytes.fromhex(given[2:]) if _HEX.fullmatch(given) else given.encode(errors="surrogateescape")
    elif isinstance(given, str) and _NUMBER.fullmatch(digits := TRUTH_VALUES.get(given.lower(), given)):
        given = int(digits)
    if not takes_bytes and isinstance(given, bytes):
        fix = "pass a number, which --secrets FILE can read from a file"
        raise WrongArguments("the value is not an integer, but bytes or a file", field=name, fix=fix)
    if not takes_bytes and not isinstance(given, int):
        fix = (
            "write only digits, and an unsigned number from 2^63 on as that number minus 2^64; "
            "for a pointer of a module, pass @FILE"
        )
        raise WrongArguments("the value is not an integer", field=name, limit="-2^63 to 2^63 - 1", fix=fix)
    check_arguments(name, [(name, takes_bytes)], [given])  # type: ignore[list-item]
    return given if isinstance(given, bytes) else int(given)


def measure_bytes(values: NamedValues) -> dict[str, int]:
    """Return the size of each value that is bytes. A module declares no bytes, so text such as 0x30 is not any."""
    return {name: len(given) for name, given in values.items() if isinstance(given, bytes)}


def value_by_form(name: str, given: int | bytes | str) -> Argument:
    """Convert a value of unknown type. Plain text is rejected, so that "90,000" is not committed as six bytes."""
    if isinstance(given, str) and not (_NUMBER.fullmatch(given) or _HEX.fullmatch(given)):
        raise WrongArguments(
            "the value is neither an integer nor bytes", field=name, fix="write digits, 0xHEX or @FILE"
        )
    takes_bytes = isinstance(given, bytes) or (isinstance(given, str) and given.startswith("0x"))
    return value_for(name, given, takes_bytes=takes_bytes)
