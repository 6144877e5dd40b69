"""Decodes the signed bodies that every step of a job reads again. Each body is decoded once."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, partial

from quorate.model.agreement import Agreement
from quorate.model.codec import V, decode
from quorate.model.job import Job
from quorate.model.units import KIB

SMALL_BYTES_MAX = 32 * KIB
SMALL_BODIES_MAX = 1024
LARGE_BODIES_MAX = 8


def remembering(kind: type[V]) -> Callable[[bytes], V]:
    """A decoder that remembers its last values. It remembers only a few large ones, because any peer can send them."""
    small = lru_cache(SMALL_BODIES_MAX)(partial(decode, kind=kind))
    large = lru_cache(LARGE_BODIES_MAX)(partial(decode, kind=kind))
    return lambda body: small(body) if len(body) <= SMALL_BYTES_MAX else large(body)


job_of = remembering(Job)
agreement_of = remembering(Agreement)
