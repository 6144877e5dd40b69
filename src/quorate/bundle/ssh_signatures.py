"""Verifies signatures in OpenSSH's SSHSIG format, without a subprocess: the user may not have `ssh-keygen`."""

from __future__ import annotations

import base64
import hashlib

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
from cryptography.hazmat.primitives.serialization import load_ssh_public_key
from nacl.exceptions import CryptoError
from nacl.signing import VerifyKey

from quorate.errors import BadSignature

NAMESPACE = "quorate"
FINGERPRINT_PREFIX = "SHA256:"
RSA_BITS = range(2048, 16385)
_MAGIC = b"SSHSIG"
_HEADER = _MAGIC + (1).to_bytes(4)
_ED25519 = b"ssh-ed25519"
_UNCOMPRESSED_POINT = b"\x04"
_HASHES = {
    (b"ssh-rsa", b"rsa-sha2-256"): hashes.SHA256(),
    (b"ssh-rsa", b"rsa-sha2-512"): hashes.SHA512(),
    (b"ecdsa-sha2-nistp256", b"ecdsa-sha2-nistp256"): hashes.SHA256(),
    (b"ecdsa-sha2-nistp384", b"ecdsa-sha2-nistp384"): hashes.SHA384(),
    (b"ecdsa-sha2-nistp521", b"ecdsa-sha2-nistp521"): hashes.SHA512(),
}
"""The hash function for each pair of key type and signature algorithm."""


def fingerprint_of(public_key: bytes) -> str:
    """Return the fingerprint of a key in SSH's wire format, as `ssh-keygen -l` prints it."""
    return FINGERPRINT_PREFIX + base64.b64encode(hashlib.sha256(public_key).digest()).decode().rstrip("=")


def verify_ssh_signature(blob: bytes, message: bytes) -> str:
    """Return the fingerprint of the key that has signed `message` in Quorate's namespace. Raises BadSignature."""
    try:
        public_key, namespace, reserved, hash_name, signature = split_fields(blob[len(_HEADER) :])
        if not blob.startswith(_HEADER) or (namespace, reserved, hash_name) != (NAMESPACE.encode(), b"", b"sha512"):
            raise InvalidSignature
        fields = (namespace, reserved, hash_name, hashlib.sha512(message).digest())
        _verify(public_key, signature, _MAGIC + b"".join(len(field).to_bytes(4) + field for field in fields))
    except (ValueError, KeyError, InvalidSignature, UnsupportedAlgorithm, CryptoError):
        raise BadSignature("the SSH signature is invalid, or its type of key is not supported") from None
    return fingerprint_of(public_key)


def split_fields(data: bytes) -> list[bytes]:
    """Split SSH's wire format into its length-prefixed strings. Raises ValueError."""
    fields = []
    end = 0
    while end < len(data):
        start = end + 4
        if (end := start + int.from_bytes(data[end:start])) > len(data):
            raise ValueError
        fields.append(data[start:end])
    return fields


def _verify(public_key: bytes, signature: bytes, data: bytes) -> None:
    kind, *numbers = split_fields(public_key)
    algorithm, value = split_fields(signature)
    if kind == algorithm == _ED25519:
        (point,) = numbers
        VerifyKey(point).verify(data, value)
        return
    digest = _HASHES[kind, algorithm]
    if not all(numbers) or (kind == algorithm and not b"".join(numbers[1:]).startswith(_UNCOMPRESSED_POINT)):
        raise InvalidSignature
    key = load_ssh_public_key(kind + b" " + base64.b64encode(public_key))
    if isinstance(key, ec.EllipticCurvePublicKey):
        r, s = (int.from_bytes(number, signed=True) for number in split_fields(value))
        key.verify(utils.encode_dss_signature(r, s), data, ec.ECDSA(digest))
    elif isinstance(key, rsa.RSAPublicKey) and key.key_size in RSA_BITS:
        key.verify(value, data, padding.PKCS1v15(), digest)
    else:
        raise InvalidSignature
