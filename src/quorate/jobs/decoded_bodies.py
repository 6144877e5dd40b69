"""Caches the decoded form of the signed bodies that every step of a job reads again."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import lru_cache, partial

from quorate.model.agreement import Agreement
from quorate.model.job import Job
from quorate.model.network import Checkpoint
from quorate.model.serialization.codec import V, decode
from quorate.model.settlement import Settlement
from quorate.model.signing.signed_statements import Proven
from quorate.model.units import KIB

SMALL_BYTES_MAX = 32 * KIB
SMALL_BODIES_MAX = 1024
LARGE_BODIES_MAX = 8


class _DecodeCache(dict[bytes, V]):
    """A cache of decoded values, keyed by their encoded bytes. It subclasses `dict` because a job looks up its bodies
    hundreds of times, and a hit then runs no Python code."""

    def __init__(self, kind: type[V]) -> None:
        self._kind = kind
        self._oldest_first = deque[bytes]()
        self._large = lru_cache(LARGE_BODIES_MAX)(partial(decode, kind=kind))

    def __missing__(self, body: bytes) -> V:
        """Decode the bytes `body`, cache the value and return it. Evict the oldest entry if the cache is full."""
        if len(body) > SMALL_BYTES_MAX:
            return self._large(body)
        value = self[body] = decode(body, self._kind)
        self._oldest_first.append(body)
        if len(self._oldest_first) > SMALL_BODIES_MAX:
            self.pop(self._oldest_first.popleft(), None)
        return value


def create_cached_decoder(kind: type[V]) -> Callable[[bytes], V]:
    """Return a function that decodes values of type `kind` and caches the most recent ones.

    It keeps only a few large values, because any peer can send them.
    """
    return _DecodeCache(kind).__getitem__


job_of = create_cached_decoder(Job)
agreement_of = create_cached_decoder(Agreement)
settlement_of = create_cached_decoder(Settlement)
_checkpoint_of = create_cached_decoder(Checkpoint)


def find_funding_protocol(escrow: Proven) -> int:
    """Return the protocol version of the block that opened a job's escrow, or the payment channel that pays for it.

    All members of the job get the same version, even if the network is upgraded while the job runs.
    """
    return _checkpoint_of(escrow.checkpoints[0].body).protocol
