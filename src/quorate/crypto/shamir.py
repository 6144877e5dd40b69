"""Shamir's secret sharing of one key: the key is a polynomial's value at 0, and holder i has its value at i.

Unlike `mpc/sharing.py`, which shares vectors, this needs no numpy, which a new device may lack.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import prod

from quorate.crypto.digests import KEY_BYTES
from quorate.crypto.signing import RandomBytes

PRIME = 2**521 - 1
SHARE_BYTES = 66
_DRAWN_BYTES = SHARE_BYTES + 32
"""The size of a random coefficient. With 32 extra bytes, its remainder modulo the prime is uniform within 2^-256."""


def split(key: bytes, holders: int, needed: int, draw: RandomBytes) -> list[bytes]:
    """Return the shares of holders 1 to `holders`. Any `needed` of them recover `key`, and fewer reveal nothing."""
    factors = [int.from_bytes(key), *(int.from_bytes(draw(_DRAWN_BYTES)) for _ in range(needed - 1))]
    values = (sum(factor * place**power for power, factor in enumerate(factors)) for place in range(1, holders + 1))
    return [(value % PRIME).to_bytes(SHARE_BYTES) for value in values]


def join(shares: Mapping[int, bytes]) -> bytes:
    """Recover the key from shares by holder number. Wrong or too few shares silently give a different key."""
    value = 0
    for place, share in shares.items():
        others = [other for other in shares if other != place]
        value += int.from_bytes(share) * prod(others) * pow(prod(other - place for other in others), -1, PRIME)
    return (value % PRIME).to_bytes(SHARE_BYTES)[-KEY_BYTES:]
