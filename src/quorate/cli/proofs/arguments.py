"""Reads NAME=VALUE from options, files and standard input. No error here shows a value, because it may be a secret."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from pathlib import Path

from quorate.errors import TooLarge, WrongArguments

_SECRETS_BYTES_MAX = 4 << 20


def named_values(words: Iterable[str], option: str) -> dict[str, str | bytes]:
    """A value that begins with @ stands for the bytes of that file."""
    from quorate.client.proofs.arguments import named_texts
    from quorate.client.proofs.programs import whole
    from quorate.model.stark import ARGUMENT_BYTES_MAX

    return {
        name: whole(Path(text[1:]), name, ARGUMENT_BYTES_MAX) if text.startswith("@") else text
        for name, text in named_texts(words, option).items()
    }


def secret_values(words: Iterable[str], file: str | None) -> dict[str, str | bytes]:
    """Those of --secret and of --secrets."""
    return named_values([*words, *(() if file is None else _lines_of(file))], "secret")


def shows_secret(words: Iterable[str]) -> bool:
    """Whether a value itself stood on the command line."""
    return any(not word.partition("=")[2].startswith("@") for word in words)


def _lines_of(file: str) -> list[str]:
    from quorate.client.proofs.programs import start_of

    most = _SECRETS_BYTES_MAX
    data = sys.stdin.buffer.read(most + 1) if file == "-" else start_of(file, "secrets", most)
    if len(data) > most:
        raise TooLarge("is too long", field="secrets", limit=f"{most:,} bytes")
    lines = [text for line in data.splitlines() if (text := line.strip().decode(errors="surrogateescape"))]
    if not lines:
        raise WrongArguments("is empty", field="secrets", fix="write one NAME=VALUE on each line")
    return lines
