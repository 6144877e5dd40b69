"""Checks the signatures that vendors make: ECDSA over P-256 and P-384, and AMD's RSA-PSS. A key is the DER of a
SubjectPublicKeyInfo. Each function answers False for a key that it cannot use."""

from __future__ import annotations

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.serialization import load_der_public_key

_KEY_HEADS = {
    256: bytes.fromhex("3059301306072a8648ce3d020106082a8648ce3d030107034200"),
    384: bytes.fromhex("3076301006072a8648ce3d020106052b81040022036200"),
}
_FAILURES = (InvalidSignature, UnsupportedAlgorithm, ValueError)


def key_of_point(point: bytes) -> bytes:
    """The key with these two coordinates, on the curve that their length tells."""
    return _KEY_HEADS.get(len(point) * 4, b"") + b"\x04" + point


def is_ecdsa_key(key: bytes) -> bool:
    return any(key.startswith(head) and len(key) == len(head) + 1 + bits // 4 for bits, head in _KEY_HEADS.items())


def ecdsa_fits(key: bytes, signature: bytes, signed: bytes, bits: int) -> bool:
    """`signature` is DER. `bits` is the size of both curve and hash."""
    if not key.startswith(_KEY_HEADS[bits]):
        return False
    try:
        public = load_der_public_key(key)
        assert isinstance(public, ec.EllipticCurvePublicKey)
        public.verify(signature, signed, ec.ECDSA(hashes.SHA256() if bits == 256 else hashes.SHA384()))
    except _FAILURES:
        return False
    return True


def pair_fits(key: bytes, pair: bytes, signed: bytes, bits: int) -> bool:
    """`pair` is r and then s, each with its highest byte first."""
    half = len(pair) // 2
    return ecdsa_fits(key, encode_dss_signature(int.from_bytes(pair[:half]), int.from_bytes(pair[half:])), signed, bits)


def pss_fits(key: bytes, signature: bytes, signed: bytes) -> bool:
    try:
        public = load_der_public_key(key)
        if not isinstance(public, rsa.RSAPublicKey):
            return False
        public.verify(signature, signed, padding.PSS(padding.MGF1(hashes.SHA384()), 48), hashes.SHA384())
    except _FAILURES:
        return False
    return True
