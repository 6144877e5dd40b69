"""Shamir shares of one key: the key is a polynomial's value at 0, and place i holds its value at i.

`mpc/sharing.py` shares vectors and needs numpy, which a new device may lack.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import prod

from quorate.crypto.digests import KEY_BYTES
from quorate.crypto.signing import RandomBytes

PRIME = 2**521 - 1
SHARE_BYTES = 66
_DRAWN_BYTES = SHARE_BYTES + 32
"""With so many bytes more than the prime, the remainder is uniform within 2^-256."""


def split(key: bytes, holders: int, needed: int, draw: RandomBytes) -> list[bytes]:
    """The shares of the places 1 to `holders`. Any `needed` of them give `key`, and fewer fit every key."""
    factors = [int.from_bytes(key), *(int.from_bytes(draw(_DRAWN_BYTES)) for _ in range(needed - 1))]
    values = (sum(factor * place**power for power, factor in enumerate(factors)) for place in range(1, holders + 1))
    return [(value % PRIME).to_bytes(SHARE_BYTES) for value in values]


def join(shares: Mapping[int, bytes]) -> bytes:
    """The key, from shares by their places. Wrong or too few shares give another key."""
    value = 0
    for place, share in shares.items():
        others = [other for other in shares if other != place]
        value += int.from_bytes(share) * prod(others) * pow(prod(other - place for other in others), -1, PRIME)
    return (value % PRIME).to_bytes(SHARE_BYTES)[-KEY_BYTES:]
