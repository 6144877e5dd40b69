"""Verifies Ed25519 signatures by the rules of ZIP-215, so that every engine accepts exactly the same ones.

RFC 8032 leaves open which encodings a verifier accepts and which of two equations it checks, and libraries differ.
ZIP-215 fixes both. A and R are any encodings of curve points, canonical or not, of any order. S is below the group
order. The equation has the cofactor, [8][S]B = [8]R + [8][k]A, and k is hashed from the bytes as received.
"""

from __future__ import annotations

from hashlib import sha512

from quorate.crypto.edwards25519 import BASE, L, add, decode_any, is_identity, multiply, negate, times_cofactor


def verify_zip215(key: bytes, message: bytes, signature: bytes) -> bool:
    """Return whether `signature` (64 bytes) by `key` (32 bytes) is valid for `message`."""
    public, commitment = decode_any(key), decode_any(signature[:32])
    response = int.from_bytes(signature[32:], "little")
    if public is None or commitment is None or len(signature) != 64 or response >= L:
        return False
    hashed = sha512(signature[:32] + key)
    hashed.update(message)  # do not copy the message: it may be as large as a guest's memory
    challenge = int.from_bytes(hashed.digest(), "little") % L
    right = add(commitment, multiply(challenge, public))
    return is_identity(times_cofactor(add(multiply(response, BASE), negate(right))))
