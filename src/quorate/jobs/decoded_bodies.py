"""Decodes the signed bodies that every step of a job reads again. Each body is decoded once."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import lru_cache, partial

from quorate.model.agreement import Agreement
from quorate.model.codec import V, decode
from quorate.model.job import Job
from quorate.model.settlement import Settlement
from quorate.model.units import KIB

SMALL_BYTES_MAX = 32 * KIB
SMALL_BODIES_MAX = 1024
LARGE_BODIES_MAX = 8


class _Decoded(dict[bytes, V]):
    """A job looks up its bodies some hundred times, and a `dict` finds them without running any Python code."""

    def __init__(self, kind: type[V]) -> None:
        self._kind = kind
        self._oldest_first = deque[bytes]()
        self._large = lru_cache(LARGE_BODIES_MAX)(partial(decode, kind=kind))

    def __missing__(self, body: bytes) -> V:
        if len(body) > SMALL_BYTES_MAX:
            return self._large(body)
        value = self[body] = decode(body, self._kind)
        self._oldest_first.append(body)
        if len(self._oldest_first) > SMALL_BODIES_MAX:
            self.pop(self._oldest_first.popleft(), None)
        return value


def remembering(kind: type[V]) -> Callable[[bytes], V]:
    """A decoder that remembers its last values. It remembers only a few large ones, because any peer can send them."""
    return _Decoded(kind).__getitem__


job_of = remembering(Job)
agreement_of = remembering(Agreement)
settlement_of = remembering(Settlement)
