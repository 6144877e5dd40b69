"""Recognises bytecode that may contain stops, without loading the translation."""

from __future__ import annotations

from typing import Final

from quorate.language.binary import Binary
from quorate.language.decoding import encode
from quorate.language.opcodes import Op, Trap

TRANSLATION_MARK: Final = 0x5D3A_91C7_E46B_28F1
"""An arbitrary number. Every translation that is not plain begins by pushing it."""


def is_cut_short(binary: Binary, trap: int) -> bool:
    """Return whether a run of a translated module has used up its cycles, which says nothing about the module.

    Such bytecode loops endlessly where the module has something that is not provable.
    """
    return trap == Trap.OUT_OF_CYCLES and binary.code.startswith(encode(Op.PUSH, TRANSLATION_MARK))
