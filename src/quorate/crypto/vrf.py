"""Verifies the random function ECVRF-EDWARDS25519-SHA512-TAI, suite 3 of RFC 9381, with key validation (5.4.5).

For each input `alpha`, the holder of a key can derive exactly one output of 64 bytes, and prove that it is that output.
"""

from __future__ import annotations

from hashlib import sha512
from typing import Final

from quorate.crypto.edwards25519 import (
    BASE,
    IDENTITY,
    L,
    Point,
    add,
    decode_canonical,
    encode,
    is_identity,
    multiply,
    negate,
    times_cofactor,
)

SUITE: Final = b"\x03"
PROOF_BYTES: Final = 80
_CHALLENGE_BYTES: Final = 16


def encode_to_curve(key: bytes, alpha: bytes) -> Point | None:
    """Hash to a point that is not of small order, by the try-and-increment method of RFC 9381, 5.4.1.1.

    Return None if all 256 tries fail. Each fails with a probability of one half, so this practically never happens.
    """
    for counter in range(256):
        hashed = sha512(SUITE + b"\x01" + key + alpha + bytes([counter]) + b"\x00").digest()
        point = decode_canonical(hashed[:32])
        cleared = times_cofactor(point) if point is not None else IDENTITY
        if not is_identity(cleared):
            return cleared
    return None


def challenge(points: tuple[Point, ...]) -> bytes:
    """Return the 16-byte challenge for five points (RFC 9381, 5.4.3)."""
    return sha512(SUITE + b"\x02" + b"".join(map(encode, points)) + b"\x00").digest()[:_CHALLENGE_BYTES]


def output_of(gamma: Point) -> bytes:
    """Return the 64-byte output for a proof's point `gamma` (RFC 9381, 5.2)."""
    return sha512(SUITE + b"\x03" + encode(times_cofactor(gamma)) + b"\x00").digest()


def verify_vrf(key: bytes, alpha: bytes, proof: bytes) -> bytes | None:
    """Return the output that `proof` proves for `alpha` under `key`, or None if the proof is invalid."""
    public, gamma = decode_canonical(key), decode_canonical(proof[:32])
    response = int.from_bytes(proof[48:], "little")
    if public is None or gamma is None or len(proof) != PROOF_BYTES or response >= L:
        return None
    hashed = encode_to_curve(key, alpha)
    if hashed is None or is_identity(times_cofactor(public)):
        return None
    stated = int.from_bytes(proof[32:48], "little")
    u = add(multiply(response, BASE), negate(multiply(stated, public)))
    v = add(multiply(response, hashed), negate(multiply(stated, gamma)))
    if challenge((public, hashed, gamma, u, v)) != proof[32:48]:
        return None
    return output_of(gamma)
