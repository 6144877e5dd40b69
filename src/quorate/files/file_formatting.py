"""Formats file sizes, counts and file names for messages."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.errors import quote_word


def file_size(count: int) -> str:
    """Format a size in decimal units, as a file manager does: 99 bytes, 3.8 kB, 340 kB, 480 MB."""
    for unit, factor in (("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if count >= 0.9995 * factor:
            return f"{count / factor:.{int(count < 10 * factor)}f}".removesuffix(".0") + f" {unit}"
    return plural(count, "byte")


def plural(count: int, noun: str) -> str:
    """Format a count with its noun: `1 job`, `3 jobs`, `4 processes`, `2 copies`."""
    if count == 1:
        return f"1 {noun}"
    if noun.endswith("s"):
        return f"{count:,} {noun}es"
    return f"{count:,} {noun[:-1]}ies" if noun.endswith("y") and noun[-2:-1] not in "aeou" else f"{count:,} {noun}s"


def printable(text: str) -> str:
    """Replace unprintable characters with "?", so that an untrusted file name cannot control the terminal."""
    return "".join(character if character.isprintable() else "?" for character in text)


def some(names: Sequence[str], limit: int = 5) -> str:
    more = f" and {len(names) - limit:,} more" if names[limit:] else ""
    return printable(", ".join(names[:limit])) + more


def quote_words(words: Sequence[str]) -> str:
    """Return the words as they are typed in a shell."""
    return " ".join(map(quote_word, words))
