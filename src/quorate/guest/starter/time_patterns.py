"""Gives `strftime` the directives and flags of glibc. The C library of WebAssembly answers them with an empty text."""

import sys
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_KNOWN = frozenset("aAbBcCdDeFgGhHIjmMnprRsStTuUVwWxXyYzZ")
_NUMBERS = "CdegGHIjklmMsSuUVwWyY"
_LIKE = {"k": "H", "l": "I", "P": "p"}
_plain = time.strftime


def begin(_: None) -> None:
    if sys.platform == "wasi":
        strftime.__module__ = "time"
        time.strftime = staticmethod(strftime)  # like a built-in function, it must not become a method in a class


def strftime(pattern: str, /, *fields: "Any") -> str:
    if not isinstance(pattern, str) or all(piece[:1] in _KNOWN for piece in pattern.split("%")[1:]):
        return _plain(pattern, *fields)
    import re

    moment = fields or (time.localtime(),)
    return re.sub(r"%([-_0^#]*)(\d*)[EO]?(.?)", lambda found: _directive(found, moment), pattern)


def _directive(found: "Any", moment: "Any") -> str:
    flags, width, letter = found.groups()
    if letter not in _KNOWN and letter not in _LIKE:
        return "%" if letter == "%" else str(found[0])
    text = _plain("%" + _LIKE.get(letter, letter), *moment)
    pad = flags.replace("^", "").replace("#", "")[-1:]
    if letter in _NUMBERS:
        size = max(int(width or 0), 0 if pad == "-" else len(text))
        return str(int(text)).rjust(size, "0" if pad == "0" or not (pad or letter in "ekls") else " ")
    if letter == "P" or ("#" in flags and letter in "pZ"):
        text = text.lower()
    elif "^" in flags or ("#" in flags and letter in "aAbBh"):
        text = text.upper()
    return text.rjust(int(width or 0), "0" if pad == "0" else " ")
