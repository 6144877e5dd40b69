"""Verifies vendors' signatures: ECDSA over P-256 and P-384, and AMD's RSA-PSS.

A key is a DER-encoded SubjectPublicKeyInfo. Each check returns False for an unsupported key.
"""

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
_RSA_HEAD = bytes.fromhex("30820222300d06092a864886f70d01010105000382020f003082020a0282020100")
_RSA_TAIL = bytes.fromhex("0203010001")  # the DER encoding of the exponent 65537
_RSA_BYTES = 512
_FAILURES = (InvalidSignature, UnsupportedAlgorithm, ValueError)


def key_of_point(point: bytes) -> bytes:
    """Return the DER key for a point's concatenated coordinates. Their length determines the curve."""
    return _KEY_HEADS.get(len(point) * 4, b"") + b"\x04" + point


def is_ecdsa_key(key: bytes) -> bool:
    return any(key[: -bits // 4] == head + b"\x04" for bits, head in _KEY_HEADS.items())


def ecdsa_fits(key: bytes, signature: bytes, signed: bytes, bits: int) -> bool:
    """Return whether a DER-encoded ECDSA signature is valid. `bits` is the size of both the curve and the hash."""
    if key[: -bits // 4] != _KEY_HEADS[bits] + b"\x04":
        return False
    try:
        public = load_der_public_key(key)
        assert isinstance(public, ec.EllipticCurvePublicKey)
        public.verify(signature, signed, ec.ECDSA(hashes.SHA256() if bits == 256 else hashes.SHA384()))
    except _FAILURES:
        return False
    return True


def pair_fits(key: bytes, pair: bytes, signed: bytes, bits: int) -> bool:
    """Return whether a raw ECDSA signature is valid. `pair` is r followed by s, both big-endian."""
    half = len(pair) // 2
    return ecdsa_fits(key, encode_dss_signature(int.from_bytes(pair[:half]), int.from_bytes(pair[half:])), signed, bits)


def pss_fits(key: bytes, signature: bytes, signed: bytes) -> bool:
    """Return whether an RSA-PSS signature is valid.

    Only keys like AMD's are accepted (4,096 bits, exponent 65,537), because libraries differ on other keys.
    """
    modulus = key[len(_RSA_HEAD) : -len(_RSA_TAIL)]
    if key != _RSA_HEAD + modulus + _RSA_TAIL or not len(modulus) == len(signature) == _RSA_BYTES or modulus[0] < 0x80:
        return False
    try:
        public = load_der_public_key(key)
        assert isinstance(public, rsa.RSAPublicKey)
        public.verify(signature, signed, padding.PSS(padding.MGF1(hashes.SHA384()), 48), hashes.SHA384())
    except _FAILURES:
        return False
    return True
