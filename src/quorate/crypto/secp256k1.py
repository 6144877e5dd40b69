"""ECDSA on secp256k1, in the form that `ecrecover` of an EVM reads (docs/adr/evidence.md). It is not post-quantum.

`cryptography` signs and verifies. This file adds the two things that it lacks: choosing the lower of the two values of
s, and the byte v, with which an EVM recovers the key. Both are computed from public numbers.
"""

from __future__ import annotations

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.hashes import SHA256

from quorate.crypto.signing import Identity

ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141
_PRIME = 2**256 - 2**32 - 977
_V_EVEN = 27  # a signature's recovery id `v` if its nonce point has an even y
_CURVE = ec.SECP256K1()
_HASHED = utils.Prehashed(SHA256())


class EvmKey:
    """A ledger signer's key for EVM contracts, derived from its identity and so never stored. `public` is x and y."""

    def __init__(self, identity: Identity) -> None:
        self._key = _key_of(int.from_bytes(identity.seed_for("evm key")) % (ORDER - 1) + 1)
        point = self._key.public_key().public_numbers()
        self.public = point.x.to_bytes(32) + point.y.to_bytes(32)

    def sign(self, digest: bytes) -> bytes:
        """Return the signature as r, s and v. It is deterministic (RFC 6979)."""
        r, s = utils.decode_dss_signature(self._key.sign(digest, ec.ECDSA(_HASHED, deterministic_signing=True)))
        s = min(s, ORDER - s)
        return r.to_bytes(32) + s.to_bytes(32) + bytes([_v_of(self._key.public_key(), digest, r, s)])


def is_evm_key(public: bytes) -> bool:
    try:
        ec.EllipticCurvePublicKey.from_encoded_point(_CURVE, b"\x04" + public)
    except ValueError:
        return False
    return True


def is_evm_signature(public: bytes, digest: bytes, signature: bytes) -> bool:
    """Return whether s is low and an EVM would recover this key from the signature."""
    r, s = int.from_bytes(signature[:32]), int.from_bytes(signature[32:64])
    try:
        key = ec.EllipticCurvePublicKey.from_encoded_point(_CURVE, b"\x04" + public)
        key.verify(utils.encode_dss_signature(r, s), digest, ec.ECDSA(_HASHED))
        return 2 * s < ORDER and signature[64:] == bytes([_v_of(key, digest, r, s)])
    except (InvalidSignature, ValueError):
        return False


def _key_of(number: int) -> ec.EllipticCurvePrivateKey:
    return ec.derive_private_key(number, _CURVE)


def _v_of(key: ec.EllipticCurvePublicKey, digest: bytes, r: int, s: int) -> int:
    """Return v, which encodes whether the point R = (digest/s) G + (r/s) key of a valid signature has an odd y.

    The library gives only the x of the second product. Of the two points with that x, the right one makes R's x equal
    r.
    """
    inverse = pow(s, -1, ORDER)
    first = _key_of(int.from_bytes(digest) * inverse % ORDER).public_key().public_numbers()
    second_x = _key_of(r * inverse % ORDER).exchange(ec.ECDH(), key)
    second = ec.EllipticCurvePublicKey.from_encoded_point(_CURVE, b"\x02" + second_x).public_numbers()
    for y in (second.y, -second.y):
        slope = (y - first.y) * pow(second.x - first.x, -1, _PRIME)
        if (slope * slope - first.x - second.x) % _PRIME == r:
            return _V_EVEN + (slope * (first.x - r) - first.y) % _PRIME % 2
    raise ValueError("no EVM recovers this key")
