"""The VRF of `crypto.vrf` for validators (RFC 9381, 5.1 and 5.3). libsodium does all arithmetic with secrets."""

from __future__ import annotations

from functools import lru_cache
from hashlib import sha512

from nacl import bindings as sodium
from nacl.exceptions import CryptoError

from quorate.crypto.edwards25519 import L, encode
from quorate.crypto.vrf import PROOF_BYTES, SUITE, encode_to_curve

_times = sodium.crypto_scalarmult_ed25519_noclamp
_base_times = sodium.crypto_scalarmult_ed25519_base_noclamp
_reduced = sodium.crypto_core_ed25519_scalar_reduce


def public_key(seed: bytes) -> bytes:
    return bytes(_base_times(_expanded(seed)[0]))


def prove(seed: bytes, alpha: bytes) -> bytes:
    secret, prefix = _expanded(seed)
    key = _base_times(secret)
    hashed = _on_curve(key, alpha)
    gamma, nonce = _times(secret, hashed), _reduced(sha512(prefix + hashed).digest())
    stated = _challenge(key, hashed, gamma, _base_times(nonce), _times(nonce, hashed))
    product = sodium.crypto_core_ed25519_scalar_mul(stated + bytes(16), secret)
    return bytes(gamma + stated + sodium.crypto_core_ed25519_scalar_add(nonce, product))


@lru_cache(maxsize=256)
def proved_output(key: bytes, alpha: bytes, proof: bytes) -> bytes | None:
    """Like `verify_vrf`, and fast enough for every vote. It also refuses points outside the group of prime order, which
    `prove` never makes."""
    gamma, stated, response = proof[:32], proof[32:48] + bytes(16), proof[48:]
    if len(proof) != PROOF_BYTES or int.from_bytes(response, "little") >= L:
        return None
    hashed = _on_curve(key, alpha)
    try:
        u = sodium.crypto_core_ed25519_sub(_base_times(response), _times(stated, key))
        v = sodium.crypto_core_ed25519_sub(_times(response, hashed), _times(stated, gamma))
    except CryptoError:
        return None
    if _challenge(key, hashed, gamma, u, v) != proof[32:48]:
        return None
    for _ in range(3):  # the cofactor is 8
        gamma = sodium.crypto_core_ed25519_add(gamma, gamma)
    return sha512(SUITE + b"\x03" + gamma + b"\x00").digest()


def _expanded(seed: bytes) -> tuple[bytes, bytes]:
    """The secret scalar and the prefix of RFC 8032, 5.1.5."""
    hashed = sha512(seed).digest()
    clamped = bytes([hashed[0] & 248]) + hashed[1:31] + bytes([hashed[31] & 127 | 64])
    return _reduced(clamped + bytes(32)), hashed[32:]


def _on_curve(key: bytes, alpha: bytes) -> bytes:
    point = encode_to_curve(key, alpha)
    assert point is not None, "the odds are 2^-256"
    return encode(point)


def _challenge(*points: bytes) -> bytes:
    return sha512(SUITE + b"\x02" + b"".join(points) + b"\x00").digest()[:16]
