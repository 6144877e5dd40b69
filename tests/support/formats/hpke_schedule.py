"""HPKE's key schedule (RFC 9180) and the combiner of X-Wing (draft-connolly-cfrg-xwing-kem), written from their
specifications and independent of the library."""

from __future__ import annotations

import hashlib
import hmac

KEM_X_WING, HKDF_SHA256, AES_256_GCM = 0x647A, 1, 2


def suite_id(aead: int) -> bytes:
    return b"HPKE" + b"".join(number.to_bytes(2, "big") for number in (KEM_X_WING, HKDF_SHA256, aead))


def labelled_extract(suite: bytes, salt: bytes, label: bytes, key: bytes) -> bytes:
    return hmac.digest(salt or bytes(32), b"HPKE-v1" + suite + label + key, hashlib.sha256)


def labelled_expand(suite: bytes, secret: bytes, label: bytes, info: bytes, size: int) -> bytes:
    assert size <= 32
    return hmac.digest(secret, size.to_bytes(2, "big") + b"HPKE-v1" + suite + label + info + b"\1", hashlib.sha256)[
        :size
    ]


def key_schedule(aead: int, shared: bytes, info: bytes) -> tuple[bytes, bytes]:
    """Key and base nonce of mode base (RFC 9180, section 5.1)."""
    suite = suite_id(aead)
    context = (
        b"\0" + labelled_extract(suite, b"", b"psk_id_hash", b"") + labelled_extract(suite, b"", b"info_hash", info)
    )
    secret = labelled_extract(suite, shared, b"secret", b"")
    return labelled_expand(suite, secret, b"key", context, 32), labelled_expand(
        suite, secret, b"base_nonce", context, 12
    )


def x_wing_combine(quantum: bytes, classical: bytes, ephemeral: bytes, public: bytes) -> bytes:
    label = bytes.fromhex("5c2e2f2f5e5c")
    return hashlib.sha3_256(quantum + classical + ephemeral + public + label).digest()
