"""Compares two results of an inexact function, for which honest machines differ in the last digits."""

from __future__ import annotations

import math
import re
import struct
from collections.abc import Sequence

TOLERANCE = 1e-3
"""The allowed difference, as a fraction of the largest absolute value in the known result."""
_FLOAT = re.compile(rb"(?<![\d.])(-?\d{1,20}(?:\.\d{1,20}(?:e[-+]?\d{1,3})?|e[-+]?\d{1,3}))")
_NPY_OF_FLOATS = re.compile(rb"\x93NUMPY\x01\x00..\{'descr': '<f([248])'[^\n]*\n", re.DOTALL)
_FORMS = {b"2": "<e", b"4": "<f", b"8": "<d"}  # the `struct` format for each size of float


def has_rule(output: bytes) -> bool:
    """Return whether a tolerance is defined for the output's format: only for text and for a .npy of floats."""
    is_text = b"\0" not in output and output.decode(errors="ignore").encode() == output
    return is_text or bool(_NPY_OF_FLOATS.match(output))


def are_alike(given: bytes, known: bytes) -> bool:
    """Return whether the outputs are equal, except for small differences of floats in a text or a .npy file."""
    if given == known:
        return True
    if header := _NPY_OF_FLOATS.match(known):
        form, start = _FORMS[header[1]], header.end()
        if (len(given), given[:start]) != (len(known), known[:start]) or (len(known) - start) % struct.calcsize(form):
            return False
        theirs, ours = ([value for (value,) in struct.iter_unpack(form, data[start:])] for data in (given, known))
        return _are_near(theirs, ours, [0.0] * len(ours))
    if not has_rule(known):
        return False
    their_parts, our_parts = _FLOAT.split(given), _FLOAT.split(known)
    if their_parts[::2] != our_parts[::2]:
        return False
    theirs, ours = (list(map(float, parts[1::2])) for parts in (their_parts, our_parts))
    return _are_near(theirs, ours, list(map(_last_digit, our_parts[1::2])))


def _last_digit(number: bytes) -> float:
    """Return the error that rounding to the printed digits can add, or 0 for one decimal: an exact 3 prints as 3.0."""
    decimals = len(number.partition(b".")[2])
    return 10.0**-decimals if decimals > 1 and b"e" not in number else 0.0


def _are_near(given: Sequence[float], known: Sequence[float], slack: Sequence[float]) -> bool:
    limit = TOLERANCE * max((abs(value) for value in known if math.isfinite(value)), default=0.0)
    triples = zip(given, known, slack, strict=True)
    return all(abs(actual - other) <= limit + extra or repr(actual) == repr(other) for actual, other, extra in triples)
