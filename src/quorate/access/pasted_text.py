"""Removes the quote marks, indentation and line wrapping that mail and chat programs add to an invitation."""

from __future__ import annotations

import re
from typing import TypeVar

from quorate.errors import InvalidField, TooLarge
from quorate.model.units import MIB

PASTE_BYTES_MAX = MIB
_INVISIBLE = dict.fromkeys(map(ord, "\ufeff\u200b\u200c\u200d\u200e\u200f\u2060\u00ad"))
T = TypeVar("T")


def unquoted(text: str) -> str:
    """Return the text without quote marks and invisible characters, with one space or newline between its words."""
    if len(text) > PASTE_BYTES_MAX:
        raise TooLarge(
            "the text that should contain the invitation is too long",
            field="invitation",
            limit=f"{PASTE_BYTES_MAX:,} bytes",
            fix="pass only the line with the invitation",
        )
    # A continued line ends with = in quoted-printable mail, and with a backslash in a shell.
    whole = re.sub(r"[=\\]\r?\n", "", text.translate(_INVISIBLE))
    lines = (" ".join(re.sub("[>|]", " ", line).split()) for line in whole.splitlines())
    return "\n".join(filter(None, lines))


def the_only(found: set[T]) -> T:
    """Return the only invitation in `found`, or raise if there are several. Repeated copies of one count once."""
    if len(found) > 1:
        what = f"the text contains {len(found)} different invitations"
        raise InvalidField(what, field="invitation", fix="pass only the invitation that is meant for you")
    return next(iter(found))
