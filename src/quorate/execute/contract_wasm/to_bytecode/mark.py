"""Recognises bytecode that may loop endlessly in place of untranslatable code, without importing the translator."""

from __future__ import annotations

from typing import Final

from quorate.language.binary import Binary
from quorate.language.decoding import encode
from quorate.language.opcodes import Op, Trap

TRANSLATION_MARK: Final = 0x5D3A_91C7_E46B_28F1
"""An arbitrary number. Every translation except that of `plain.py` begins by pushing it."""


def is_cut_short(binary: Binary, trap: int) -> bool:
    """Return whether a translated module ran out of cycles, which may only mean that it reached unprovable code."""
    return trap == Trap.OUT_OF_CYCLES and binary.code.startswith(encode(Op.PUSH, TRANSLATION_MARK))
