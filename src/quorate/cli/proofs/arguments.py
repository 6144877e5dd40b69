"""Reads NAME=VALUE from options, files and standard input. No error here shows a value, because it may be a secret."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

from quorate.cli.terminal import standard_input
from quorate.errors import WrongArguments
from quorate.files.saved_text import read_bytes
from quorate.model.text_encodings import plain_bytes

_SECRETS_BYTES_MAX = 4 << 20
_ENTRY = re.compile(r"(?:export\s++)?([^\s=]++)\s*+=(.*)", re.ASCII)
_BEFORE_COMMENT = re.compile(r"""(?:"([^"]*+)"|'([^']*+)'|(-?\d+|0x[\da-fA-F]*))(?:\s++#.*)?""", re.ASCII)


def named_values(words: Iterable[str], option: str) -> dict[str, str | bytes]:
    """Parse NAME=VALUE words into a dict. A value of the form @FILE is replaced with that file's bytes."""
    from quorate.client.proofs.arguments import named_texts
    from quorate.model.contracts.stark import ARGUMENT_BYTES_MAX

    return {
        name: read_bytes(Path(text[1:]), name, ARGUMENT_BYTES_MAX) if text.startswith("@") else text
        for name, text in named_texts(words, option).items()
    }


def secret_values(words: Iterable[str], file: str | None) -> dict[str, str | bytes]:
    """Return the values of --secret (`words`) and of --secrets (`file`)."""
    return named_values([*words, *(() if file is None else _read_entries(file))], "secret")


def shows_secret(words: Iterable[str]) -> bool:
    """Return whether a secret was written directly on the command line instead of as @FILE."""
    return any(not word.partition("=")[2].startswith("@") for word in words)


def _read_entries(file: str) -> list[str]:
    data = standard_input.file_or_input(file, "secrets", _SECRETS_BYTES_MAX, "pass a long value as NAME=@FILE")
    lines = [b"" if line.lstrip().startswith(b"#") else line.strip() for line in plain_bytes(data).splitlines()]
    if not any(lines):
        raise WrongArguments(
            "the input of --secrets is empty", field="secrets", fix="write one NAME=VALUE on each line"
        )
    name = "standard input" if file == "-" else file
    entries = [_parse_line(line, f"{name}, line {number}") for number, line in enumerate(lines, 1) if line]
    standard_input.warn_unless_utf8(lines, "secrets")
    return entries


def _parse_line(line: bytes, place: str) -> str:
    """Convert a .env line to NAME=VALUE. Expand no escapes, and reject an ambiguous value such as `Flat #3`.

    A secret is never displayed, so the user would not notice if it were altered or cut short.
    """
    if not (entry := _ENTRY.fullmatch(line.decode(errors="surrogateescape"))):
        raise WrongArguments(f"{place} does not have the form NAME=VALUE", field="secrets", fix="write it like years=9")
    value = entry[2].lstrip(" \t")
    if closed := _BEFORE_COMMENT.fullmatch(value):
        value = "".join(closed.groups(""))
    elif value.startswith(('"', "'")):
        fix = "put the whole value in a kind of quotes that it does not contain, or pass it as NAME=@FILE"
        raise WrongArguments(f"{place}: the quotes do not enclose the whole value", field="secrets", fix=fix)
    elif re.search(r"[ \t]#", entry[2]):
        message = f"{place}: it is not clear whether # begins a comment or belongs to the value"
        raise WrongArguments(message, field="secrets", fix="put the value in quotes")
    return f"{entry[1]}={value}"
