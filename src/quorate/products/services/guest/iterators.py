"""How far an iterator or a generator of random numbers has come. A request that advances one loses its place."""

from __future__ import annotations

import gc
import itertools
import operator
from types import FrameType, GeneratorType
from typing import Any

from . import randomness

DEPTH_MAX = 6
_SCALARS = (int, float, str, bytes, type(None))


def has_position(value: object) -> bool:
    """Files and cursors are iterators too, but they are opened again for each request."""
    kind = type(value)
    is_iterator = kind.__module__ in ("builtins", "itertools") and hasattr(kind, "__next__")
    return is_iterator or randomness.has_own_seed(value)


def read_position(value: Any, depth: int = 0) -> object:
    """Return something that is equal until the iterator advances. Python has no function for that, so this looks at
    what the iterator refers to: those that it wraps, the items that it has saved, and a generator's variables."""
    kind = type(value)
    if kind in _SCALARS:
        return value
    if kind is itertools.count:
        return repr(value)
    if kind in (list, dict):
        return len(value)
    if randomness.has_own_seed(value):
        return randomness.read_state(value)
    if depth >= DEPTH_MAX or not (has_position(value) or kind is FrameType or (kind is tuple and len(value) < 10)):
        return id(value)
    # Asking for a generator's frame creates that, and so adds a referent.
    place = value.gi_frame and value.gi_frame.f_lasti if kind is GeneratorType else operator.length_hint(value)
    return place, [read_position(one, depth + 1) for one in gc.get_referents(value)]
